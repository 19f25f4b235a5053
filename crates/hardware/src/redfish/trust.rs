//! Certificate verification: `redfish_verify_ca`.

use std::io::Read;
use std::path::{Path, PathBuf};

use bessemer_runtime::tls::Fingerprint;
use serde_json::{Map, Value};

use crate::HardwareError;
use crate::driver_info::wrong;

/// Size limit of a CA file: five times the size of Mozilla's bundle.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// `redfish_verify_ca`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Trust {
    /// The system's authorities.
    System,
    /// No verification.
    Unverified,
    /// Only the certificate with this SHA-256 digest.
    Pinned(Fingerprint),
    /// The certificates in this file, as read: the file may be replaced while we run.
    CaFile { path: PathBuf, pem: Vec<u8> },
}

impl Trust {
    pub(super) fn read(info: &Map<String, Value>) -> Result<Self, HardwareError> {
        let value = match info.get("redfish_verify_ca") {
            None | Some(Value::Null | Value::Bool(true)) => return Ok(Self::System),
            Some(Value::Bool(false)) => return Ok(Self::Unverified),
            Some(value) => value,
        };
        let words = value.as_str().unwrap_or_default();
        // The strings that Ironic accepts as booleans.
        match words.to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" | "on" | "1" => Ok(Self::System),
            "false" | "f" | "no" | "n" | "off" | "0" => Ok(Self::Unverified),
            lower if lower.starts_with("sha256:") => match lower["sha256:".len()..].parse() {
                Ok(fingerprint) => Ok(Self::Pinned(fingerprint)),
                Err(_) => Err(wrong(
                    "redfish_verify_ca",
                    value,
                    "does not have 64 hexadecimal digits after `sha256:`",
                )),
            },
            _ if words.starts_with('/') => {
                let path = PathBuf::from(words);
                let pem = contents(&path)?;
                Ok(Self::CaFile { path, pem })
            }
            _ => {
                let reason = "is not one of true, false, sha256:FINGERPRINT and the absolute path of a PEM file";
                Err(wrong("redfish_verify_ca", value, reason))
            }
        }
    }
}

fn contents(path: &Path) -> Result<Vec<u8>, HardwareError> {
    let failed = |source| HardwareError::Io { action: "read", path: path.to_owned(), source };
    // Opening a pipe could block indefinitely.
    if !std::fs::metadata(path).map_err(failed)?.is_file() {
        let reason = "is not a file";
        return Err(wrong("redfish_verify_ca", &path.to_string_lossy().into(), reason));
    }
    let mut pem = Vec::new();
    let file = std::fs::File::open(path).map_err(failed)?;
    file.take(FILE_BYTES_MAX).read_to_end(&mut pem).map_err(failed)?;
    Ok(pem)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_verify_ca() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("ca.pem");
        std::fs::write(&file, "pem").unwrap();
        let of =
            |value: Value| Trust::read(json!({"redfish_verify_ca": value}).as_object().unwrap());
        assert!(of(json!("True")).is_ok_and(|trust| trust == Trust::System));
        assert!(of(json!(false)).is_ok_and(|trust| trust == Trust::Unverified));
        let trust = of(json!(file.to_str())).unwrap();
        assert!(trust == Trust::CaFile { path: file, pem: b"pem".to_vec() });
        assert!(
            of(json!(home.path().to_str()))
                .is_err_and(|error| error.to_string().ends_with("not a file"))
        );
    }
}
