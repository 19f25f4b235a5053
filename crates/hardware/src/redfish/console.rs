//! The serial console (DSP0268, `SerialConsole` of `ComputerSystem`, or of `Manager` in older
//! schemas). Redfish only advertises the protocols that carry it.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::Machine;
use super::access::Access;
use super::resource::Resource;
use crate::{Bmc, HardwareError, SerialConsole, ssh};

const SSH_PORT: u64 = 22;

/// The console protocols that a system can list.
const PROTOCOLS: [&str; 4] = ["IPMI", "SSH", "Telnet", "WebSocket"];

/// The `driver_info` for IPMI to the same BMC: the Redfish address and login, unless `ipmi_*` keys
/// override them.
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

/// The enabled console protocols.
#[derive(Debug, Default)]
pub(super) struct Protocols {
    /// With its port, if the BMC names one.
    ipmi: Option<Option<u64>>,
    /// The port, and the command that attaches to the console.
    ssh: Option<(u64, String)>,
    /// The reason why IPMI cannot be used.
    obstacle: String,
}

const SSH_ADVICE: &str = "by SSH, for operators, once driver_info.console_ssh_hostkey has the key \
                          that `ssh-keyscan` prints for the BMC";

impl Protocols {
    /// The remark of a probe.
    pub(super) fn describe(&self, system: &Resource) -> Result<String, HardwareError> {
        match (&self.ipmi, &self.ssh) {
            (Some(_), _) => Ok("by IPMI".to_owned()),
            (None, Some(_)) => Ok(SSH_ADVICE.to_owned()),
            (None, None) => Err(system.request.failed(&self.obstacle, false)),
        }
    }
}

impl Machine {
    /// A BMC lists the protocols that it supports, even disabled ones.
    pub(super) async fn console_protocols(
        &self,
        system: &Resource,
    ) -> Result<Protocols, HardwareError> {
        let mut listed = BTreeSet::new();
        for way in PROTOCOLS {
            if system.flag(&format!("/SerialConsole/{way}/ServiceEnabled"))? == Some(true) {
                listed.insert(way.to_owned());
            }
        }
        let mut protocols = Value::Null;
        if let Some(manager) = self.service.manager(system).await? {
            let supported = manager.texts("/SerialConsole/ConnectTypesSupported")?;
            if listed.is_empty() {
                listed.extend(supported.into_iter().flatten().map(str::to_owned));
            }
            let found = self.service.linked(&manager, "/NetworkProtocol").await?;
            protocols = found.map(|it| it.body).unwrap_or_default();
        }
        // iDRAC lists no console protocols, but serves the console over each enabled one.
        let is_on = |way: &str| match protocols[way]["ProtocolEnabled"].as_bool() {
            Some(is_enabled) => is_enabled && (listed.is_empty() || listed.contains(way)),
            None => listed.contains(way),
        };
        let own = &system.body["SerialConsole"];
        let ipmi_port = own["IPMI"]["Port"].as_u64();
        let ipmi_port =
            ipmi_port.or_else(|| protocols["IPMI"]["Port"].as_u64().filter(|_| listed.is_empty()));
        let profile = self.profile(system).await?;
        let is_direct = own["SSH"]["SharedWithManagerCLI"] == false;
        let advertised = own["SSH"]["ConsoleEntryCommand"].as_str().filter(|it| !it.is_empty());
        let command = self.ssh.command.as_deref().or(advertised).or(profile.ssh_console);
        let command = command
            .or_else(|| own["SSH"]["ConsoleEntryCommand"].as_str())
            .or_else(|| is_direct.then_some(""));
        let port =
            self.ssh.port.or_else(|| own["SSH"]["Port"].as_u64()).or(profile.ssh_console_port);
        let port = port.or_else(|| protocols["SSH"]["Port"].as_u64()).unwrap_or(SSH_PORT);
        let has_ssh = is_on("SSH") || self.ssh.host_key.is_some();
        let mut obstacle = if listed.contains("IPMI") {
            "IPMI over LAN is switched off in the BMC".to_owned()
        } else {
            let listed = listed.iter().cloned().collect::<Vec<_>>().join(", ");
            let offered = if listed.is_empty() { "no serial console" } else { &listed };
            format!("consoles are opened by IPMI or SSH, and the BMC offers {offered}")
        };
        if has_ssh && command.is_none() {
            obstacle +=
                "; for SSH, set driver_info.console_ssh_command to the BMC's attach command";
        }
        Ok(Protocols {
            ipmi: is_on("IPMI").then_some(ipmi_port),
            ssh: command.filter(|_| has_ssh).map(|command| (port, command.to_owned())),
            obstacle,
        })
    }

    pub(super) async fn open_ipmi_console(
        &self,
        take_over: bool,
    ) -> Result<SerialConsole, HardwareError> {
        let system = self.system().await?;
        // With keys of its own for IPMI, the operator knows better than the BMC's list.
        let ways = match self.console_protocols(&system).await {
            Err(error) if self.has_ipmi_keys && !error.is_retryable() => Protocols::default(),
            ways => ways?,
        };
        if ways.ipmi.is_none() && !self.has_ipmi_keys {
            let other =
                ways.ssh.map(|_| format!("; the console opens {SSH_ADVICE}")).unwrap_or_default();
            return Err(system.request.failed(format!("{}{other}", ways.obstacle), false));
        }
        let mut info = self.ipmi_info.clone();
        if let Some(port) = ways.ipmi.flatten() {
            info.entry("ipmi_port").or_insert_with(|| port.into());
        }
        self.ipmi.machine(&info)?.serial_console(take_over).await
    }

    /// See [`Bmc::operator_console`].
    pub(super) async fn open_any_console(
        &self,
        take_over: bool,
    ) -> Result<SerialConsole, HardwareError> {
        let Some(host_key) = self.ssh.host_key.clone() else {
            return self.open_ipmi_console(take_over).await;
        };
        let system = self.system().await?;
        let ways = self.console_protocols(&system).await?;
        let (port, command) =
            ways.ssh.ok_or_else(|| system.request.failed(ways.obstacle, false))?;
        let missing = HardwareError::DriverInfoMissing { key: "redfish_username", hint: "" };
        let login = self.service.login.clone().ok_or(missing)?;
        let host = self.service.origin.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let target = ssh::Target {
            host: host.to_owned(),
            port,
            username: login.username,
            password: login.password,
            host_key,
            command,
            timeout: self.service.request_timeout,
        };
        Box::pin(target.open()).await
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ipmi_defaults_to_redfish_address_and_login() {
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
