//! Parses a BMC's JSON. A text from an unwritten EEPROM must not make the whole resource unusable.

use serde_json::Value;

/// The value in `body`. If it is not valid as sent, its encoding and its strings are repaired.
pub(crate) fn parse(body: &[u8]) -> Result<Value, serde_json::Error> {
    serde_json::from_slice(body).or_else(|_| serde_json::from_str(&repaired(body)))
}

fn repaired(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let mut rest = text.trim_matches(['\u{feff}', '\0']);
    let mut repaired = String::with_capacity(rest.len());
    let mut is_in_string = false;
    while let Some(letter) = rest.chars().next() {
        let mut length = letter.len_utf8();
        match letter {
            '\\' if is_in_string => match escape_length(rest) {
                Some(escape) => {
                    length = escape;
                    repaired.push_str(&rest[..escape]);
                }
                None => repaired.push_str(r"\\"),
            },
            '\0'..' ' if is_in_string => repaired.push(' '),
            _ => repaired.push(letter),
        }
        is_in_string ^= letter == '"';
        rest = &rest[length..];
    }
    repaired
}

/// The length of the valid escape sequence that starts `text`. The longest is a surrogate pair.
fn escape_length(text: &str) -> Option<usize> {
    let is_valid = |escape: &str| serde_json::from_str::<String>(&format!("\"{escape}\"")).is_ok();
    [2, 6, 12].into_iter().find(|length| text.get(..*length).is_some_and(is_valid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_string_leaves_the_other_properties_readable() {
        let tags: [&[u8]; 6] =
            [b"\xff\xff", b"a\x01\nb", br"C:\x", br"\ud800", b"\\\xff", b"\\\"\\ud83d\\ude00\xe9"];
        for tag in tags {
            let body =
                [b"\xef\xbb\xbf{\"Tag\": \"", tag, b"\",\n\"PowerState\": \"On\"}\0"].concat();
            assert_eq!(parse(&body).unwrap()["PowerState"], "On", "{tag:?}");
        }
    }

    #[test]
    fn broken_structure_is_an_error_with_its_place() {
        let error = parse(br#"{"PowerState" "On"}"#).unwrap_err().to_string();
        assert_eq!(error, "expected `:` at line 1 column 15");
    }
}
