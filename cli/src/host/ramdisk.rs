//! Finds the deploy ramdisk.

use std::path::{Path, PathBuf};

use crate::failure::Failure;

/// The directory of `--ramdisk-dir`, or else the package's if there is one.
pub(super) fn find(given: Option<&Path>) -> Result<Option<PathBuf>, Failure> {
    let usable =
        |dir: &Path| dir.canonicalize().ok().filter(|dir| dir.join("initramfs.zst").is_file());
    match given {
        Some(dir) => usable(dir).map(Some).ok_or_else(|| {
            Failure::refused(format!("--ramdisk-dir {} holds no deploy ramdisk", dir.display()))
        }),
        None => Ok(std::env::current_exe()
            .ok()
            .and_then(|program| usable(&program.parent()?.join("../share/bessemer/ramdisk")))),
    }
}
