//! Finding the machine among what a BMC serves, and reading its identity.

use serde_json::Value;

use super::resource::Resource;
use super::session::SERVICE_ROOT;
use super::{Machine, boot, firmware};
use crate::{HardwareError, SystemInfo};

/// Where the systems are when the service root does not say.
const SYSTEMS_USUAL: &str = "/redfish/v1/Systems";

impl Machine {
    pub(super) async fn read_system_info(&self) -> Result<SystemInfo, HardwareError> {
        let system = self.system().await?;
        let text = |key: &str| system.body.get(key).and_then(Value::as_str).map(str::to_owned);
        // Dell reports the board's number as `SerialNumber`, and the service tag, which its firmware reports, as `SKU`.
        let is_dell = text("Manufacturer").is_some_and(|name| name.starts_with("Dell"));
        let serials = text("SerialNumber").into_iter().chain(text("SKU").filter(|_| is_dell));
        // Some BMCs link to the resource and refuse to serve it, for lack of a licence.
        let secure_boot = match firmware::secure_boot(&self.service, &system).await {
            Err(error) if !error.is_retryable() => None,
            read => read?,
        };
        Ok(SystemInfo {
            uuid: text("UUID").unwrap_or_default(),
            serials: serials.collect(),
            boot_mode: boot::mode(&self.service, &system).await?,
            secure_boot,
        })
    }

    /// The machine's `ComputerSystem`: the one that `redfish_system_id` names, or the only one that there is.
    pub(super) async fn system(&self) -> Result<Resource, HardwareError> {
        if let Some(path) = &self.system_path
            && let Some(system) = self.service.find(path).await?
        {
            return Ok(system);
        }
        let root = self.service.get(SERVICE_ROOT).await?;
        let path = root.link("/Systems")?.unwrap_or(SYSTEMS_USUAL);
        let systems = self.service.get(path).await?;
        let paths = systems.links("/Members")?;
        match (&self.system_path, paths.as_slice()) {
            // A BMC that has just started has not found its machine yet.
            (_, []) => Err(systems.request.failed("there is no system", true)),
            (None, [only]) => self.service.get(only).await,
            (None, several) => Err(systems.request.failed(
                format!(
                    "there are several systems, and driver_info.redfish_system_id names none: {}",
                    several.join(", ")
                ),
                false,
            )),
            (Some(named), others) => Err(systems.request.failed(
                format!(
                    "there is no system {named} as in driver_info.redfish_system_id, only: {}",
                    others.join(", ")
                ),
                false,
            )),
        }
    }
}
