//! Removes secrets that are not under a secret's key: logins and tokens in URLs, config drives, and BIOS passwords.
//!
//! [`crate::mask`] hides values from all callers, and restores them in requests. Redacted values
//! cannot be restored, so redaction applies only to output that is never written back: responses to
//! readers, logs, pages and support bundles.

use bessemer_domain::deployment::INJECTED_FILES;
use bessemer_domain::model::JsonMap;

pub use bessemer_domain::model::secret::is_bios_password;
pub use bessemer_text::redact::{markup, text, without_login};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::mask::{MASK, is_address};
use bessemer_domain::{ErrorKind, RequestError};

/// [`MASK`] in base64, the encoding of user data.
const MASK_BASE64: &str = "KioqKioq";

/// A value that is one HTTP URL may have an unescaped space or slash in its password.
fn without_any_login(value: &str) -> String {
    let url = value
        .split_once("://")
        .filter(|(scheme, rest)| ["http", "https"].contains(scheme) && !rest.contains("://"));
    let Some((scheme, rest)) = url else { return value.to_owned() };
    let has_colon = rest.split('/').next().is_some_and(|authority| authority.contains(':'));
    match rest.split('?').next().and_then(|place| place.rfind('@')).filter(|_| has_colon) {
        Some(at) => format!("{scheme}://{MASK}{}", &rest[at..]),
        None => value.to_owned(),
    }
}

/// A BMC's address without its login and query. [`text`] misses one that has no scheme.
#[must_use]
pub fn address(address: &str) -> String {
    let address = without_login(&without_any_login(address));
    match address.split_once('?') {
        Some((place, _)) => format!("{place}?{MASK}"),
        None => address,
    }
}

/// Redacts a JSON object in place, however deep.
pub fn object(object: &mut JsonMap) {
    for (key, member) in object {
        match (key.as_str(), member) {
            (_, Value::Null) => {}
            ("user_data" | "file_content", Value::String(data)) if !data.is_empty() => {
                MASK_BASE64.clone_into(data)
            }
            // Injected files have a `content`, which is also Protobuf's name of `file_content`.
            ("files" | INJECTED_FILES, Value::Array(files)) => {
                for file in files {
                    file.get_mut("content").into_iter().for_each(|it| *it = MASK_BASE64.into());
                    value(file);
                }
            }
            // The template itself, and not its URL.
            ("ks_template", Value::String(text)) if text.contains(char::is_whitespace) => {
                MASK.clone_into(text)
            }
            ("configdrive", drive) => *drive = MASK.into(),
            ("meta_data" | "vendor_data", Value::Object(data)) => {
                data.values_mut().for_each(|it| *it = MASK.into())
            }
            (key, Value::String(given)) if is_address(key) => *given = address(given),
            (_, member) => value(member),
        }
    }
}

/// Redacts a JSON value in place.
pub fn value(json: &mut Value) {
    match json {
        Value::String(string) if string.contains("://") => {
            *string = text(&without_any_login(string))
        }
        Value::Array(items) => items.iter_mut().for_each(value),
        Value::Object(members) => object(members),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// A redacted copy of a stored object, such as a node.
///
/// # Errors
/// [`ErrorKind::Stored`] if the copy is not valid.
pub fn copy<T: Serialize + DeserializeOwned>(stored: &T) -> Result<T, RequestError> {
    let failed =
        |_| ErrorKind::Stored { what: "an object cannot be shown without its secrets".to_owned() };
    let mut json = serde_json::to_value(stored).map_err(failed)?;
    value(&mut json);
    Ok(serde_json::from_value(json).map_err(failed)?)
}

/// Masks the passwords among BIOS settings.
pub fn bios(settings: &mut JsonMap) {
    for (name, value) in settings {
        if is_bios_password(name, value) {
            *value = MASK.into();
        }
    }
}

/// The value of a node's key, such as `extra.rack`. The name of any key on its path can make it a
/// secret.
#[must_use]
pub fn value_of_key(key: &str, text: &str) -> String {
    let mut shown = serde_json::Value::from(text);
    for name in key.split('.').filter(|_| !text.is_empty()) {
        let mut named = serde_json::json!({ name: shown });
        value(&mut named);
        shown = named[name].take();
    }
    shown.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn urls_lose_their_login_and_query() {
        for (given, expected) in [
            ("nats://a:p@ss@one:4222,nats://b:pw@two", "nats://******@one:4222,nats://******@two"),
            (
                "source `https://s3/i?X-Amz-Signature=ab%3D`: 403",
                "source `https://s3/i?******`: 403",
            ),
            ("nats://a:pa,ss@one", "nats://******@one"),
            ("https://root:pa/ss@bmc/redfish", "https://******@bmc/redfish"),
            ("http://a/i?parts=1,TOKEN, then", "http://a/i?******, then"),
            ("oci://[::1]:5000/os@sha256:ab", "oci://[::1]:5000/os@sha256:ab"),
            ("oci://registry/os@sha256:ab", "oci://registry/os@sha256:ab"),
            ("why? ask ann@example.org", "why? ask ann@example.org"),
        ] {
            assert_eq!(text(given), expected);
            assert_eq!(text(expected), expected);
        }
        assert_eq!(without_login("root:pw@10.0.0.1"), "******@10.0.0.1");
    }

    #[test]
    fn bmc_addresses_are_redacted_with_or_without_a_scheme() {
        for (given, expected) in [
            ("bmc/redfish?sig=secret", "bmc/redfish?******"),
            ("https://bmc?sig=a secret", "https://bmc?******"),
            ("root:a?secret@bmc", "******@bmc"),
            ("https://root:12/secret@bmc", "https://******@bmc"),
            ("[fd00::1]:8443", "[fd00::1]:8443"),
        ] {
            let mut spec = json!({"driver_info": {"redfish_address": given}});
            value(&mut spec);
            assert_eq!(spec["driver_info"]["redfish_address"], expected);
        }
    }

    #[test]
    fn config_drives_are_removed() {
        let mut spec = json!({
            "config_drive": {"user_data": "c2VjcmV0", "meta_data": {"admin_pass": "secret"}},
            "instance_info": {"configdrive": {"user_data": "secret"}, "image_source": "http://a/i?sig=secret"},
            "urls": ["http://u:12/secret@h/x", "http://u:a secret@h/x"],
        });
        value(&mut spec);
        assert!(
            !spec.to_string().contains("secret") && !spec.to_string().contains("c2VjcmV0"),
            "{spec}"
        );
    }

    #[test]
    fn bios_password_hashes_are_masked_and_switches_are_kept() {
        let mut settings = json!({"SHA256SystemPasswordSalt": "9f", "PasswordStatus": "Unlocked", "SetupPassword": null});
        bios(settings.as_object_mut().unwrap());
        assert_eq!(
            settings,
            json!({"SHA256SystemPasswordSalt": MASK, "PasswordStatus": "Unlocked", "SetupPassword": null})
        );
    }
}
