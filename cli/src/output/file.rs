//! Output to a file, which appears under its name only when it is complete.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use atomic_write_file::AtomicWriteFile;

use crate::failure::Failure;

/// Opens the next content of `file`. Only its owner can read it, because cluster data has secrets.
pub(crate) fn create(file: &Path) -> Result<AtomicWriteFile, Failure> {
    // `file_name` ignores a final `/` or `/.`.
    let ends_with = |name: &OsStr| file.as_os_str().as_bytes().ends_with(name.as_bytes());
    if !file.file_name().is_some_and(ends_with) || file.is_dir() {
        return Err(Failure::refused(format!("{} is not the name of a file", file.display()))
            .hint("add the name of a file in that directory"));
    }
    if is_special(file) {
        return Err(Failure::refused(format!("{} is not a regular file", file.display()))
            .hint("write to a file, and copy that"));
    }
    bessemer_runtime::private_file::create(file)
        .map_err(|error| Failure::refused(format!("cannot write {}: {error}", file.display())))
}

/// Converts an error of writing or committing `file`.
pub(crate) fn not_written(file: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::failed(format!("cannot write {}: {error}", file.display()))
}

/// Whether this is a device, a pipe or a link such as `/dev/stdout`, which a rename would replace.
fn is_special(file: &Path) -> bool {
    file.metadata().is_ok_and(|it| !it.is_file())
        || file.read_link().is_ok_and(|it| it.starts_with("/proc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_directory_is_refused_even_if_that_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["new/", "new/.", "new/..", "."] {
            assert!(create(&directory.path().join(name)).is_err(), "{name}");
        }
    }

    #[test]
    fn devices_and_standard_output_are_refused() {
        for target in ["/dev/null", "/proc/self/fd/1"] {
            let directory = tempfile::tempdir().unwrap();
            let link = directory.path().join("output");
            assert!(create(&link).is_ok());
            std::os::unix::fs::symlink(target, &link).unwrap();
            assert!(create(&link).is_err(), "{target}");
        }
    }
}
