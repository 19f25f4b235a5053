//! Config drives in the forms that Ironic's clients send: the documents as JSON, or a finished
//! volume, gzipped and in base64.

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_configdrive::{Files, MAX_SIZE_BYTES, META_DATA, read_files};
use bessemer_domain::model::JsonMap;
use bessemer_proto::v1;
use bessemer_wire::{deployment, json};
use flate2::read::GzDecoder;
use serde_json::Value;

use super::malformed::{DriveError, Malformed};

/// The keys of a config drive that is given as JSON.
pub(super) const DOCUMENTS: [&str; 4] = ["meta_data", "network_data", "user_data", "vendor_data"];

/// The paths of the supported documents in a volume.
const NETWORK_DATA: &str = "openstack/latest/network_data.json";
pub(super) const USER_DATA: &str = "openstack/latest/user_data";
const VENDOR_DATA: [&str; 2] =
    ["openstack/latest/vendor_data.json", "openstack/latest/vendor_data2.json"];

/// The gzip magic number (RFC 1952), which is not valid base64.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Parses an inline config drive; `None` if the value is empty.
pub(crate) fn read(given: &Value) -> Result<Option<v1::ConfigDrive>, Malformed> {
    match given {
        Value::Null => Ok(None),
        Value::String(text) if text.trim().is_empty() => Ok(None),
        Value::String(url) if url.contains("://") => Err(DriveError::Url.into()),
        Value::String(text) => volume(text.clone().into_bytes()).map(Some),
        Value::Object(documents) if documents.is_empty() => Ok(None),
        Value::Object(documents) => of_documents(documents).map(Some),
        _ => Err(DriveError::Type.into()),
    }
}

fn of_documents(documents: &JsonMap) -> Result<v1::ConfigDrive, Malformed> {
    if let Some(key) = documents.keys().find(|key| !DOCUMENTS.contains(&key.as_str())) {
        return Err(DriveError::UnknownDocument { key: key.clone() }.into());
    }
    let object = |key: &'static str| match documents.get(key) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Object(object)) => Ok(Some(json::to_proto(object))),
        Some(_) => Err(DriveError::DocumentType { key }),
    };
    Ok(v1::ConfigDrive {
        meta_data: object("meta_data")?,
        network_data: object("network_data")?,
        user_data: match documents.get("user_data") {
            None | Some(Value::Null) => Vec::new(),
            Some(Value::String(text)) => text.clone().into_bytes(),
            Some(structured @ (Value::Object(_) | Value::Array(_))) => {
                structured.to_string().into_bytes()
            }
            Some(_) => return Err(DriveError::UserDataType.into()),
        },
        vendor_data: object("vendor_data")?,
        files: Vec::new(),
    })
}

/// Unpacks a volume. It is rebuilt from its files when it is written.
pub(crate) fn volume(mut given: Vec<u8>) -> Result<v1::ConfigDrive, Malformed> {
    let zipped = if given.starts_with(&GZIP) {
        given
    } else {
        given.retain(|byte| !byte.is_ascii_whitespace());
        BASE64.decode(given).map_err(DriveError::Base64)?
    };
    let mut iso = Vec::new();
    GzDecoder::new(zipped.as_slice())
        .take(MAX_SIZE_BYTES + 1)
        .read_to_end(&mut iso)
        .map_err(DriveError::Gzip)?;
    if iso.len() as u64 > MAX_SIZE_BYTES {
        return Err(DriveError::TooLarge.into());
    }
    let files = read_files(&iso).map_err(DriveError::Volume)?;
    let object = |path: &'static str| -> Result<Option<JsonMap>, DriveError> {
        let object = files.get(path).map(|bytes| serde_json::from_slice(bytes));
        object.transpose().map_err(|error| DriveError::Document { path, error })
    };
    if !files.keys().any(|path| path.starts_with("openstack/latest/")) {
        return Err(DriveError::Empty.into());
    }
    // The conductor adds the identity that cloud-init needs.
    let meta_data = object(META_DATA)?.unwrap_or_default();
    // Vendor data may be any JSON; only an object is shown with the deployment.
    let vendor_data = VENDOR_DATA
        .into_iter()
        .filter_map(|path| object(path).ok()?)
        .max_by_key(|it| !it.is_empty());
    Ok(v1::ConfigDrive {
        meta_data: Some(json::to_proto(&meta_data)),
        network_data: object(NETWORK_DATA)?.as_ref().map(json::to_proto),
        user_data: files.get(USER_DATA).map(|bytes| bytes.to_vec()).unwrap_or_default(),
        vendor_data: vendor_data.as_ref().map(json::to_proto),
        files: if has_only_documents(&files) {
            Vec::new()
        } else {
            deployment::config_drive_files(files)
        },
    })
}

