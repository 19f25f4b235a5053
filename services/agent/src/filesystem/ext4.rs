//! Creates ext4 with `mke2fs`.

use std::process::Command;

use super::FileSystemError;
use crate::disk::OpenDisk;
use crate::program::run_checked;

/// Formats `part` as ext4.
pub(crate) fn make(part: &OpenDisk, label: &str) -> Result<(), FileSystemError> {
    let fault = |source| FileSystemError { action: "make an ext4", device: part.name(), source };
    let mut command = Command::new("mke2fs");
    command
        .args(["-q", "-F", "-t", "ext4", "-L", label, "-E"])
        .arg(format!("offset={},lazy_itable_init=1", part.start_bytes()))
        .arg(part.path())
        .arg(format!("{}k", part.size_bytes() / 1024));
    run_checked(&mut command).map_err(fault)
}
