//! A disk on the command line. Every option that names a disk takes these forms.

use std::str::FromStr;

use bessemer_domain::disk::DiskHints;

use crate::arguments::ArgumentError;
use crate::failure::Failure;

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

/// The hints of a repeated `--root-device`, which must all match one disk.
pub(crate) fn root_hints<T: FromIterator<(String, String)>>(given: &[Disk]) -> Result<T, Failure> {
    for (at, disk) in given.iter().enumerate() {
        if let Some(other) = given[..at].iter().find(|it| it.key == disk.key && *it != disk) {
            let Disk { key, value } = disk;
            let first = &other.value;
            return Err(Failure::refused(format!(
                "--root-device has `{key}` twice: `{first}` and `{value}`"
            ))
            .hint(format!(
                "a hint has one condition. To allow either value, give '{key}=<or> A <or> B'"
            )));
        }
    }
    Ok(given.iter().map(Disk::hint).collect())
}

/// A disk to protect. A hint for a kind of disk is refused: if it matched none, it would be ignored,
/// whereas an entry that names one disk stops the operation.
pub(crate) fn protected(text: &str) -> Result<Disk, ArgumentError> {
    let disk: Disk = text.parse()?;
    let hints = DiskHints::parse("hint", [(&disk.key, &disk.value)]);
    if disk.key == "volume_name" || hints.map_err(ArgumentError::Value)?.name_one_disk() {
        Ok(disk)
    } else {
        Err(ArgumentError::NotOneDisk)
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
            ("/dev/disk/by-id/ata-A", "name", "/dev/disk/by-id/ata-A"),
            (path, "by_path", path),
            ("size=>= 100", "size", ">= 100"),
        ] {
            assert_eq!(text.parse::<Disk>().unwrap().hint(), (key.into(), value.into()), "{text}");
        }
    }

    #[test]
    fn error_shows_an_example() {
        for text in ["", "serial=", "=a", ">= 100", r#"{"serial": "A"}"#] {
            let error = text.parse::<Disk>().unwrap_err().to_string();
            assert!(error.contains("serial=S4XANX0T1"), "{text}: {error}");
        }
    }

    #[test]
    fn no_condition_on_the_root_disk_is_dropped() {
        let hints = |texts: [&str; 2]| root_hints::<Vec<_>>(&texts.map(|it| it.parse().unwrap()));
        assert_eq!(hints(["A", "size=8"]).unwrap().len(), 2);
        hints(["A", "serial=A"]).unwrap();
        for texts in [["A", "B"], ["size=>= 100", "size=< 400"]] {
            assert!(format!("{:?}", hints(texts).unwrap_err()).contains("twice"));
        }
    }

    #[test]
    fn protection_needs_a_valid_hint_for_one_disk() {
        for kind in ["vendor=Samsung", "size=4", "model=870", "serial=<in> A"] {
            assert!(protected(kind).unwrap_err().to_string().contains("serial number"), "{kind}");
        }
        protected("volume_name=data").unwrap();
        assert!(protected("seriall=A").unwrap_err().to_string().contains("serial, wwn"));
    }

    #[test]
    fn consent_needs_a_serial_number() {
        assert_eq!([serial("A1").unwrap(), serial("serial=A1").unwrap()], ["A1", "A1"]);
        assert!(serial("/dev/sda").unwrap_err().to_string().contains("such as S4XANX0T1"));
    }
}
