//! Turns a file that a person saved into text: UTF-8 with or without a byte-order mark, or UTF-16 with one, with any line ends.
//! Also formats messages for people.
//!
//! This crate is internal. Its items of version 0.2.0 stay, and newer ones may change in any
//! release; programs should use `bessemer-client` and `bessemer-proto`.

#[cfg(feature = "yaml")]
pub mod first_boot;
pub mod legacy;
mod message;
mod parse_error;
pub mod redact;
#[cfg(feature = "yaml")]
pub mod user_data;
#[cfg(feature = "yaml")]
pub mod yaml;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub use message::mark_empty;
pub use parse_error::without_value;

/// The text of a file's bytes, with `\n` as the line end.
///
/// # Errors
/// `InvalidData` if it is in another encoding. The message does not quote the content.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => Some(utf8(rest)?),
    };
    let wrong = || {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "it is not UTF-8 or UTF-16 text; save it as UTF-8",
        )
    };
    // `cat` of several files leaves marks at the start of lines.
    Ok(text.ok_or_else(wrong)?.replace("\r\n", "\n").replace("\n\u{feff}", "\n"))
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

/// UTF-8, except that comments may be in Latin-1. A value in another encoding would be a guess.
fn utf8(bytes: &[u8]) -> io::Result<String> {
    // A file of one line may be a password.
    let may_have_comments = bytes.trim_ascii().contains(&b'\n');
    let mut text = String::with_capacity(bytes.len());
    for (line, number) in bytes.split_inclusive(|byte| *byte == b'\n').zip(1_u64..) {
        let valid = line.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let rest = &line[valid.len()..];
        let is_ssh_key = || valid.contains(" AAAA") && valid.split(' ').count() > 2;
        let is_comment =
            || !rest.contains(&0) && (is_ssh_key() || (may_have_comments && opens_comment(valid)));
        if !rest.is_empty() && !is_comment() {
            let message =
                format!("it is not UTF-8 or UTF-16 text (line {number}); save it as UTF-8");
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        text.push_str(valid);
        text.extend(rest.iter().copied().map(char::from));
    }
    Ok(text)
}

fn opens_comment(start: &str) -> bool {
    let is_unquoted =
        |before: &str| ['"', '\''].iter().all(|it| before.matches(*it).count() % 2 == 0);
    start.trim_start().starts_with(['#', ';'])
        || start.match_indices(" #").any(|(at, _)| is_unquoted(&start[..at]))
}

/// The lines that are neither empty nor comments, trimmed, with their numbers from 1.
pub fn entries(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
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
    fn only_comments_may_be_in_latin_1() {
        assert_eq!(decode(b"# J\xf6rg\r\na = 'b' # \xe9\n").unwrap(), "# Jörg\na = 'b' # é\n");
        assert_eq!(decode(b"ssh-rsa AAAAB3 j\xf6rg").unwrap(), "ssh-rsa AAAAB3 jörg");
        for value in [&b"#p\xe9ss\n"[..], b"a: 1\nb: \xe9\n", b"a: 1\nb: 'x #\xe9'\n"] {
            decode(value).unwrap_err();
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        assert_eq!(read("/dev/zero").unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
