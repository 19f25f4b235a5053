//! Derives the passwords of BMCs.
//!
//! A restored site computes a password again, so the derivation is a stored format. Its passwords
//! start with a letter, have all four classes of characters, and have no repeated or consecutive
//! neighbours and no user name, because each of these is the rule of some vendor.

use bessemer_domain::bmc::login::{self, Derivation, Login, PASSWORD_KEY};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use ring::hmac;
use serde_json::{Value, json};

use crate::seal::Binding;
use crate::{KeyRing, NotOpened, Section, node_values};

/// Without the characters that are easily mistaken for others, or that a shell interprets.
const CLASSES: [&str; 4] =
    ["ABCDEFGHJKLMNPQRSTUVWXYZ", "abcdefghijkmnpqrstuvwxyz", "23456789", "-_"];

const PLACE: &str = "driver_info.redfish_password";

/// The password of the node's Redfish BMC. Empty if it has none.
///
/// # Errors
/// [`NotOpened`] if its key is missing.
pub fn stored_password(keys: Option<&KeyRing>, node: &Node) -> Result<String, NotOpened> {
    let values = node_values(keys, node, Section::DriverInfo, |key| key == PASSWORD_KEY)?;
    Ok(values.get(PASSWORD_KEY).and_then(Value::as_str).unwrap_or_default().to_owned())
}

impl KeyRing {
    /// The password that the node's BMC has after the changes of `derivation`.
    ///
    /// # Errors
    /// [`NotOpened`] if the key of the stored password or of the derivation is missing.
    pub fn derived_password(
        &self,
        node: &Node,
        login: &Login,
        derivation: &Derivation,
    ) -> Result<String, NotOpened> {
        let name = derivation.key.as_deref();
        let keys = name.map_or_else(|| self.keys(), |name| self.keys_with(name));
        let Some(key) = keys.iter().find(|key| name.is_none_or(|name| key.id == name)) else {
            let (place, key) = (PLACE.to_owned(), name.unwrap_or_default().to_owned());
            return Err(NotOpened::UnknownKey { place, key });
        };
        let username = login::username(&node.spec).unwrap_or_default();
        let mut password = stored_password(Some(self), node)?;
        let mut bmc = if login.is_rotated(&password) { "" } else { &derivation.bmc };
        for _ in 0..derivation.changes {
            password = next(&key.passwords, [bmc, username, &password], derivation.length);
            bmc = "";
        }
        Ok(password)
    }

    /// A password as the node's `driver_info` stores it.
    #[must_use]
    pub fn sealed_password(&self, node: NodeId, password: &str) -> Option<Value> {
        self.seal_one(&Binding { node, path: PLACE }, &password.into())
    }
}

fn next(key: &hmac::Key, inputs @ [_, username, _]: [&str; 3], length: u8) -> String {
    let length = length.clamp(*login::LENGTHS.start(), *login::LENGTHS.end());
    let alphabet = CLASSES.concat().into_bytes();
    let mut round = 0_u64;
    loop {
        let bytes = hmac::sign(key, json!([inputs, round]).to_string().as_bytes());
        let letter = |byte: &u8| char::from(alphabet[usize::from(*byte) % alphabet.len()]);
        let password: String = bytes.as_ref().iter().take(length.into()).map(letter).collect();
        if meets_policies(&password, username) {
            return password;
        }
        round += 1;
    }
}

fn meets_policies(password: &str, username: &str) -> bool {
    let (lower, username) = (password.to_ascii_lowercase(), username.to_ascii_lowercase());
    let reversed: String = username.chars().rev().collect();
    let has_name = username.len() > 2 && (lower.contains(&username) || lower.contains(&reversed));
    password.starts_with(char::is_alphabetic)
        && CLASSES.iter().all(|class| password.contains(|letter| class.contains(letter)))
        && lower.as_bytes().array_windows().all(|[one, other]| one.abs_diff(*other) > 1)
        && !has_name
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn key() -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &[7; 32])
    }

    #[test]
    fn derivation_never_changes() {
        assert_eq!(next(&key(), ["10.0.7.1", "root", "calvin"], 16), "Ngnv4fpdT_WiR8XT");
    }

    #[test]
    fn passwords_differ_by_bmc_and_have_their_length_and_all_classes() {
        let mut all = BTreeSet::new();
        for (bmc, length) in (0..400).zip(login::LENGTHS.cycle()) {
            let password = next(&key(), [&bmc.to_string(), "root", "calvin"], length);
            assert_eq!(password.len(), usize::from(length));
            let classes = [char::is_uppercase, char::is_lowercase, char::is_numeric];
            assert!(classes.into_iter().all(|class| password.contains(class)), "{password}");
            assert!(password.contains(['-', '_']), "{password}");
            assert!(all.insert(password));
        }
    }
}
