//! Escapes terminal control characters. Node fields are untrusted, because any user who may update
//! a node sets them.

use std::borrow::Cow;
use std::fmt::Write;

/// The styles that this program uses: reset, bold, dim, red, green, yellow and cyan.
const OWN_STYLES: [&str; 7] = ["[0m", "[1m", "[2m", "[31m", "[32m", "[33m", "[36m"];

/// Control characters other than line ends and tabs, and the characters that reverse the direction
/// of text.
fn is_active(character: char) -> bool {
    (character.is_control() && !['\n', '\t'].contains(&character))
        || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes control characters in JSON's notation, so that JSON output stays valid.
pub(crate) fn escaped(text: &str) -> Cow<'_, str> {
    if !text.contains(is_active) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_active(character) {
            write!(shown, "\\u{:04x}", u32::from(character))
                .expect("writing to a String cannot fail");
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

/// Like [`escaped`], but keeps this program's styles, for progress lines.
pub(crate) fn escaped_with_styles(line: &str) -> String {
    let mut parts = line.split('\x1b');
    let first = escaped(parts.next().unwrap_or_default()).into_owned();
    parts.fold(first, |shown, part| {
        let is_style = OWN_STYLES.iter().any(|style| part.starts_with(style));
        shown + if is_style { "\x1b" } else { "\\u001b" } + &escaped(part)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_control_characters() {
        assert_eq!(escaped("a\x1b[2J\r\u{9b}\u{202e}é\n"), "a\\u001b[2J\\u000d\\u009b\\u202eé\n");
        assert_eq!(
            escaped_with_styles("\x1b[1mn\x1b]0;t\x07\x1b[0m"),
            "\x1b[1mn\\u001b]0;t\\u0007\x1b[0m"
        );
    }
}
