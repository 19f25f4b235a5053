//! The mark that a member's last run may have lost the events of acknowledged writes.
//!
//! Opening the data destroys the signs of that, and a conversion must still know it after a restart.

use std::path::Path;
use std::{fs, io};

use crate::checked_file;

/// An empty file in the data directory.
pub(crate) const FILE: &str = "interrupted";

pub(crate) fn mark(dir: &Path) -> io::Result<()> {
    checked_file::replace(&dir.join(FILE), &[])
}

pub(crate) fn is_marked(dir: &Path) -> bool {
    dir.join(FILE).exists()
}

pub(crate) fn clear(dir: &Path) -> io::Result<()> {
    if is_marked(dir) { fs::remove_file(dir.join(FILE)) } else { Ok(()) }
}
