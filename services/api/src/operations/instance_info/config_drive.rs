//! Config drives in the forms that Ironic's clients send: the documents as JSON, or a finished
//! volume, gzipped and in base64.

use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_configdrive::{Files, MAX_SIZE_BYTES, META_DATA, read_files};
use bessemer_domain::model::node::JsonMap;
use bessemer_proto::v1;
use bessemer_wire::{deployment, json};
use flate2::read::GzDecoder;
use serde_json::Value;

use super::Malformed;

/// The paths of the supported documents in a volume.
const NETWORK_DATA: &str = "openstack/latest/network_data.json";
const USER_DATA: &str = "openstack/latest/user_data";
const VENDOR_DATA: [&str; 2] =
    ["openstack/latest/vendor_data.json", "openstack/latest/vendor_data2.json"];

/// The gzip magic number (RFC 1952), which is not valid base64.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Parses an inline config drive; `None` if the value is empty.
pub(crate) fn read(given: &Value) -> Result<Option<v1::ConfigDrive>, Malformed> {
    match given {
        Value::Null => Ok(None),
        Value::String(text) if text.trim().is_empty() => Ok(None),
        Value::String(url) if url.contains("://") => {
            Err(wrong("is a URL, which is fetched only when the provision request names it"))
        }
        Value::String(text) => volume(text.clone().into_bytes()).map(Some),
        Value::Object(documents) if documents.is_empty() => Ok(None),
        Value::Object(documents) => of_documents(documents).map(Some),
        _ => Err(wrong("is neither a string nor an object")),
    }
}

fn wrong(what: &str) -> Malformed {
    Malformed(format!("configdrive {what}"))
}

fn of_documents(documents: &JsonMap) -> Result<v1::ConfigDrive, Malformed> {
    let known = ["meta_data", "network_data", "user_data", "vendor_data"];
    if let Some(key) = documents.keys().find(|key| !known.contains(&key.as_str())) {
        return Err(wrong(&format!("holds `{key}`; available: {}", known.join(", "))));
    }
    let object = |key: &str| match documents.get(key) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Object(object)) => Ok(Some(json::to_proto(object))),
        Some(_) => Err(wrong(&format!("has a {key} that is not an object"))),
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
            Some(_) => return Err(wrong("has a user_data that is neither a string nor an object")),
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
        BASE64.decode(given).map_err(|error| wrong(&format!("is not base64: {error}")))?
    };
    let mut iso = Vec::new();
    let size_max = MAX_SIZE_BYTES;
    GzDecoder::new(zipped.as_slice())
        .take(size_max + 1)
        .read_to_end(&mut iso)
        .map_err(|error| wrong(&format!("is not gzipped: {error}")))?;
    if iso.len() as u64 > size_max {
        return Err(wrong(&format!("is larger than {size_max} bytes once it is unzipped")));
    }
    let files = read_files(&iso).map_err(|error| {
        wrong(&format!("is not an ISO 9660 or vfat volume that can be read: {error}"))
    })?;
    let object = |path: &str| -> Result<Option<JsonMap>, Malformed> {
        let object = files.get(path).map(|bytes| serde_json::from_slice(bytes));
        object.transpose().map_err(|error| wrong(&format!("has an invalid {path}: {error}")))
    };
    if !files.keys().any(|path| path.starts_with("openstack/latest/")) {
        return Err(wrong(&format!("has no file {META_DATA} or {USER_DATA}")));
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
            assert!(read(&case).unwrap_err().0.starts_with("configdrive "), "{case}");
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
            assert_eq!(volume(made.stdout).map_err(|it| it.0).unwrap().user_data, b"hi", "{make}");
        }
    }
}
