//! The settings of a BMC itself, as a step names them and as a reading finds them.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::Invalid;

/// No known BMC takes more.
const NTP_SERVERS_MAX: usize = 8;

/// The settings of a BMC. One that is unset is left as it is, or was not reported.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct BmcSettings {
    /// The servers from which the BMC takes its time, in order. Empty if NTP is off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ntp_servers: Option<Vec<String>>,
    /// Whether the BMC serves IPMI over the network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipmi_enabled: Option<bool>,
}

impl BmcSettings {
    /// The values that are set, by name.
    pub fn values(&self) -> impl Iterator<Item = (String, Value)> + use<> {
        let ntp = self.ntp_servers.clone().map(|servers| ("ntp_servers", servers.into()));
        let ipmi = self.ipmi_enabled.map(|is_enabled| ("ipmi_enabled", is_enabled.into()));
        ntp.into_iter().chain(ipmi).map(|(name, value)| (name.to_owned(), value))
    }

    /// The arguments of a step, with the servers in lower case, as readings have them.
    pub(super) fn checked(mut self) -> Result<Self, Invalid> {
        if self == Self::default() {
            let reason = "name no setting; give `ntp_servers`, `ipmi_enabled` or both";
            return Err(Invalid::new("args", "", reason));
        }
        let Some(servers) = &mut self.ntp_servers else { return Ok(self) };
        if servers.len() > NTP_SERVERS_MAX {
            let reason = format!("are more than {NTP_SERVERS_MAX}");
            return Err(Invalid::new("args.ntp_servers", &servers.len().to_string(), reason));
        }
        for (place, server) in servers.iter_mut().enumerate() {
            *server = server.trim().to_ascii_lowercase();
            let is_label = |label: &str| {
                (1..=63).contains(&label.len())
                    && label.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
            };
            let is_name = server.split('.').all(is_label) && server.contains(char::is_alphabetic);
            let is_address =
                server.parse::<IpAddr>().is_ok_and(|address| !address.is_unspecified());
            if server.len() > 253 || !(is_name || is_address) {
                let reason = "is not one host name or IP address, such as ntp.example.org";
                return Err(Invalid::new(&format!("args.ntp_servers[{place}]"), server, reason));
            }
        }
        Ok(self)
    }
}
