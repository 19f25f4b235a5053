//! Files and standard input that a command reads, with their limits. No error quotes what was read: it may be a secret.

pub(crate) mod yaml;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub(crate) use bessemer_runtime::without_value;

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
    String::from_utf8(bytes)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text"))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn an_endless_file_is_refused_at_the_limit() {
        let error = value("/dev/zero").unwrap_err().to_string();
        assert_eq!(error, "it is larger than the limit of 1048576 bytes");
        assert_eq!(read([7; 4].as_slice(), 4).unwrap(), [7; 4]);
    }
}
