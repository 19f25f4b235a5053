//! The system that a node's `driver_info` points to, however its address is spelled.
//!
//! `decide` depends on this comparison, so a change to it needs a new feature level.

use std::net::IpAddr;

use crate::model::json::text_of;
use crate::node::NodeSpec;

/// A system behind a BMC.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BmcTarget {
    /// The host, plus any non-default port, proxy path or IPMI bridging route.
    pub(crate) controller: String,
    /// The id of the Redfish system; `None` if the controller's only system is meant.
    pub(crate) system: Option<String>,
}

impl BmcTarget {
    pub(crate) fn of(spec: &NodeSpec) -> Option<Self> {
        let text = |key: &str| {
            let text = text_of(spec.driver_info.get(key)?)?.trim().to_ascii_lowercase();
            (!text.is_empty()).then_some(text)
        };
        let hardware_type = spec.hardware_type().filter(|it| it.has_bmc())?;
        if hardware_type.is_redfish() {
            return Some(Self::redfish(
                &text("redfish_address")?,
                text("redfish_system_id").as_deref(),
            ));
        }
        let port = text("ipmi_port").filter(|port| port != "623");
        let mut controller = endpoint(&text("ipmi_address")?, port.as_deref());
        let hops: &[&str] = match text("ipmi_bridging").as_deref() {
            Some("single") => &["target"],
            Some("dual") => &["transit", "target"],
            _ => &[],
        };
        for key in
            hops.iter().flat_map(|hop| ["channel", "address"].map(|it| format!("ipmi_{hop}_{it}")))
        {
            let value = text(&key).unwrap_or_default();
            let hex = value.strip_prefix("0x").and_then(|it| u8::from_str_radix(it, 16).ok());
            controller += &format!("/{}", hex.map_or(value, |number| number.to_string()));
        }
        Some(Self { controller, system: None })
    }

    fn redfish(address: &str, system_path: Option<&str>) -> Self {
        let (scheme, rest) = address.split_once("://").unwrap_or(("https", address));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let authority = authority.rsplit('@').next().unwrap_or_default();
        let default_port = if scheme == "http" { "80" } else { "443" };
        let (host, port) = authority
            .rsplit_once(':')
            .filter(|_| !authority.ends_with(']'))
            .unwrap_or((authority, default_port));
        let prefix = path.split_once("/redfish").map_or("", |(prefix, _)| prefix);
        let system_of =
            |path: &str| Some(path.trim_end_matches('/').rsplit_once("/systems/")?.1.to_owned());
        Self {
            controller: endpoint(host, (port != default_port).then_some(port)) + prefix,
            system: system_path.and_then(system_of).or_else(|| system_of(path)),
        }
    }
}

impl NodeSpec {
    /// The host name or IP address of the node's BMC, in lower case and without brackets.
    #[must_use]
    pub fn bmc_host(&self) -> Option<String> {
        let controller = BmcTarget::of(self)?.controller;
        let host = match controller.strip_prefix('[') {
            Some(rest) => rest.split(']').next(),
            None => controller.split([':', '/']).next(),
        };
        host.map(str::to_owned)
    }
}

fn endpoint(host: &str, port: Option<&str>) -> String {
    let host = match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V6(address)) => format!("[{address}]"),
        Ok(IpAddr::V4(_)) | Err(_) => host.trim_end_matches('.').to_owned(),
    };
    port.map_or_else(|| host.clone(), |port| format!("{host}:{port}"))
}
