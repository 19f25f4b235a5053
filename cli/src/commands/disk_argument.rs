//! A disk on the command line. Every option that names a disk takes these forms.

use std::str::FromStr;

use crate::arguments::ArgumentError;

/// A serial number, a device path, or one root device hint as `KEY=VALUE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Disk {
    key: String,
    value: String,
}

impl FromStr for Disk {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let (key, value) = match text.trim() {
            path if path.starts_with("/dev/disk/by-path/") => ("by_path", path),
            // No hint matches the other links below that directory.
            path if path.starts_with("/dev/disk/") => return Err(ArgumentError::NoDisk),
            path if path.starts_with("/dev/") => ("name", path),
            json if json.starts_with(['{', '[']) => return Err(ArgumentError::NoDisk),
            other => other.split_once('=').unwrap_or(("serial", other)),
        };
        let is_word = key.chars().all(|it| it.is_ascii_alphabetic() || it == '_');
        if key.is_empty() || !is_word || value.is_empty() {
            return Err(ArgumentError::NoDisk);
        }
        Ok(Self { key: key.to_owned(), value: value.to_owned() })
    }
}

impl Disk {
    /// The name and the value of the hint that selects the disk.
    pub(crate) fn hint(&self) -> (String, String) {
        (self.key.clone(), self.value.clone())
    }
}

/// The serial number of a disk, for an option that consents to the loss of its data.
pub(crate) fn serial(text: &str) -> Result<String, ArgumentError> {
    let Disk { key, value } = text.parse()?;
    if key == "serial" { Ok(value) } else { Err(ArgumentError::NoSerial) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_becomes_a_hint() {
        let path = "/dev/disk/by-path/pci-0000:00:17.0-ata-1";
        for (text, key, value) in [
            ("SPARE4711", "serial", "SPARE4711"),
            (" 0815 ", "serial", "0815"),
            ("serial=SPARE4711", "serial", "SPARE4711"),
            ("/dev/sda", "name", "/dev/sda"),
            (path, "by_path", path),
            ("size=>= 100", "size", ">= 100"),
        ] {
            assert_eq!(text.parse::<Disk>().unwrap().hint(), (key.into(), value.into()), "{text}");
        }
    }

    #[test]
    fn error_shows_an_example() {
        for text in ["", "serial=", "=a", ">= 100", r#"{"serial": "A"}"#, "/dev/disk/by-id/ata-A"] {
            let error = text.parse::<Disk>().unwrap_err().to_string();
            assert!(error.contains("serial=S4XANX0T1"), "{text}: {error}");
        }
    }

    #[test]
    fn consent_needs_a_serial_number() {
        assert_eq!([serial("A1").unwrap(), serial("serial=A1").unwrap()], ["A1", "A1"]);
        assert!(serial("/dev/sda").unwrap_err().to_string().contains("such as S4XANX0T1"));
    }
}
