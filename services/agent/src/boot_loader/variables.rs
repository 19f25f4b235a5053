//! The UEFI variables `Boot####` and `BootOrder` (UEFI 2.10, 3.3). In efivarfs each variable is a
//! file with four bytes of attributes followed by the value.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// The vendor GUID suffix, `EFI_GLOBAL_VARIABLE`.
const GLOBAL: &str = "-8be4df61-93ca-11d2-aa0d-00e098032b8c";

/// Non-volatile, with boot service and runtime access.
const ATTRIBUTES: [u8; 4] = [7, 0, 0, 0];

const ORDER: &str = "BootOrder";

#[derive(Debug, Clone)]
pub(crate) struct Variables {
    dir: PathBuf,
}

impl Variables {
    /// Returns `None` if the machine did not boot with UEFI.
    pub(crate) fn open(dir: &Path) -> Option<Self> {
        dir.is_dir().then(|| Self { dir: dir.to_owned() })
    }

    /// Has firmware start `entry` before all others, and returns its number. An entry with the same
    /// label stays, because it may belong to a system on another disk.
    pub(super) fn put_first(&self, entry: &[u8]) -> io::Result<u16> {
        let held = self.entries()?;
        let same: Vec<_> =
            held.iter().filter(|(_, held)| *held == entry).map(|(it, _)| *it).collect();
        let free = || (0..=u16::MAX).find(|number| !held.contains_key(number));
        let number = same.first().copied().or_else(free);
        let number = number.ok_or_else(|| io::Error::other("all boot entries are taken"))?;
        if same.is_empty() {
            self.write(&name_of(number), entry)?;
        }
        let others = self.order()?.into_iter().filter(|it| *it != number && !same.contains(it));
        self.set_order(&std::iter::once(number).chain(others).collect::<Vec<_>>())?;
        for doubled in same.iter().filter(|it| **it != number) {
            std::fs::remove_file(self.path(&name_of(*doubled)))?;
        }
        // Some firmware accepts a write, and keeps its own order.
        if self.in_order()?.first().is_none_or(|first| first != entry) {
            return Err(io::Error::other("the boot order does not read back as written"));
        }
        Ok(number)
    }

    /// Removes the entries that pass the test.
    pub(super) fn remove(&self, is_stale: impl Fn(&[u8]) -> bool) -> io::Result<()> {
        let mut stale = self.entries()?;
        stale.retain(|_, entry| is_stale(entry));
        for number in stale.keys() {
            std::fs::remove_file(self.path(&name_of(*number)))?;
        }
        let mut order = self.order()?;
        order.retain(|number| !stale.contains_key(number));
        self.set_order(&order)
    }

    /// The entries in the order in which firmware tries them.
    pub(super) fn in_order(&self) -> io::Result<Vec<Vec<u8>>> {
        let mut entries = self.entries()?;
        Ok(self.order()?.iter().filter_map(|number| entries.remove(number)).collect())
    }

    fn order(&self) -> io::Result<Vec<u16>> {
        let order = self.read(ORDER)?.unwrap_or_default();
        Ok(order.as_chunks().0.iter().map(|it| u16::from_le_bytes(*it)).collect())
    }

    /// An unchanged order is not written, because the memory that it is in wears out.
    fn set_order(&self, wanted: &[u16]) -> io::Result<()> {
        if self.order()? == wanted {
            return Ok(());
        }
        self.write(ORDER, &wanted.iter().flat_map(|it| it.to_le_bytes()).collect::<Vec<_>>())
    }

    /// All boot entries by their numbers.
    fn entries(&self) -> io::Result<BTreeMap<u16, Vec<u8>>> {
        let mut entries = BTreeMap::new();
        for file in std::fs::read_dir(&self.dir)? {
            let name = file?.file_name();
            let digits = name.to_str().and_then(|it| it.strip_suffix(GLOBAL)?.strip_prefix("Boot"));
            let number = digits.filter(|digits| digits.len() == 4);
            let Some(number) = number.and_then(|it| u16::from_str_radix(it, 16).ok()) else {
                continue;
            };
            entries.extend(self.read(&name_of(number))?.map(|entry| (number, entry)));
        }
        Ok(entries)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}{GLOBAL}"))
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match std::fs::read(self.path(name)) {
            Ok(bytes) => Ok(bytes.get(ATTRIBUTES.len()..).map(<[u8]>::to_vec)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// efivarfs requires a single write per variable.
    fn write(&self, name: &str, value: &[u8]) -> io::Result<()> {
        std::fs::write(self.path(name), [&ATTRIBUTES, value].concat())
    }
}

fn name_of(number: u16) -> String {
    format!("Boot{number:04X}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(label: u8, leads_to: &[u8]) -> Vec<u8> {
        [&[1, 0, 0, 0, 0, 0, label, 0, 0, 0], leads_to].concat()
    }

    #[test]
    fn redeploy_leaves_one_entry_first_in_boot_order() {
        let dir = tempfile::tempdir().unwrap();
        let variables = Variables::open(dir.path()).unwrap();
        let (partition, network) = ([4, 1, 42, 0, 9], [3, 11, 37, 0]);
        variables.write("Boot0000", &entry(b'n', &network)).unwrap();
        variables.write(ORDER, &[0, 0]).unwrap();
        let order = || variables.read(ORDER).unwrap().unwrap();

        assert_eq!(variables.put_first(&entry(b'a', &partition)).unwrap(), 1);
        assert_eq!(order(), [1, 0, 0, 0]);
        assert_eq!(variables.put_first(&entry(b'b', &partition)).unwrap(), 2);
        assert_eq!(order(), [2, 0, 1, 0, 0, 0]);

        // Another tool has added a duplicate entry.
        variables.write("Boot0009", &entry(b'a', &partition)).unwrap();
        variables.write(ORDER, &[9, 0, 2, 0, 1, 0, 0, 0]).unwrap();
        assert_eq!(variables.put_first(&entry(b'a', &partition)).unwrap(), 1);
        assert_eq!(order(), [1, 0, 2, 0, 0, 0]);

        // The same distribution on another disk.
        assert_eq!(variables.put_first(&entry(b'a', &[4, 1, 42, 0, 7])).unwrap(), 3);
        assert_eq!(order(), [3, 0, 1, 0, 2, 0, 0, 0]);

        variables.remove(|held| held.ends_with(&partition)).unwrap();
        assert_eq!(order(), [3, 0, 0, 0]);
        assert_eq!(variables.entries().unwrap().len(), 2);
    }
}
