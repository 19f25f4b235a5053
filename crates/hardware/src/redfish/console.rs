//! The serial console (DSP0268, `SerialConsole` of `ComputerSystem` and, before there was that, of `Manager`). Redfish says how it is
//! reached, and carries none itself.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::access::Access;
use super::resource::Resource;
use super::service::Service;
use crate::HardwareError;

/// Ways that a system can have to its console.
const WAYS: [&str; 4] = ["IPMI", "SSH", "Telnet", "WebSocket"];

/// What hardware type `ipmi` is told of a BMC: the same address and login, unless `driver_info` has others for it.
pub(super) fn ipmi_info(access: &Access, driver_info: &Map<String, Value>) -> Map<String, Value> {
    let host = access.origin.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let login = access.login.iter().flat_map(|login| {
        [("ipmi_username", login.username.as_str()), ("ipmi_password", login.password.as_str())]
    });
    let same = login.chain([("ipmi_address", host)]);
    let same = same.map(|(key, value)| (key.to_owned(), Value::from(value)));
    let own = driver_info.iter().filter(|(key, _)| key.starts_with("ipmi_"));
    same.chain(own.map(|(key, value)| (key.clone(), value.clone()))).collect()
}

/// The port at which the BMC serves the console by IPMI, if it names one.
///
/// # Errors
/// [`HardwareError::Bmc`] when it does not serve it so, with the ways that there are.
pub(super) async fn ipmi_port(
    service: &Service,
    system: &Resource,
) -> Result<Option<u64>, HardwareError> {
    let mut ways = BTreeSet::new();
    for way in WAYS {
        if system.flag(&format!("/SerialConsole/{way}/ServiceEnabled"))? == Some(true) {
            ways.insert(way.to_owned());
        }
    }
    if ways.is_empty() {
        for path in service.manager_paths(system).await? {
            let manager = service.get(&path).await?;
            let told = manager.texts("/SerialConsole/ConnectTypesSupported")?;
            ways.extend(told.into_iter().flatten().map(str::to_owned));
            // iDRAC lists no way to its console, but has Serial-over-LAN whenever IPMI is enabled.
            if ways.is_empty()
                && let Some(protocols) = service.linked(&manager, "/NetworkProtocol").await?
                && protocols.body["IPMI"]["ProtocolEnabled"] == true
            {
                return Ok(protocols.body["IPMI"]["Port"].as_u64());
            }
        }
    }
    if ways.contains("IPMI") {
        return Ok(system.body.pointer("/SerialConsole/IPMI/Port").and_then(Value::as_u64));
    }
    let ways = ways.into_iter().collect::<Vec<_>>().join(", ");
    let offered = if ways.is_empty() { "no serial console" } else { ways.as_str() };
    let answer = format!("consoles are opened by IPMI alone, and the BMC offers {offered}");
    Err(system.request.failed(answer, false))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn by_ipmi_it_is_the_same_bmc_unless_told_otherwise() {
        let mut info = json!({
            "redfish_address": "https://[fd00::1]:8443", "redfish_username": "root",
            "redfish_password": "hunter2",
        });
        let told = |info: &Value| {
            let info = info.as_object().unwrap();
            Value::Object(ipmi_info(&Access::read(info).unwrap(), info))
        };
        let mut expected = json!({
            "ipmi_address": "fd00::1", "ipmi_username": "root", "ipmi_password": "hunter2",
        });
        assert_eq!(told(&info), expected);
        for info in [&mut info, &mut expected] {
            info["ipmi_username"] = "console".into();
            info["ipmi_cipher_suite"] = 3.into();
        }
        assert_eq!(told(&info), expected);
    }
}
