//! Translates `spec.bmc` of a BareMetalHost to a node's driver and `driver_info`.

use bessemer_proto::v1::NodeSpec;
use bessemer_runtime::text;
use bessemer_wire::redact::without_login;
use serde::Deserialize;
use serde_json::{Map, Value};
use url::Url;

use super::super::manifest::Manifest;
use super::super::secrets::Values;
use super::fields::{IPMI_PATH, LOGIN, OTHER_PARAMETER, OTHER_SCHEME};
use crate::arguments::to_struct;
use crate::failure::Failure;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Bmc {
    address: String,
    #[serde(default)]
    pub(super) credentials_name: String,
    #[serde(default, deserialize_with = "super::boolean")]
    pub(super) disable_certificate_verification: Option<bool>,
}

/// Configures the node from the BMC's address: `ipmi://HOST`,
/// `redfish://HOST/redfish/v1/Systems/1`, `redfish-virtualmedia+http://…`, or a vendor's alias of
/// these. Returns the notes on the parts that it ignores.
pub(super) fn configure(
    manifest: &Manifest,
    bmc: &Bmc,
    credentials: &Values,
    node: &mut NodeSpec,
) -> Result<Vec<String>, Failure> {
    let refuse = |reason: &str| {
        Err(manifest
            .refused(&format!("spec.bmc.address `{}` {reason}", without_login(&bmc.address))))
    };
    if bmc.address.contains('@') {
        return refuse(&format!("has a login in it; {}", LOGIN.text));
    }
    let without_scheme = || ("ipmi", bmc.address.strip_prefix("ipmi:").unwrap_or(&bmc.address));
    let (scheme, rest) = bmc.address.split_once("://").unwrap_or_else(without_scheme);
    let (kind, transport) = scheme.split_once('+').unwrap_or((scheme, "https"));
    let (driver, boot_interface) = match kind {
        _ if !["http", "https"].contains(&transport) => ("", ""),
        "ipmi" | "libvirt" => ("ipmi", ""),
        "redfish" | "idrac" | "idrac-redfish" | "ilo5-redfish" => ("redfish", "ipxe"),
        "redfish-virtualmedia" | "idrac-virtualmedia" | "ilo5-virtualmedia" => {
            ("redfish", "redfish-virtual-media")
        }
        "redfish-uefihttp" => ("redfish", "http"),
        _ => ("", ""),
    };
    if driver.is_empty() {
        return refuse(&format!("has an unknown protocol; {}", OTHER_SCHEME.text));
    }
    let Ok(url) = Url::parse(&format!("{transport}://{rest}")) else {
        return refuse("is not an address");
    };
    let mut info = if driver == "ipmi" { ipmi_info(&url) } else { redfish_info(&url, bmc) };
    let used_parameters = usize::from(info.contains_key("ipmi_priv_level"));
    let has_others = url.query_pairs().count() > used_parameters || url.fragment().is_some();
    let ignored =
        [(IPMI_PATH, driver == "ipmi" && url.path() != "/"), (OTHER_PARAMETER, has_others)];
    for key in ["username", "password"] {
        let value = credentials.get(key).map(|value| text::decode(value)).transpose();
        let value = value
            .map_err(|error| manifest.refused(&format!("the BMC's {key}: {error}")))?
            .map(|value| value.trim_end().into());
        info.extend(value.map(|value| (format!("{driver}_{key}"), value)));
    }
    node.driver = driver.to_owned();
    node.boot_interface = boot_interface.to_owned();
    node.driver_info = Some(to_struct(&info));
    Ok(ignored.iter().filter(|it| it.1).map(|it| it.0.note()).collect())
}

fn ipmi_info(url: &Url) -> Map<String, Value> {
    // Only a URL has brackets around an IPv6 address.
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let mut info = Map::from_iter([("ipmi_address".to_owned(), host.into())]);
    info.extend(url.port().map(|port| ("ipmi_port".to_owned(), port.into())));
    let level = url.query_pairs().find(|(name, _)| name == "privilegelevel");
    info.extend(level.map(|it| ("ipmi_priv_level".to_owned(), it.1.to_uppercase().into())));
    info
}

fn redfish_info(url: &Url, bmc: &Bmc) -> Map<String, Value> {
    let address = url.origin().ascii_serialization();
    let mut info = Map::from_iter([("redfish_address".to_owned(), address.into())]);
    if url.path().len() > 1 {
        info.insert("redfish_system_id".to_owned(), url.path().into());
    }
    if bmc.disable_certificate_verification == Some(true) {
        info.insert("redfish_verify_ca".to_owned(), false.into());
    }
    info
}
