//! Turns a file that a person saved into text: UTF-8 with or without a byte-order mark, or UTF-16 with one, with any line ends.
//! Also formats messages for people.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

#[cfg(feature = "yaml")]
pub mod first_boot;
#[cfg(test)]
#[cfg(feature = "yaml")]
mod fuzz;
pub mod legacy;
mod message;
mod parse_error;
pub mod redact;
#[cfg(feature = "yaml")]
pub mod user_data;
#[cfg(feature = "yaml")]
pub mod yaml;

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub use message::mark_empty;
pub use parse_error::without_value;

/// Bytes that are not text. The message continues a file's name, and does not quote the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is not UTF-8 or UTF-16 text (line {line}); save it as UTF-8")]
pub struct NotText {
    line: usize,
}

/// The text of a file's bytes with its line ends as they are. Invalid bytes become U+FFFD.
fn unicode(bytes: &[u8]) -> (Cow<'_, str>, Result<(), NotText>) {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    let line = || text.lines().take_while(|it| !it.contains('\u{fffd}')).count() + 1;
    let validity = if has_errors { Err(NotText { line: line() }) } else { Ok(()) };
    (text, validity)
}

fn with_unix_lines(text: &str) -> String {
    // `cat` of several files leaves marks at the start of lines.
    text.replace("\r\n", "\n").replace("\n\u{feff}", "\n")
}

/// The text of a file's bytes, with `\n` as the line end.
///
/// # Errors
/// `InvalidData` with [`NotText`] if it is in another encoding.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, validity) = unicode(bytes);
    validity.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(with_unix_lines(&text))
}

/// As [`decode`], for a file that the user cannot save again and of which nothing is stored, such
/// as a publisher's list of checksums. Invalid bytes become U+FFFD.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    with_unix_lines(&unicode(bytes).0)
}

/// The text of a file, as [`decode`] gives it.
///
/// # Errors
/// If the file cannot be read, or is not text.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&read_bytes(path)?)
}

/// The content of a small file, such as a key or a configuration.
///
/// # Errors
/// If it cannot be read, or is larger than any such file: the path may name a disk image.
pub fn read_bytes(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    const MIB_MAX: usize = 64;
    let mut bytes = Vec::new();
    if File::open(path)?.take((MIB_MAX as u64) << 20 | 1).read_to_end(&mut bytes)? > MIB_MAX << 20 {
        let message = format!("it is larger than {MIB_MAX} MiB");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// The lines that are neither empty nor comments, trimmed, with their numbers from 1.
pub fn entries(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_of_saving_gives_the_same_text() {
        let saved = "\u{feff}a = \"é😀\"\r\nb\r\n";
        let utf16 =
            |bytes: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for bytes in
            [saved.into(), saved[3..].into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            assert_eq!(decode(&bytes).unwrap(), "a = \"é😀\"\nb\n");
        }
        assert_eq!(
            decode(format!("{saved}{saved}").as_bytes()).unwrap().matches('\u{feff}').count(),
            0
        );
    }

    #[test]
    fn other_encodings_are_refused() {
        for bytes in [&b"caf\xe9"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert_eq!(decode(bytes).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }

    #[test]
    fn comments_are_not_entries() {
        assert_eq!(entries("# a\n\n  # b:c\n d:e \n").collect::<Vec<_>>(), [(4, "d:e")]);
    }

    #[test]
    fn code_pages_are_refused_with_the_line_and_without_the_content() {
        for (bytes, line) in [(&b"# J\xf6rg\r\na = 1\n"[..], 1), (b"rack\r\n\r\n\xa3\xf3d\x9f", 3)]
        {
            let expected =
                format!("it is not UTF-8 or UTF-16 text (line {line}); save it as UTF-8");
            assert_eq!(decode(bytes).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        assert_eq!(read("/dev/zero").unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