/// Whether the volume is as openstacksdk builds it, so that it can be built again from its
/// documents.
fn has_only_documents(files: &Files) -> bool {
    let [_, vendor_data] = VENDOR_DATA;
    let has_object =
        |path| files.get(path).is_none_or(|bytes| serde_json::from_slice::<JsonMap>(bytes).is_ok());
    has_object(vendor_data)
        && files.iter().all(|(path, content)| {
            let latest = path.replace("/2012-08-10/", "/latest/");
            [META_DATA, NETWORK_DATA, USER_DATA, vendor_data].contains(&latest.as_str())
                && files.get(&latest) == Some(content)
        })
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use bessemer_configdrive::ConfigDrive;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use serde_json::json;

    use super::*;

    fn zipped(bytes: &[u8]) -> String {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        BASE64.encode(encoder.finish().unwrap())
    }

    fn documents() -> Value {
        json!({
            "meta_data": {"hostname": "n1"}, "network_data": {"links": []},
            "user_data": "#cloud-config\n", "vendor_data": {"a": 1},
        })
    }

    #[test]
    fn a_volume_and_its_documents_are_the_same_drive() {
        let object = |key: &str| documents()[key].as_object().unwrap().clone();
        let drive = ConfigDrive {
            meta_data: object("meta_data"),
            network_data: Some(object("network_data")),
            user_data: b"#cloud-config\n".to_vec(),
            vendor_data: Some(object("vendor_data")),
        };
        let mut text = zipped(&drive.build().unwrap());
        text.insert(76, '\n');
        let of_volume = read(&json!(text)).unwrap().unwrap();
        assert_eq!(of_volume, read(&documents()).unwrap().unwrap());
        assert_eq!(of_volume.user_data, b"#cloud-config\n");
    }

    #[test]
    fn rejects_invalid_config_drive() {
        for nothing in [json!(null), json!(""), json!(" \n"), json!({})] {
            assert_eq!(read(&nothing).unwrap(), None);
        }
        let cases = [
            json!("http://server/drive.iso.gz"),
            json!("*** no base64 ***"),
            json!(BASE64.encode("not gzipped")),
            json!(zipped(b"not a volume")),
            json!(zipped(&vec![0; usize::try_from(MAX_SIZE_BYTES).unwrap() + 1])),
            json!({"meta_data": 7}),
            json!({"metadata": {}}),
            json!({"user_data": 7}),
            json!([]),
            json!(7),
        ];
        for case in cases {
            assert!(read(&case).unwrap_err().to_string().starts_with("configdrive "), "{case}");
        }
    }

    #[test]
    fn a_volume_may_be_vfat_and_hold_user_data_alone() {
        let makers = [
            "mkfs.vfat -n config-2 -C v 4096 && mcopy -s -i v d/openstack ::",
            "mkfs.vfat -F 32 -C v 65536 && mcopy -s -i v d/openstack ::",
            "genisoimage -R -V config-2 -o v d",
        ];
        for make in makers {
            let home = tempfile::tempdir().unwrap();
            let script = format!(
                "mkdir -p d/openstack/latest; printf hi > d/{USER_DATA}; ({make}) >&2; gzip -1 < v"
            );
            let made = std::process::Command::new("sh")
                .args(["-ec", &script])
                .current_dir(&home)
                .output()
                .unwrap();
            assert_eq!(volume(made.stdout).unwrap().user_data, b"hi", "{make}");
        }
    }
}
