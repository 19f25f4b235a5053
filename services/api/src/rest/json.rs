//! A JSON writer. Most of a node is field names and links, which a serializer would scan byte by
//! byte for characters to escape.

use serde::Serialize;

#[derive(Debug, Default)]
pub(super) struct Json(Vec<u8>);

impl Json {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes))
    }

    /// Appends literal JSON.
    #[inline]
    pub(super) fn raw(&mut self, json: &'static str) -> &mut Self {
        self.0.extend_from_slice(json.as_bytes());
        self
    }

    /// Adds the name of a field, which needs no escape.
    pub(super) fn key(&mut self, name: &'static str) -> &mut Self {
        self.raw("\"").raw(name).raw("\":")
    }

    /// Appends the concatenated parts as one string, escaped if necessary.
    pub(super) fn text(&mut self, parts: &[&str]) -> &mut Self {
        let start = self.0.len();
        self.raw("\"");
        parts.iter().for_each(|part| self.0.extend_from_slice(part.as_bytes()));
        // RFC 8259, section 7. Without an early exit, the loop is vectorized.
        let is_special = |byte: u8| (byte < b' ') | (byte == b'"') | (byte == b'\\');
        if self.0[start + 1..].iter().fold(false, |any, byte| any | is_special(*byte)) {
            self.0.truncate(start);
            return self.value(&parts.concat());
        }
        self.raw("\"")
    }

    /// Adds any value.
    pub(super) fn value(&mut self, value: &impl Serialize) -> &mut Self {
        serde_json::to_writer(&mut self.0, value).expect("keys are strings");
        self
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_strings_like_serde() {
        for character in ('\0'..='\u{200}').map(String::from) {
            for parts in [[&character, "a"], ["a", &character]] {
                let mut json = Json::default();
                json.raw("[").text(&parts).raw("]");
                assert_eq!(json.into_bytes(), serde_json::to_vec(&[parts.concat()]).unwrap());
            }
        }
    }
}
