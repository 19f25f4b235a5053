//! Version markers for files that had none when they were first released. A file without a marker is of version 1.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The `version` field of a JSON file. It is written as `VERSION`, and any other value is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FormatVersion<const VERSION: u32>;

impl<const VERSION: u32> Serialize for FormatVersion<VERSION> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(VERSION)
    }
}

impl<'de, const VERSION: u32> Deserialize<'de> for FormatVersion<VERSION> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match u32::deserialize(deserializer)? {
            version if version == VERSION => Ok(Self),
            other => Err(D::Error::custom(unknown(&other.to_string(), VERSION))),
        }
    }
}

/// A JSON object with a `version` field of 1 among its own.
#[derive(Debug, Serialize, Deserialize)]
pub struct Versioned<T> {
    #[serde(default)]
    version: FormatVersion<1>,
    /// The other fields.
    #[serde(flatten)]
    pub content: T,
}

impl<T> Versioned<T> {
    /// `content` with its version.
    pub const fn new(content: T) -> Self {
        Self { version: FormatVersion, content }
    }
}

/// The marker of a text file: a comment, so that older programs still read the file.
#[derive(Debug, Clone, Copy)]
pub struct TextFormat {
    /// Such as `bessemer-tokens`.
    pub name: &'static str,
    /// The version that this build writes and reads.
    pub version: u32,
}

impl TextFormat {
    /// The marker's line, including the newline.
    #[must_use]
    pub fn marker(self) -> String {
        format!("# format: {} {}\n", self.name, self.version)
    }

    /// Checks the marker, wherever in the text it stands.
    ///
    /// # Errors
    /// If it names another version.
    pub fn check(self, text: &str) -> Result<(), String> {
        let prefix = format!("# format: {} ", self.name);
        let mut versions = text.lines().filter_map(|line| line.trim().strip_prefix(&prefix));
        match versions.find(|version| version.parse() != Ok(self.version)) {
            Some(other) => Err(unknown(other, self.version)),
            None => Ok(()),
        }
    }
}

fn unknown(found: &str, known: u32) -> String {
    format!("has format version {found}, and this program reads version {known}; upgrade it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_with_its_marker_and_without() {
        let format = TextFormat { name: "bessemer-tokens", version: 1 };
        format.check("# a comment\nline\n").unwrap();
        format.check(&format!("line\n{}", format.marker())).unwrap();
        let refused = format.check("# format: bessemer-tokens 2\r\n").unwrap_err();
        assert!(refused.starts_with("has format version 2"), "{refused}");
    }

    #[test]
    fn json_of_another_version_is_refused() {
        assert_eq!(serde_json::to_string(&FormatVersion::<1>).unwrap(), "1");
        serde_json::from_str::<FormatVersion<1>>("1").unwrap();
        serde_json::from_str::<FormatVersion<1>>("2").unwrap_err();
    }
}
