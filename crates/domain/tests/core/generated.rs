//! Files that are generated from the code.

use std::path::Path;

/// Fails if the file is stale. With `BLESS=1` it is rewritten first.
pub(crate) fn assert_stored(path: &Path, made: &str) {
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(path, made).unwrap();
    }
    let stored = std::fs::read_to_string(path).unwrap_or_default();
    assert_eq!(made, stored, "run with BLESS=1 to regenerate the file, and review the diff");
}
