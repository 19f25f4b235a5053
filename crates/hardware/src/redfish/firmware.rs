//! BIOS settings (DSP0268, `Bios`), Secure Boot (`SecureBoot`) and the list of firmware versions.

use serde_json::{Map, Value, json};

use super::action::Action;
use super::answer::PENDING_JOB_MESSAGES;
use super::collection::MEMBERS_MAX;
use super::resource::Resource;
use super::service::Service;
use super::{dell, inventory, update};
use crate::profile::Profile;
use crate::{FenceCheck, Firmware, HardwareError};

/// Reads the firmware, and omits whatever the BMC lacks or withholds.
pub(super) async fn read(service: &Service, system: &Resource) -> Result<Firmware, HardwareError> {
    let mut firmware = Firmware::default();
    if let Some(bios) = bios(service, system).await? {
        let settings = bios.body.get("Attributes").and_then(Value::as_object).into_iter().flatten();
        let is_value = |value: &Value| value.is_string() || value.is_number() || value.is_boolean();
        let settings = settings.filter(|(_, value)| is_value(value)).take(MEMBERS_MAX);
        firmware.bios = settings.map(|(name, value)| (name.clone(), value.clone())).collect();
    }
    firmware.secure_boot = secure_boot(service, system).await?;
    // Ironic's names for the two that every machine has; each BMC has its own in the inventory.
    let bios = system.text("/BiosVersion")?;
    firmware.components.extend(bios.map(|it| ("bios".to_owned(), it.to_owned())));
    if let Some(manager) = service.manager(system).await? {
        let bmc = manager.text("/FirmwareVersion")?;
        firmware.components.extend(bmc.map(|it| ("bmc".to_owned(), it.to_owned())));
    }
    if let Some(updates) = service.linked(&service.root().await?, "/UpdateService").await? {
        let components = update::components(service, &updates).await?.into_iter();
        // Empty slots have no version.
        firmware
            .components
            .extend(components.filter(|it| !it.version.is_empty()).map(|it| (it.name, it.version)));
    }
    // Some BMCs refuse to list adapters while the machine is off.
    for adapter in inventory::adapters(service, system).await.unwrap_or_default() {
        let version = adapter.label("/Controllers/0/FirmwarePackageVersion");
        if !version.is_empty() {
            // Ironic's name. Some BMCs list one card as several adapters.
            let serial = adapter.label("/SerialNumber");
            let name = format!("nic:{}", if serial.is_empty() { adapter.id() } else { serial });
            if firmware.components.iter().all(|known| known.0 != name) {
                firmware.components.push((name, version));
            }
        }
    }
    Ok(firmware)
}

pub(super) async fn bios(
    service: &Service,
    system: &Resource,
) -> Result<Option<Resource>, HardwareError> {
    let Some(path) = system.link("/Bios")? else { return Ok(None) };
    service.recent(path).await
}

/// Whether the next boot uses Secure Boot; `None` if the BMC does not report it.
pub(super) async fn secure_boot(
    service: &Service,
    system: &Resource,
) -> Result<Option<bool>, HardwareError> {
    let Some(path) = system.link("/SecureBoot")? else { return Ok(None) };
    match service.recent(path).await? {
        Some(resource) => resource.flag("/SecureBootEnable"),
        None => Ok(None),
    }
}

pub(super) async fn set_secure_boot(
    service: &Service,
    system: &Resource,
    enabled: bool,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let secure_boot = service.required(system, "/SecureBoot").await?;
    if secure_boot.flag("/SecureBootEnable")? == Some(enabled) {
        return Ok(());
    }
    let body = json!({"SecureBootEnable": enabled});
    let answer = service.patch(&secure_boot, &body, entitled).await?;
    // The pending job may be that of an earlier request. Callers read the result after a start.
    if answer.mentions(&PENDING_JOB_MESSAGES)
        || service.has_patched(&secure_boot, &body, &answer).await
    {
        return Ok(());
    }
    Err(answer.refusal())
}

pub(super) async fn reset_bios(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let action = Action::required(&service.required(system, "/Bios").await?, "Bios.ResetBios")?
        .with_info(service)
        .await?;
    // AMI requires a parameter that has one value.
    let body = match action.allowed("ResetType").first() {
        Some(reset) if action.requires("ResetType") => json!({"ResetType": reset}),
        Some(_) | None => json!({}),
    };
    service.post(&action.target, &body, entitled).await?.accepted().map(drop)
}

pub(super) async fn set_bios(
    service: &Service,
    system: &Resource,
    profile: &Profile,
    settings: &Map<String, Value>,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let bios = service.required(system, "/Bios").await?;
    let mut body = json!({"Attributes": settings});
    // BMCs that could also apply them at once, or in a maintenance window, must be told when
    // (DSP0266 9.10).
    let has_apply_time = bios
        .texts("/@Redfish.Settings/SupportedApplyTimes")?
        .unwrap_or_default()
        .contains(&"OnReset");
    if has_apply_time {
        body["@Redfish.SettingsApplyTime"] = json!({"ApplyTime": "OnReset"});
    }
    let place = service.linked(&bios, "/@Redfish.Settings/SettingsObject").await?.unwrap_or(bios);
    let answer = service.patch(&place, &body, entitled).await?;
    // The pending job is that of an earlier attempt.
    if answer.mentions(&PENDING_JOB_MESSAGES)
        && settings.iter().all(|(name, value)| place.body["Attributes"].get(name) == Some(value))
    {
        return Ok(());
    }
    answer.accepted()?;
    if profile.has_dell_jobs && !has_apply_time {
        dell::schedule_settings(service, system, &place.path, entitled).await?;
    }
    Ok(())
}
