//! Turns a file that a person saved into text: UTF-8 with or without a byte-order mark, or UTF-16 with one, with any line ends.
//! Also formats messages for people.

mod message;
mod parse_error;
#[cfg(feature = "yaml")]
pub mod user_data;
#[cfg(feature = "yaml")]
pub mod yaml;

use std::io;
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
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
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
    decode(&std::fs::read(path)?)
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
}
