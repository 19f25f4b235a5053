//! The config drive on the command line: a JSON file, a directory in OpenStack's layout, or its
//! parts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bessemer_proto::v1::ConfigDrive;
use bessemer_text::user_data::{self, UserDataError};
use bessemer_wire::deployment::config_drive_files;
use prost_types::Struct;
use prost_types::value::Kind;
use serde::Deserialize;

use crate::arguments::{KeyValue, to_proto, to_struct};
use crate::failure::Failure;
use crate::files::input;

/// Size limit of each file. The ledger accepts 1 MiB for the whole config drive.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// First-boot configuration of the deployed system.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ConfigDriveArguments {
    /// JSON file with meta_data, network_data, user_data and vendor_data, or a directory with
    /// meta_data.json, user_data and so on, in it or in openstack/latest; in the latter case its
    /// other files are included
    #[arg(long, value_name = "FILE.json|DIR", help_heading = "Config drive")]
    config_drive: Option<PathBuf>,
    /// User data, such as a cloud-config
    #[arg(long, value_name = "FILE", help_heading = "Config drive")]
    user_data: Option<PathBuf>,
    /// File with SSH public keys for the image's default user, such as ~/.ssh/id_ed25519.pub;
    /// repeatable
    #[arg(long, value_name = "FILE", help_heading = "Config drive")]
    ssh_key: Vec<PathBuf>,
    /// Key of the meta data, such as `hostname`; repeatable
    #[arg(long, value_name = "KEY=VALUE", help_heading = "Config drive")]
    meta_data: Vec<KeyValue>,
}

/// The JSON file, with Ironic's keys. User data is text, or an object that is kept as JSON text.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Document {
    meta_data: Option<serde_json::Map<String, serde_json::Value>>,
    network_data: Option<serde_json::Map<String, serde_json::Value>>,
    user_data: Option<serde_json::Value>,
    vendor_data: Option<serde_json::Map<String, serde_json::Value>>,
}

impl ConfigDriveArguments {
    /// Whether nothing was given.
    pub(crate) fn is_empty(&self) -> bool {
        self.config_drive.is_none()
            && self.user_data.is_none()
            && self.meta_data.is_empty()
            && self.ssh_key.is_empty()
    }

    /// The keys of `--ssh-key`. They are parsed here, so that a private key is never sent.
    fn ssh_keys(&self) -> Result<Vec<String>, Failure> {
        let mut keys = Vec::new();
        for path in &self.ssh_key {
            let text = input::value(path).map_err(|error| format!("cannot be read: {error}"));
            let parsed = text.and_then(|text| bessemer_wire::ssh_key::parse(&text));
            keys.extend(parsed.map_err(|reason| {
                Failure::refused(format!("--ssh-key {} {reason}", path.display()))
            })?);
        }
        Ok(keys)
    }

    /// Returns `None` if no option was given. Individual options override `--config-drive`.
    pub(crate) fn read(&self) -> Result<Option<ConfigDrive>, Failure> {
        if self.is_empty() {
            return Ok(None);
        }
        let mut drive = match &self.config_drive {
            None => ConfigDrive::default(),
            Some(path) if path.is_dir() => from_directory(path)?,
            Some(path) => from_document(path)?,
        };
        if let Some(path) = &self.user_data {
            drive.user_data = user_data_of(path, read(path)?)?;
        }
        if !self.meta_data.is_empty() {
            let meta_data = drive.meta_data.get_or_insert_default();
            meta_data.fields.extend(
                self.meta_data.iter().map(|pair| (pair.key.clone(), to_proto(&pair.value))),
            );
        }
        for (number, key) in (1..).zip(self.ssh_keys()?) {
            let keys =
                drive.meta_data.get_or_insert_default().fields.entry("public_keys".to_owned());
            let Some(Kind::StructValue(keys)) =
                &mut keys.or_insert_with(|| to_proto(&serde_json::json!({}))).kind
            else {
                return Err(Failure::refused(
                    "--ssh-key cannot be added: public_keys of the meta data is not a map",
                ));
            };
            keys.fields.insert(format!("ssh-key-{number}"), to_proto(&key.into()));
        }
        Ok(Some(drive))
    }
}

