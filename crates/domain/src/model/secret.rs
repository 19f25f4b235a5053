//! The keys whose values are secrets.

use super::node::{is_listed_as_secret, resembles_secret};

/// The start of a sealed value. The key's name follows, then the nonce and ciphertext in Base64.
pub const SEALED_PREFIX: &str = "sealed:v1:";

const WORDS: [&str; 6] = ["password", "passwd", "secret", "token", "key", "credential"];

/// Whether the value under this key of `driver_info`, `instance_info` or a step's arguments is a
/// secret. `keys.tsv` decides for the keys that it lists, and the name for any other.
#[must_use]
pub fn holds_secret(key: &str) -> bool {
    is_listed_as_secret(key).unwrap_or_else(|| is_secret_key(key) || resembles_secret(key))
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
