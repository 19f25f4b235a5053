//! Traits: labels for a machine's features, which allocations and templates match on.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};

use crate::model::Invalid;

/// Maximum number of traits of a node, as in Ironic.
pub const TRAITS_MAX: usize = 50;

/// Maximum length of a trait.
const CHARACTERS_MAX: usize = 255;

/// A trait: a standard one from os-traits, such as `HW_CPU_X86_VMX`, or a site-specific one that
/// begins with `CUSTOM_`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Trait(String);

impl Trait {
    /// The name of a runbook, which need not be a trait.
    ///
    /// # Errors
    /// [`Invalid`] unless it consists of letters, digits and `-._~`.
    pub fn runbook_name(text: &str) -> Result<Self, Invalid> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-._~".contains(it);
        if (1..=CHARACTERS_MAX).contains(&text.len()) && text.chars().all(is_allowed) {
            return Ok(Self(text.to_owned()));
        }
        Err(Invalid::new(
            "name",
            text,
            format!("must be 1 to {CHARACTERS_MAX} letters, digits and `-._~`"),
        ))
    }

    /// The trait's name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Trait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Trait {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let is_of = |it: char| it.is_ascii_uppercase() || it.is_ascii_digit() || it == '_';
        let has_namespace = text.split_once('_').is_some_and(|(namespace, name)| {
            namespace.starts_with(|it: char| it.is_ascii_uppercase()) && !name.is_empty()
        });
        if text.len() <= CHARACTERS_MAX && has_namespace && text.chars().all(is_of) {
            return Ok(Self(text.to_owned()));
        }
        let reason = format!(
            "is not a trait: one of os-traits such as `HW_CPU_X86_VMX`, or `CUSTOM_` and then capitals, digits and `_`; \
             {CHARACTERS_MAX} characters at most"
        );
        Err(Invalid::new("traits", text, reason))
    }
}

impl<'de> Deserialize<'de> for Trait {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_follows_ironic_rules() {
        for good in ["CUSTOM_GPU", "HW_CPU_X86_VMX", "CUSTOM_A1"] {
            assert_eq!(good.parse::<Trait>().unwrap().as_str(), good);
        }
        for bad in ["", "CUSTOM_", "custom_gpu", "GPU", "CUSTOM GPU", &"CUSTOM_".repeat(40)] {
            assert_eq!(bad.parse::<Trait>().unwrap_err().field, "traits", "{bad}");
        }
    }
}