fn from_document(path: &Path) -> Result<ConfigDrive, Failure> {
    let document: Document = parsed(path, &read(path)?)?;
    let user_data = match document.user_data {
        None | Some(serde_json::Value::Null) => Vec::new(),
        Some(serde_json::Value::String(text)) => text.into_bytes(),
        Some(other) => other.to_string().into_bytes(),
    };
    Ok(ConfigDrive {
        meta_data: document.meta_data.as_ref().map(to_struct),
        network_data: document.network_data.as_ref().map(to_struct),
        user_data,
        vendor_data: document.vendor_data.as_ref().map(to_struct),
        files: Vec::new(),
    })
}

fn from_directory(path: &Path) -> Result<ConfigDrive, Failure> {
    let latest = path.join("openstack/latest");
    let is_volume = latest.is_dir();
    let directory = if is_volume { latest } else { path.to_owned() };
    if !is_volume {
        warn_of_others(path)?;
    }
    let user_data = directory.join("user_data");
    let drive = ConfigDrive {
        meta_data: json_file(&directory.join("meta_data.json"))?,
        network_data: json_file(&directory.join("network_data.json"))?,
        user_data: user_data_of(&user_data, if_there(&user_data)?.unwrap_or_default())?,
        vendor_data: json_file(&directory.join("vendor_data.json"))?,
        files: if is_volume { config_drive_files(other_files(path)?) } else { Vec::new() },
    };
    if drive == ConfigDrive::default() {
        return Err(Failure::refused(format!(
            "config drive {} holds none of meta_data.json, network_data.json, user_data and vendor_data.json",
            directory.display()
        )));
    }
    Ok(drive)
}

/// The files below `root`, except the three documents that the conductor writes from the request's
/// fields. Their dated versions are left out too: cloud-init would prefer them to `latest`, which
/// `--meta-data` and `--user-data` change.
fn other_files(root: &Path) -> Result<BTreeMap<String, Vec<u8>>, Failure> {
    let (mut files, mut directories) = (BTreeMap::new(), vec![String::new()]);
    while let Some(directory) = directories.pop() {
        let path = root.join(&directory);
        let unreadable =
            |error| Failure::refused(format!("cannot read {}: {error}", path.display()));
        for entry in std::fs::read_dir(&path).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_dated =
                directory == "openstack/" && name.starts_with(|it: char| it.is_ascii_digit());
            let is_document = directory == "openstack/latest/"
                && ["meta_data.json", "network_data.json", "user_data"].contains(&name.as_str());
            if is_dated || name.starts_with('.') {
                eprintln!(
                    "{}",
                    crate::output::escaped(&format!(
                        "warning: config drive {}: left out: {directory}{name}",
                        root.display()
                    ))
                );
            }
            if is_dated || is_document || name.starts_with('.') {
                continue;
            }
            if entry.file_type().map_err(unreadable)?.is_dir() {
                directories.push(format!("{directory}{name}/"));
            } else {
                files.insert(format!("{directory}{name}"), read(&entry.path())?);
            }
        }
    }
    Ok(files)
}

/// The server checks user data, but cannot name the file that must be saved again.
fn user_data_of(path: &Path, bytes: Vec<u8>) -> Result<Vec<u8>, Failure> {
    match user_data::checked(bytes.clone()) {
        Err(error @ UserDataError::Encoding(_)) => {
            Err(Failure::refused(format!("{} {error}", path.display())))
        }
        _ => Ok(bytes),
    }
}

fn json_file(path: &Path) -> Result<Option<Struct>, Failure> {
    let Some(bytes) = if_there(path)? else { return Ok(None) };
    let object = parsed(path, &bytes)?;
    Ok(Some(to_struct(&object)))
}

fn parsed<T: serde::de::DeserializeOwned>(path: &Path, bytes: &[u8]) -> Result<T, Failure> {
    let text = bessemer_runtime::text::decode(bytes).map_err(|error| error.to_string());
    text.and_then(|text| input::yaml::parse(&text).map_err(|it| it.to_string()))
        .map_err(|reason| Failure::refused(format!("{} is invalid: {reason}", path.display())))
}

/// The files of a directory that are put on the drive.
const PARTS: [&str; 4] = ["meta_data.json", "network_data.json", "user_data", "vendor_data.json"];

