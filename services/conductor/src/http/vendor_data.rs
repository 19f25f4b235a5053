//! Adds parts for cloud-init to a config drive's vendor data.
//!
//! The result is one MIME text. cloud-init also documents a list of parts, but from 24.4 on its
//! local stage fails on one, and 24.4 fails on `#cloud-config-archive`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_configdrive::Files;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::drive_error::DriveError;

/// cloud-init takes a text for a MIME message if it has this header so near its start.
const MIME_HEADER_BYTES: usize = 4096;

/// The bytes in a line of base64.
const LINE_BYTES: usize = 57;

/// Appends parts, each with its name, to the vendor data of every version on the drive. cloud-init
/// numbers the parts that have no name, and those of `vendor_data2.json` would overwrite them.
pub(super) fn add_parts(files: &mut Files, added: &[(&str, String)]) -> Result<(), DriveError> {
    let versions = files
        .keys()
        .filter(|path| path.starts_with("openstack/"))
        .filter_map(|path| path.strip_suffix("meta_data.json"));
    let paths: Vec<_> = versions.map(|directory| format!("{directory}vendor_data.json")).collect();
    for path in paths {
        let given = files.get(&path).map(|bytes| serde_json::from_slice(bytes)).transpose();
        let (mut document, given) = match given
            .map_err(|error| DriveError::VendorData { path: path.to_string(), error })?
        {
            Some(Value::Object(mut document)) => {
                let given = document.remove("cloud-init");
                (document, given)
            }
            other => (serde_json::Map::new(), other),
        };
        let given = match given {
            Some(Value::Array(parts)) => parts,
            part => part.into_iter().collect(),
        };
        // cloud-init can use nothing but texts.
        let given = given.iter().filter_map(Value::as_str).filter(|it| !it.is_empty());
        let named = added.iter().map(|(name, part)| {
            format!("Content-Disposition: attachment; filename=\"{name}\"\n{}", entity(part))
        });
        let message = multipart(&given.map(entity).chain(named).collect::<Vec<_>>());
        document.insert("cloud-init".to_owned(), message.into());
        files.insert(path, Value::Object(document).to_string().into_bytes().into());
    }
    Ok(())
}

/// The boundary is a digest: it is in no part, and every conductor builds the same bytes.
fn multipart(entities: &[String]) -> String {
    let boundary = hex::encode(Sha256::digest(entities.concat()));
    let body = entities.join(&format!("\n--{boundary}\n"));
    format!(
        "MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=\"{boundary}\"\n\n\
         --{boundary}\n{body}\n--{boundary}--\n"
    )
}

/// A part with its headers. cloud-init finds the type of `text/plain` in its first line.
fn entity(part: &str) -> String {
    let start = &part[..part.floor_char_boundary(MIME_HEADER_BYTES)];
    if start.to_ascii_lowercase().contains("mime-version:") {
        return part.to_owned();
    }
    let headers = "Content-Type: text/plain; charset=utf-8";
    if part.is_ascii() {
        return format!("{headers}\n\n{part}");
    }
    // Python's parser garbles other characters in a part that is not encoded.
    let lines: Vec<_> = part.as_bytes().chunks(LINE_BYTES).map(|it| BASE64.encode(it)).collect();
    format!("{headers}\nContent-Transfer-Encoding: base64\n\n{}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use bessemer_testkit::mime_parts;
    use serde_json::json;

    use super::*;

    const PATH: &str = "openstack/latest/vendor_data.json";

    fn drive(given: &Value) -> Files {
        let files = [("openstack/latest/meta_data.json", &json!({})), (PATH, given)];
        files.map(|(path, it)| (path.to_owned(), it.to_string().into_bytes().into())).into()
    }

    fn document(files: &Files) -> Value {
        serde_json::from_slice(&files[PATH]).unwrap()
    }

    #[test]
    fn given_parts_are_kept_before_the_added_ones() {
        let config = format!("#cloud-config\n# {}\n", "Łódź ".repeat(30));
        let script = "#!/bin/sh\r\n--\n";
        let message = "Content-Type: multipart/mixed; boundary=b\nMIME-Version: 1.0\n\n\
                       --b\nContent-Type: text/x-shellscript\n\none\n--b\n\ntwo\n--b--\n";
        for (given, kept) in [
            (json!({}), vec![]),
            (json!({"cloud-init": null}), vec![]),
            (json!(script), vec![script]),
            (json!({"cloud-init": [&config, script]}), vec![&config, script]),
            (json!({"cloud-init": message}), vec!["one", "two"]),
        ] {
            let mut files = drive(&given);
            add_parts(&mut files, &[("own", "#!/first\n".to_owned())]).unwrap();
            add_parts(&mut files, &[("own", "#!/second\n".to_owned())]).unwrap();
            let parts = mime_parts(document(&files)["cloud-init"].as_str().unwrap());
            assert_eq!(parts, [kept, vec!["#!/first\n", "#!/second\n"]].concat(), "{given}");
        }
    }

    #[test]
    fn other_keys_are_kept_and_the_bytes_are_repeatable() {
        let [one, other] = [(); 2].map(|()| {
            let mut files = drive(&json!({"a": 1}));
            add_parts(&mut files, &[("own", "#!/bin/sh\n".to_owned())]).unwrap();
            files
        });
        assert_eq!(document(&one)["a"], 1);
        assert!(document(&one)["cloud-init"].as_str().unwrap().contains("filename=\"own\""));
        assert_eq!(one, other);
    }
}
