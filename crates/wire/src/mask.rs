//! Secrets in `driver_info` and `instance_info`: masked in responses, and restored in updates.

use bessemer_domain::model::JsonMap;
use bessemer_domain::model::secret::{self, holds_secret, is_secret_in, is_secret_key};
use bessemer_domain::node::FieldChange;
use bessemer_domain::{CommandBody, Invalid};
use serde_json::Value;

use crate::redact;

/// Replaces a secret in responses. In an update, it keeps the stored secret.
pub const MASK: &str = "******";

/// The start of a sealed value. The key's name follows, then the nonce and ciphertext in Base64.
pub const SEALED_PREFIX: &str = secret::SEALED_PREFIX;

/// The key of `instance_info` that holds a config drive.
pub const CONFIG_DRIVE: &str = "configdrive";

/// Whether the value of this key is a secret.
#[must_use]
pub fn is_secret(key: &str) -> bool {
    holds_secret(key)
}

/// Whether a stored value of this key may be sealed, and is then masked. Versions up to 0.3.0 also
/// sealed public values, such as `bootc_authorized_keys`. A site can seal config drives.
#[must_use]
pub fn may_be_sealed(key: &str) -> bool {
    is_secret_key(key) || is_secret(key) || [CONFIG_DRIVE, "content", "value"].contains(&key)
}

/// Whether the entry has such a key at any depth.
#[must_use]
pub fn may_hold_sealed(key: &str, value: &Value) -> bool {
    match value {
        _ if may_be_sealed(key) => true,
        Value::Object(object) => object.iter().any(|(key, value)| may_hold_sealed(key, value)),
        Value::Array(items) => items.iter().any(|item| may_hold_sealed(key, item)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

/// Whether a key holds the address of a BMC. Earlier versions stored one with a login in it.
pub(crate) fn is_address(key: &str) -> bool {
    ["ipmi_address", "redfish_address"].contains(&key)
}

/// Refuses a BMC address with a login: it would be stored in the clear, and never used.
///
/// # Errors
/// [`Invalid`], without the login.
pub fn check_no_login(body: &CommandBody) -> Result<(), Invalid> {
    let check_all =
        |info: &JsonMap| info.iter().try_for_each(|(key, value)| check_address(key, value));
    match body {
        CommandBody::CreateNode { spec, .. } => check_all(&spec.driver_info),
        CommandBody::UpdateNode { changes, .. } => {
            changes.iter().try_for_each(|change| match change {
                FieldChange::DriverInfo(info) => check_all(info),
                FieldChange::DriverInfoKey(key, Some(value)) => check_address(key, value),
                _ => Ok(()),
            })
        }
        _ => Ok(()),
    }
}

fn check_address(key: &str, value: &Value) -> Result<(), Invalid> {
    let Some(address) = value.as_str().filter(|it| is_address(key) && it.contains('@')) else {
        return Ok(());
    };
    let driver = key.split('_').next().unwrap_or_default();
    let host = address.rsplit('@').next().unwrap_or_default();
    let reason =
        format!("has a login in it; put that into {driver}_username and {driver}_password");
    Err(Invalid::new(&format!("spec.driver_info.{key}"), &format!("{MASK}@{host}"), reason))
}

/// The object with a mask in the place of every secret, however deep.
#[must_use]
pub fn masked(object: &JsonMap) -> JsonMap {
    let shown = |key: &str, value| {
        if is_secret_in(object, key) { MASK.into() } else { masked_value(key, value) }
    };
    object.iter().map(|(key, value)| (key.clone(), shown(key, value))).collect()
}

pub(crate) fn masked_value(key: &str, value: &Value) -> Value {
    match value {
        _ if is_secret(key) => MASK.into(),
        Value::String(text) if text.starts_with(SEALED_PREFIX) && may_be_sealed(key) => MASK.into(),
        Value::String(address) if is_address(key) => redact::without_login(address).into(),
        Value::Object(object) => masked(object).into(),
        Value::Array(items) => items.iter().map(|item| masked_value(key, item)).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

/// Whether any secret was sent back masked.
pub(crate) fn holds_mask(key: &str, value: &Value) -> bool {
    match value {
        Value::String(text) => text == MASK && may_be_sealed(key),
        Value::Object(object) => object.iter().any(|(key, value)| holds_mask(key, value)),
        Value::Array(items) => items.iter().any(|item| holds_mask(key, item)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// The object with the secrets of `current` where masks were sent back.
pub(crate) fn unmasked(field: &str, given: JsonMap, current: &JsonMap) -> Result<JsonMap, Invalid> {
    given
        .into_iter()
        .map(|(key, value)| {
            let field = format!("{field}.{key}");
            let value = restored(&field, &key, value, current.get(&key))?;
            Ok((key, value))
        })
        .collect()
}

/// Replaces each mask in `value` with the secret at the same path in `current`.
///
/// # Errors
/// [`Invalid`] if there is no such secret, because the mask itself would be stored.
pub(crate) fn restored(
    field: &str,
    key: &str,
    value: Value,
    current: Option<&Value>,
) -> Result<Value, Invalid> {
    if !holds_mask(key, &value) {
        return Ok(value);
    }
    match value {
        Value::Object(object) => object
            .into_iter()
            .map(|(key, value)| {
                let current = current.and_then(|current| current.get(&key));
                let value = restored(&format!("{field}.{key}"), &key, value, current)?;
                Ok((key, value))
            })
            .collect(),
        Value::Array(items) => items
            .into_iter()
            .enumerate()
            .map(|(place, item)| {
                restored(field, key, item, current.and_then(|current| current.get(place)))
            })
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            current.cloned().ok_or_else(|| {
                Invalid::new(
                    field,
                    MASK,
                    "is the mask of a secret, but none is stored; give the secret",
                )
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(value: &Value) -> JsonMap {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn masks_only_secrets_at_any_depth() {
        let info = object(&json!({
            "redfish_address": "https://bmc", "redfish_password": "hunter2", "ipmi_hex_kg_KEY": 7,
            "snmp": {"auth_token": "t", "port": 161}, "list": [{"secret": 1}, "x"],
        }));
        let shown = masked(&info);
        let expected = json!({
            "redfish_address": "https://bmc", "redfish_password": MASK, "ipmi_hex_kg_KEY": MASK,
            "snmp": {"auth_token": MASK, "port": 161}, "list": [{"secret": MASK}, "x"],
        });
        assert_eq!(Value::Object(shown), expected);
    }

    #[test]
    fn restores_masked_secret() {
        let current = json!({"password": "hunter2", "list": [{"token": "t"}], "port": 1});
        let sent = json!({"password": MASK, "list": [{"token": MASK}], "port": 2});
        let back = restored("info", "info", sent, Some(&current)).unwrap();
        assert_eq!(back, json!({"password": "hunter2", "list": [{"token": "t"}], "port": 2}));
    }

    #[test]
    fn rejects_mask_without_stored_secret() {
        let sent = json!({"password": MASK});
        let error = restored("info", "info", sent, Some(&json!({}))).unwrap_err();
        assert_eq!(error.field, "info.password");
    }

    #[test]
    fn keeps_literal_mask_in_non_secret_key() {
        assert!(!holds_mask("description", &MASK.into()));
    }

    #[test]
    fn only_the_addresses_of_bmcs_lose_their_login() {
        let info =
            serde_json::json!({"ipmi_address": "root:pw@bmc", "admin_address": "ann@example.org"});
        let shown = Value::from(masked(info.as_object().unwrap()));
        assert_eq!(
            shown,
            serde_json::json!({"ipmi_address": "******@bmc", "admin_address": "ann@example.org"})
        );
    }
}
