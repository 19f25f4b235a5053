//! Partition block devices.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::attribute;

/// The devices of a disk's partitions by their numbers, as the kernel has last read the disk's table. A regular file that acts
/// as a disk has none.
pub(crate) fn partitions(disk: &Path) -> BTreeMap<u32, PathBuf> {
    let Ok(metadata) = std::fs::metadata(disk) else { return BTreeMap::new() };
    let (major, minor) = (rustix::fs::major(metadata.rdev()), rustix::fs::minor(metadata.rdev()));
    let entries = std::fs::read_dir(format!("/sys/dev/block/{major}:{minor}"));
    let partition = |entry: std::fs::DirEntry| {
        let number = attribute(&entry.path().join("partition")).parse().ok()?;
        // The kernel writes `!` where a name has `/`.
        let name = entry.file_name().into_string().ok()?.replace('!', "/");
        Some((number, Path::new("/dev").join(name)))
    };
    entries.into_iter().flatten().flatten().filter_map(partition).collect()
}
