//! Files and standard input that a command reads, with their limits. No error quotes what was read:
//! it may be a secret.

pub(crate) mod yaml;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub(crate) use bessemer_runtime::without_value;
use serde_json::Value;

use crate::failure::Failure;

/// Largest file that holds one value, such as a password, a template or a list of steps.
pub(crate) const VALUE_BYTES_MAX: u64 = 1 << 20;

/// Largest file of manifests.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 32 << 20;

/// The content of a file. Devices and pipes have no size, so the limit applies to what is read.
pub(crate) fn bytes(path: &Path, limit_bytes: u64) -> io::Result<Vec<u8>> {
    read(File::open(path)?, limit_bytes)
}

/// The text of a file of at most [`VALUE_BYTES_MAX`].
pub(crate) fn value(path: impl AsRef<Path>) -> io::Result<String> {
    text(bytes(path.as_ref(), VALUE_BYTES_MAX)?)
}

/// The text of a file, or of standard input for `-`.
pub(crate) fn file_or_stdin(path: &Path, limit_bytes: u64) -> io::Result<String> {
    text(if path == Path::new("-") {
        read(io::stdin(), limit_bytes)?
    } else {
        bytes(path, limit_bytes)?
    })
}

fn read(source: impl Read, limit_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if source.take(limit_bytes + 1).read_to_end(&mut bytes)? as u64 > limit_bytes {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("it is larger than the limit of {limit_bytes} bytes"),
        ));
    }
    Ok(bytes)
}

fn text(bytes: Vec<u8>) -> io::Result<String> {
    bessemer_runtime::text::decode(&bytes)
}

/// The password in a file, or in standard input for `-`: its text without the final line end.
pub(crate) fn password(path: &Path) -> Result<String, Failure> {
    let refuse = |reason: &dyn std::fmt::Display| {
        Failure::refused(format!("--password-file {} cannot be read: {reason}", path.display()))
    };
    let text = file_or_stdin(path, VALUE_BYTES_MAX).map_err(|error| refuse(&error))?;
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// A value that is written without quotes. It is JSON only if that keeps it as written, so `22.10`
/// and `1e5` stay text.
pub(crate) fn typed(text: &str) -> Value {
    match serde_json::from_str(text) {
        Ok(Value::Number(number)) if !is_exact(&number, text) => text.into(),
        Ok(value) => value,
        Err(_) => text.into(),
    }
}

/// A boolean field, which kubectl also takes as `yes`, `no`, `on` or `off`.
pub(crate) fn boolean(value: &Value) -> Option<bool> {
    value.as_bool().or_else(|| match value.as_str()?.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    })
}

/// Whether the API, which carries numbers as doubles, returns the number as it was written.
fn is_exact(number: &serde_json::Number, written: &str) -> bool {
    number.as_f64().is_some_and(|double| double.to_string() == written)
}

/// Whether a key's value is text even if it consists of digits.
pub(crate) fn holds_text(key: &str) -> bool {
    let last_word = key.rsplit(['_', '.', '-']).next().unwrap_or(key).to_ascii_lowercase();
    ["password", "username", "hostname", "name", "serial", "secret", "token", "key"]
        .contains(&last_word.as_str())
        || ["switch_id", "port_id"].contains(&key)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn rejects_endless_file_at_limit() {
        let error = value("/dev/zero").unwrap_err().to_string();
        assert_eq!(error, "it is larger than the limit of 1048576 bytes");
        assert_eq!(read([7; 4].as_slice(), 4).unwrap(), [7; 4]);
    }

    #[test]
    fn preserves_value_spelling() {
        for text in ["22.10", "1e5", "007", "12345678901234567890", "1.0", "-"] {
            assert_eq!(typed(text), text);
        }
        for text in ["22", "1.5", "-3", "true", "[1]", "null"] {
            assert_eq!(typed(text).to_string(), text);
        }
    }
}
