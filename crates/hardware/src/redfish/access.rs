//! Parses a BMC's address and credentials from `driver_info`.

use reqwest::Url;
use serde_json::{Map, Value};

use super::trust::Trust;
use crate::HardwareError;
use crate::driver_info::{required, text, wrong};

const ROOT: &str = "/redfish/v1";

/// A BMC's connection settings.
pub(super) struct Access {
    /// Scheme, host and port.
    pub(super) origin: Url,
    /// The path of the service root.
    pub(super) root_path: String,
    pub(super) system_path: Option<String>,
    pub(super) login: Option<Login>,
    pub(super) trust: Trust,
}

/// The credentials for a BMC.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Login {
    pub(super) username: String,
    pub(super) password: String,
    pub(super) way: AuthType,
}

/// `redfish_auth_type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum AuthType {
    /// HTTP basic authentication.
    Basic,
    /// A session (DSP0266 13.3), without a fallback.
    Session,
    /// A session, or basic authentication if sessions are unavailable.
    Auto,
}

impl Access {
    pub(super) fn read(info: &Map<String, Value>) -> Result<Self, HardwareError> {
        let address = required(info, "redfish_address")?;
        let system_path = text(info, "redfish_system_id")?.map(str::to_owned);
        if let Some(path) = system_path.as_deref().filter(|path| !path.starts_with('/')) {
            let reason = "is not a path such as /redfish/v1/Systems/1";
            return Err(wrong("redfish_system_id", &path.into(), reason));
        }
        let way = match text(info, "redfish_auth_type")? {
            None | Some("auto") => AuthType::Auto,
            Some("basic") => AuthType::Basic,
            Some("session") => AuthType::Session,
            Some(other) => {
                let reason = "is not one of basic, session and auto";
                return Err(wrong("redfish_auth_type", &other.into(), reason));
            }
        };
        let password = text(info, "redfish_password")?.unwrap_or_default().to_owned();
        let username = text(info, "redfish_username")?;
        let login = username.map(|username| Login { username: username.to_owned(), password, way });
        let mut origin = url(address)?;
        let (root_path, system_in_address) = split_path(origin.path());
        origin.set_path("/");
        // Metal3 passes on whatever path its address has, which may name no system.
        let names_none = |path: &str| {
            ["/redfish/v1", "/redfish/v1/Systems"]
                .iter()
                .any(|end| path.trim_end_matches('/').ends_with(end))
        };
        let system_path = system_path.filter(|path| !names_none(path)).or(system_in_address);
        Ok(Self { origin, root_path, system_path, login, trust: Trust::read(info)? })
    }
}

/// The service root and the system that the path of an address names.
fn split_path(path: &str) -> (String, Option<String>) {
    let Some((prefix, rest)) = path.split_once(ROOT) else { return (format!("{ROOT}/"), None) };
    let is_system = rest.trim_matches('/').to_ascii_lowercase().starts_with("systems/");
    (format!("{prefix}{ROOT}/"), is_system.then(|| path.to_owned()))
}

/// The address as a URL. The default scheme is `https`.
fn url(address: &str) -> Result<Url, HardwareError> {
    let refuse = |reason| Err(wrong("redfish_address", &address.into(), reason));
    let full =
        if address.contains("://") { address.to_owned() } else { format!("https://{address}") };
    match Url::parse(&full) {
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            refuse("holds a login; it belongs in redfish_username and redfish_password")
        }
        Ok(url)
            if matches!(url.scheme(), "http" | "https")
                && (["/", "/redfish", "/redfish/"].contains(&url.path())
                    || url.path().contains(ROOT)) =>
        {
            Ok(url)
        }
        _ => refuse("is not an address such as https://10.0.0.1"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(info: &Value) -> Result<Access, String> {
        Access::read(info.as_object().unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn accepts_address_without_scheme_or_system() {
        let access = read(&json!({"redfish_address": "[fd00::1]:8443"})).unwrap();
        assert_eq!(access.origin.as_str(), "https://[fd00::1]:8443/");
        assert!(access.login.is_none() && access.system_path.is_none());
    }

    #[test]
    fn errors_name_key_and_mask_secrets() {
        for (info, expected) in [
            (json!({}), "driver_info.redfish_address is missing"),
            (
                json!({"redfish_address": "bmc/other?sig=hunter2"}),
                "driver_info.redfish_address `bmc/other?******` is not an address such as https://10.0.0.1",
            ),
            (
                json!({"redfish_address": "https://root:hunter2@bmc"}),
                "driver_info.redfish_address `******` holds a login; it belongs in redfish_username and redfish_password",
            ),
            (
                json!({"redfish_address": "bmc", "redfish_password": 12345}),
                "driver_info.redfish_password `******` is not text; in JSON, text is in quotes",
            ),
            (
                json!({"redfish_address": "bmc", "redfish_system_id": "1"}),
                "driver_info.redfish_system_id `1` is not a path such as /redfish/v1/Systems/1",
            ),
            (
                json!({"redfish_address": "bmc", "redfish_auth_type": "kerberos"}),
                "driver_info.redfish_auth_type `kerberos` is not one of basic, session and auto",
            ),
            (
                json!({"redfish_address": "bmc", "redfish_verify_ca": "maybe"}),
                "driver_info.redfish_verify_ca `maybe` is not one of true, false, sha256:FINGERPRINT and the absolute path of a PEM file",
            ),
        ] {
            assert_eq!(read(&info).err().as_deref(), Some(expected), "{info}");
        }
    }

    #[test]
    fn an_address_may_name_the_service_root_or_the_system() {
        let by_metal3 = json!({"redfish_address": "bmc", "redfish_system_id": "/redfish/v1/"});
        assert_eq!(read(&by_metal3).unwrap().system_path, None);
        for (address, root, system) in [
            ("https://bmc/redfish/v1", "/redfish/v1/", None),
            ("bmc/redfish/v1/Systems/", "/redfish/v1/", None),
            ("https://bmc/redfish/v1/Systems/1", "/redfish/v1/", Some("/redfish/v1/Systems/1")),
            ("https://bmc/rack1/redfish/v1/", "/rack1/redfish/v1/", None),
        ] {
            let access = read(&json!({"redfish_address": address})).unwrap();
            assert_eq!(access.origin.as_str(), "https://bmc/");
            assert_eq!(
                (access.root_path.as_str(), access.system_path.as_deref()),
                (root, system),
                "{address}"
            );
        }
    }
}
