//! Removes all power from a machine, also the standby power that a power-off leaves.

use serde_json::{Value, json};

use super::action::Action;
use super::manager;
use super::resource::Resource;
use super::service::Service;
use crate::{FenceCheck, HardwareError};

/// The vendors' actions of a system or its chassis, with their reset types. Sources: NVIDIA/libredfish,
/// `power`; dell/iDRAC-Redfish-Scripting, `ServerVirtualAcPowerCycleREDFISH.py`.
const VENDOR_ACTIONS: [(&str, &str); 5] = [
    ("NvidiaChassis.AuxPowerReset", "AuxPowerCycle"),
    ("HpeComputerSystemExt.SystemReset", "AuxCycle"),
    ("LenovoComputerSystem.SystemReset", "ACPowerCycle"),
    ("OemSystemExtensions.Reset", "ACCycle"),
    (DELL_ACTION, "PowerCycle"),
];
const DELL_ACTION: &str = "DellOemChassis.ExtendedReset";

const STANDARD_TYPE: &str = "FullPowerCycle";

/// The target and the body of the request, if the BMC offers one.
pub(super) async fn request(
    service: &Service,
    system: &Resource,
) -> Result<Option<(String, Value)>, HardwareError> {
    let mut paths = system.links("/Links/Chassis")?;
    if let Some(manager) = service.manager(system).await? {
        paths.extend(manager.link("/Links/ManagerInChassis")?.map(str::to_owned));
    }
    let mut resources = service.each(&paths).await?;
    resources.insert(0, system.clone());
    for resource in &resources {
        for (name, kind) in VENDOR_ACTIONS {
            let offered = Action::of(resource, name).filter(|it| it.allows("ResetType", kind));
            let Some(action) = offered else { continue };
            let mut body = json!({"ResetType": kind});
            if name == DELL_ACTION {
                body["FinalPowerState"] = "Off".into();
            }
            return Ok(Some((action.target, body)));
        }
    }
    for resource in &resources {
        // Other machines may share the chassis.
        let is_own = resource.links("/Links/ComputerSystems")?.len() <= 1;
        let actions = ["#ComputerSystem.Reset", "#Chassis.Reset"];
        let action = actions.iter().find_map(|name| Action::of(resource, name)).filter(|_| is_own);
        let Some(action) = action else { continue };
        let action = action.with_info(service).await?;
        if action.allowed("ResetType").contains(&STANDARD_TYPE) {
            return Ok(Some((action.target, json!({"ResetType": STANDARD_TYPE}))));
        }
    }
    Ok(None)
}

/// See [`crate::Upkeep::CyclePower`].
pub(super) async fn run(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let missing = || system.request.failed("the BMC offers no AC power cycle", false);
    let (target, body) = request(service, system).await?.ok_or_else(missing)?;
    let manager = service.required_manager(system).await?;
    let request = service.post(&target, &body, entitled).await?.accepted()?.request;
    manager::await_return(service, system, &manager, &request).await
}
