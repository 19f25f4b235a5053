//! The BMC's time servers and its IPMI service (DSP0268, `ManagerNetworkProtocol`).

use std::time::Duration;

use serde_json::{Value, json};

use super::resource::Resource;
use super::service::Service;
use crate::poll::until;
use crate::{BmcSettings, FenceCheck, HardwareError};

/// How long a BMC may take to show a change. Some restart the service first.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

/// No setting is reported if the BMC does not serve the resource.
pub(super) async fn read(
    service: &Service,
    system: &Resource,
) -> Result<BmcSettings, HardwareError> {
    let Some(manager) = service.manager(system).await? else { return Ok(BmcSettings::default()) };
    let protocols = service.linked(&manager, "/NetworkProtocol").await?;
    Ok(protocols.map(|protocols| settings(&protocols.body)).unwrap_or_default())
}

/// BMCs with a fixed number of servers fill the unused places.
fn settings(protocols: &Value) -> BmcSettings {
    let ntp = &protocols["NTP"];
    let ntp_servers = ntp["NTPServers"].as_array().map(|listed| {
        let names =
            listed.iter().filter_map(Value::as_str).map(|name| name.trim().to_ascii_lowercase());
        let is_used = |name: &String| !["", "0.0.0.0", "::"].contains(&name.as_str());
        names.filter(|name| is_used(name) && ntp["ProtocolEnabled"] != false).collect()
    });
    BmcSettings { ntp_servers, ipmi_enabled: protocols["IPMI"]["ProtocolEnabled"].as_bool() }
}

pub(super) async fn change(
    service: &Service,
    system: &Resource,
    wanted: &BmcSettings,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
    let mut protocols = service.required(&manager, "/NetworkProtocol").await?;
    let found = settings(&protocols.body);
    let lacked = [
        ("NTP", wanted.ntp_servers.is_some() && found.ntp_servers.is_none()),
        ("IPMI", wanted.ipmi_enabled.is_some() && found.ipmi_enabled.is_none()),
    ];
    if let Some((name, _)) = lacked.into_iter().find(|(_, is_lacked)| *is_lacked) {
        let reason =
            format!("the BMC has no standard setting for {name}; leave it out of the step");
        return Err(protocols.request.failed(reason, false));
    }
    // OpenBMC drops the servers beyond a shorter list, and others only those that are set to "".
    let places = protocols.body["NTP"]["NTPServers"].as_array().map_or(0, Vec::len);
    let is_shorter = wanted.ntp_servers.as_ref().is_some_and(|it| (1..places).contains(&it.len()));
    for length in [0].into_iter().chain(is_shorter.then_some(places)) {
        let missing = wanted.missing_from(&settings(&protocols.body));
        if missing == BmcSettings::default() {
            return Ok(());
        }
        service.patch(&protocols, &request(missing, length), entitled).await?.accepted()?;
        let shown = || async {
            let now = service.get(&protocols.path).await?;
            let (before, found) = (settings(&protocols.body), settings(&now.body));
            let is_done = wanted.missing_from(&found) == BmcSettings::default();
            let needs_padding =
                length == 0 && is_shorter && found.ntp_servers != before.ntp_servers;
            Ok((is_done || needs_padding).then_some(now))
        };
        if let Some(now) = until(service.change_timeout(CHANGE_TIMEOUT), shown).await? {
            protocols = now;
        }
    }
    let found = settings(&service.get(&protocols.path).await?.body);
    let reason = match wanted.missing_from(&found) {
        BmcSettings { ntp_servers: Some(_), .. } => {
            format!("the NTP servers are [{}]", found.ntp_servers.unwrap_or_default().join(", "))
        }
        BmcSettings { ipmi_enabled: Some(is_on), .. } => {
            format!("ipmi_enabled is still {}", !is_on)
        }
        BmcSettings { .. } => return Ok(()),
    };
    Err(protocols.request.failed(format!("the change was accepted, but {reason}"), false))
}

/// The body of a PATCH, whose list of servers has at least `length` entries.
fn request(missing: BmcSettings, length: usize) -> Value {
    let mut body = json!({});
    match missing.ntp_servers {
        Some(servers) if servers.is_empty() => body["NTP"] = json!({"ProtocolEnabled": false}),
        Some(mut servers) => {
            servers.resize(servers.len().max(length), String::new());
            body["NTP"] = json!({"ProtocolEnabled": true, "NTPServers": servers});
        }
        None => {}
    }
    if let Some(is_enabled) = missing.ipmi_enabled {
        body["IPMI"] = json!({"ProtocolEnabled": is_enabled});
    }
    body
}
