//! The optional `version` and `checksum` of each image of the step `firmware.update`.

use serde_json::Value;

use super::image::parse_checksum;
use super::{ImageInput, RequestedStep};
use crate::model::Invalid;

/// The version and checksum that an operator expects of a firmware image.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FirmwareExpectation {
    /// The version that the component has after the update.
    pub version: Option<String>,
    /// The digest of the file, or the URL of a checksum file.
    pub checksum: Option<String>,
}

impl FirmwareExpectation {
    /// The expectation for each image of a valid step.
    #[must_use]
    pub fn all_in(step: &RequestedStep) -> Vec<Self> {
        split_expectations(step).map(|it| it.1).unwrap_or_default()
    }

    /// Whether a version is expected and `reported` matches it. A dotted number also matches one
    /// word of a longer text, as `2.34` does in `U46 v2.34 (03/11/2025)`.
    #[must_use]
    pub fn is_met_by(&self, reported: &str) -> bool {
        self.version.as_deref().is_some_and(|version| Self::is_same_version(version, reported))
    }

    pub(crate) fn is_same_version(version: &str, reported: &str) -> bool {
        let is_same = |text: &str| {
            text.trim_start_matches(['v', 'V'])
                .eq_ignore_ascii_case(version.trim_start_matches(['v', 'V']))
        };
        is_same(reported.trim())
            || (version.contains('.') && reported.split_whitespace().any(is_same))
    }
}

impl RequestedStep {}

/// Splits a step into a copy without `version` and `checksum`, and the values of those keys.
pub(super) fn split_expectations(
    step: &RequestedStep,
) -> Result<(RequestedStep, Vec<FirmwareExpectation>), Invalid> {
    let mut rest = step.clone();
    let mut all = Vec::new();
    let images = rest.args.get_mut("settings").and_then(Value::as_array_mut);
    for (index, image) in images.into_iter().flatten().enumerate() {
        let path = format!("args.settings[{index}]");
        let mut take = |key| match image.as_object_mut().and_then(|it| it.remove(key)) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) if !text.trim().is_empty() => {
                Ok(Some(text.trim().to_owned()))
            }
            Some(other) => {
                let reason = "must be non-empty text; put a number in quotes";
                Err(Invalid::new(key, &other.to_string(), reason).under(&path))
            }
        };
        let expected =
            FirmwareExpectation { version: take("version")?, checksum: take("checksum")? };
        let checksum = expected.checksum.as_deref().unwrap_or_default();
        parse_checksum(&ImageInput { checksum, ..ImageInput::default() })
            .map_err(|it| it.under(&path))?;
        all.push(expected);
    }
    Ok((rest, all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_met_by_matches_whole_words_only() {
        let cases = [
            ("2.34", "U46 v2.34 (03/11/2025)", true),
            ("AFE120G", "afe120g", true),
            ("2.3", "U46 v2.34 (03/11/2025)", false),
            ("1.2", "1.2.1", false),
            ("5", "iLO 5 v2.18", false),
        ];
        for (version, reported, is_met) in cases {
            let expected = FirmwareExpectation { version: Some(version.into()), checksum: None };
            assert_eq!(expected.is_met_by(reported), is_met, "{version} in {reported}");
        }
    }
}
