//! The one list of private values. Sealing and masking both follow it.
//!
//! | value | found by | sealed | shown to |
//! |---|---|---|---|
//! | a password or key; an injected file; a BIOS password | [`is_secret_in`] | whole | nobody, except in templates to admins |
//! | the query and the login of a URL | [`Private::Url`] | in place | those who may deploy |
//! | a kickstart template | [`Private::Kickstart`] | whole | those who may deploy |
//! | a file of `properties.inject_files` | [`Private::Whole`] | whole | those who may deploy |
//! | the secret of a machine's URLs | [`Private::Whole`] | whole | nobody |
//! | a config drive | [`crate::deployment::ConfigDrive::change_private_parts`] | by part | those who may deploy |
//! | the hash of a rescue password | its command | whole | nobody |

use serde_json::Value;

use super::json::JsonMap;
use crate::node::{is_listed_as_secret, resembles_secret};

/// A kind of text that is sealed where it is stored, and shown as it was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Private {
    /// A text whose words may be URLs.
    Url,
    /// A kickstart template.
    Kickstart,
    /// A text of which no part may be read.
    Whole,
}

/// Whether the value of this key of the object is a secret.
#[must_use]
pub fn is_secret_in(object: &JsonMap, key: &str) -> bool {
    match key {
        "content" => object.contains_key("path"),
        "value" => {
            let setting = object.get("name").and_then(Value::as_str).zip(object.get(key));
            setting.is_some_and(|(name, value)| is_bios_password(name, value))
        }
        _ => holds_secret(key),
    }
}

/// Whether a BIOS setting is a password, or its hash or salt, as opposed to a switch such as
/// `PasswordStatus`.
#[must_use]
pub fn is_bios_password(name: &str, value: &Value) -> bool {
    const SWITCH_VALUES: [&str; 7] = ["", "enabled", "disabled", "locked", "unlocked", "yes", "no"];
    let name = name.to_ascii_lowercase();
    ["password", "passwd", "passphrase"].iter().any(|word| name.contains(word))
        && value
            .as_str()
            .is_some_and(|it| !SWITCH_VALUES.contains(&it.to_ascii_lowercase().as_str()))
}

/// The start of a sealed value. The key's name follows, then the nonce and ciphertext in Base64.
pub const SEALED_PREFIX: &str = "sealed:v1:";

const WORDS: [&str; 6] = ["password", "passwd", "secret", "token", "key", "credential"];

/// Whether the value under this key of `driver_info`, `instance_info` or a step's arguments is a
/// secret. `keys.tsv` decides for the keys that it lists, and the name for any other.
#[must_use]
pub fn holds_secret(key: &str) -> bool {
    is_listed_as_secret(key).unwrap_or_else(|| is_secret_key(key) || resembles_secret(key))
}

/// At most the size that a JSON text had before its secrets were sealed.
pub(crate) fn unsealed_bytes(json: &str) -> usize {
    /// The prefix, a key's name, the nonce and the tag.
    const OVERHEAD_BYTES: usize = 100;
    let sealed = json.split(SEALED_PREFIX).skip(1).filter_map(|it| it.find('"'));
    json.len().saturating_sub(sealed.map(|bytes| bytes / 4 + OVERHEAD_BYTES).sum())
}

/// Whether the key's name suggests a secret. `decide` uses this, and versions up to 0.3.0 have
/// sealed values by it, so it must never change.
#[must_use]
pub fn is_secret_key(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    WORDS.iter().any(|word| key.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_secret_is_a_secret() {
        let keys = ["redfish_pasword", "IPMI_PASSWROD", "ipmi_port", "redfish_username"];
        assert_eq!(keys.map(holds_secret), [true, true, false, false]);
    }
}