/// Names the files that are not put on the drive. Refuses one that was meant as a missing part,
/// such as `user-data.yaml`.
fn warn_of_others(directory: &Path) -> Result<(), Failure> {
    let unreadable =
        |error| Failure::refused(format!("cannot read {}: {error}", directory.display()));
    let mut others = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && !PARTS.contains(&name.as_str()) {
            let stem = |name: &str| {
                name.split('.')
                    .next()
                    .unwrap_or_default()
                    .to_lowercase()
                    .replace(['-', '_'], "")
                    .replace("config", "data")
            };
            let meant =
                PARTS.iter().find(|it| stem(it) == stem(&name) && !directory.join(it).exists());
            if let Some(part) = meant {
                let message =
                    format!("config drive {}: {name} would be left out", directory.display());
                return Err(Failure::refused(message)
                    .hint(format!("give it the name and the format of {part}, or remove it")));
            }
            others.push(name);
        }
    }
    others.sort();
    if !others.is_empty() {
        let message = format!(
            "warning: config drive {}: left out: {}. It takes meta_data.json, network_data.json, user_data and vendor_data.json; for other files, put those into openstack/latest",
            directory.display(),
            others.join(", ")
        );
        eprintln!("{}", crate::output::escaped(&message));
    }
    Ok(())
}

fn if_there(path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    if path.exists() { read(path).map(Some) } else { Ok(None) }
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let size = std::fs::metadata(path)
        .map_err(|error| Failure::refused(format!("cannot read {}: {error}", path.display())))?
        .len();
    if size > FILE_BYTES_MAX {
        let message = format!(
            "{} has {size} bytes; a config drive takes {FILE_BYTES_MAX} at most",
            path.display()
        );
        return Err(
            Failure::refused(message).hint("put it behind a URL and name that in user data")
        );
    }
    input::bytes(path, FILE_BYTES_MAX)
        .map_err(|error| Failure::refused(format!("cannot read {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn options_override_document_and_merge_meta_data() {
        let home = tempfile::tempdir().unwrap();
        let (document, user_data) = (home.path().join("drive.json"), home.path().join("user"));
        let json = r#"{"meta_data": {"hostname": "a", "uuid": "1"}, "user_data": "old", "network_data": {}}"#;
        fs::write(&document, json).unwrap();
        fs::write(&user_data, "#cloud-config\n").unwrap();
        let drive = ConfigDriveArguments {
            config_drive: Some(document),
            user_data: Some(user_data),
            meta_data: vec!["hostname=b".parse().unwrap()],
            ssh_key: Vec::new(),
        };
        let drive = drive.read().unwrap().unwrap();
        assert_eq!(drive.user_data, b"#cloud-config\n");
        let meta_data = drive.meta_data.unwrap().fields;
        assert_eq!(meta_data["hostname"], to_proto(&"b".into()));
        assert_eq!(meta_data["uuid"], to_proto(&"1".into()));
        assert_eq!(drive.network_data, Some(Struct::default()));
        assert_eq!(drive.vendor_data, None);
    }

    #[test]
    fn reads_both_directory_layouts() {
        for layout in ["", "openstack/latest"] {
            let home = tempfile::tempdir().unwrap();
            let directory = home.path().join(layout);
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("meta_data.json"), r#"{"hostname": "a"}"#).unwrap();
            fs::write(directory.join("user_data"), "hello").unwrap();
            let drive = from_directory(home.path()).unwrap();
            assert_eq!(drive.user_data, b"hello");
            assert_eq!(drive.meta_data.unwrap().fields.len(), 1);
        }
    }

    #[test]
    fn file_errors_include_path() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("drive.json");
        for (content, said) in [
            (r#"{"user-data": ""}"#, "unknown field `user-data`"),
            ("7", "is invalid"),
            ("{", "is invalid"),
        ] {
            fs::write(&path, content).unwrap();
            let error = from_document(&path).unwrap_err().to_string();
            assert!(error.contains(said) && error.contains("drive.json"), "{error}");
        }
        let error = from_directory(home.path()).unwrap_err().to_string();
        assert!(error.contains("holds none of meta_data.json"), "{error}");
        let error = from_document(&home.path().join("gone")).unwrap_err().to_string();
        assert!(error.contains("cannot read") && error.contains("gone"), "{error}");
    }

    #[test]
    fn returns_none_without_options() {
        assert_eq!(ConfigDriveArguments::default().read().unwrap(), None);
    }
}
