//! BIOS settings (DSP0268, `Bios`), Secure Boot (`SecureBoot`) and the list of firmware versions.

use serde_json::{Map, Value, json};

use super::action::Action;
use super::answer::PENDING_JOB_MESSAGES;
use super::collection::MEMBERS_MAX;
use super::resource::Resource;
use super::service::Service;
use super::{components, dell, inventory, protocols};
use crate::profile::Profile;
use crate::{Component, FenceCheck, Firmware, HardwareError, PendingSettings};

const SETTINGS_OBJECT: &str = "/@Redfish.Settings/SettingsObject";

/// Reads the firmware, and omits whatever the BMC lacks or withholds.
pub(super) async fn read(service: &Service, system: &Resource) -> Result<Firmware, HardwareError> {
    let mut firmware = Firmware::default();
    if let Some(bios) = bios(service, system).await? {
        firmware.bios = attributes(&bios);
    }
    firmware.secure_boot = secure_boot(service, system).await?;
    firmware.components = components(service, system).await?;
    // Some BMCs refuse to list adapters while the machine is off.
    let adapters = inventory::adapters(service, system).await.unwrap_or_default();
    firmware.components.extend(components::of_adapters(&adapters));
    // As for the adapters, the reading is of use without these.
    firmware.bmc_settings = protocols::read(service, system).await.unwrap_or_default();
    // Empty slots have no version.
    firmware.components.retain(|it| !it.version.is_empty());
    Ok(firmware)
}

/// The BIOS and the BMC under Ironic's names, and the BMC's own inventory.
pub(super) async fn components(
    service: &Service,
    system: &Resource,
) -> Result<Vec<Component>, HardwareError> {
    let manager = service.manager(system).await?;
    let bmc = manager.as_ref().map(|it| it.text("/FirmwareVersion")).transpose()?.flatten();
    let generic = [("bios", system.text("/BiosVersion")?), ("bmc", bmc)];
    let mut all = generic.map(|(name, it)| Component::new(name, it.unwrap_or_default())).to_vec();
    if let Some(updates) = service.linked(&service.root().await?, "/UpdateService").await? {
        all.extend(components::read(service, &updates, manager.as_ref()).await?);
    }
    Ok(all)
}

pub(super) async fn pending(
    service: &Service,
    system: &Resource,
) -> Result<PendingSettings, HardwareError> {
    let mut pending = PendingSettings::default();
    if let Some(bios) = bios(service, system).await?
        && let Some(place) = service.linked(&bios, SETTINGS_OBJECT).await?
    {
        pending.bios = attributes(&place);
    }
    if let Some(path) = system.link("/SecureBoot")?
        && let Some(resource) = service.recent(path).await?
    {
        let is_enabled = resource.flag("/SecureBootEnable")? == Some(true);
        let other = if is_enabled { "Disabled" } else { "Enabled" };
        pending.has_secure_boot = resource.label("/SecureBootCurrentBoot") == other;
    }
    Ok(pending)
}

fn attributes(resource: &Resource) -> Map<String, Value> {
    let settings = resource.body["Attributes"].as_object().into_iter().flatten();
    let is_value = |value: &Value| value.is_string() || value.is_number() || value.is_boolean();
    let settings = settings.filter(|(_, value)| is_value(value)).take(MEMBERS_MAX);
    settings.map(|(name, value)| (name.clone(), value.clone())).collect()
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
    let current = attributes(&bios);
    let place = service.linked(&bios, SETTINGS_OBJECT).await?.unwrap_or(bios);
    let mut answer = service.patch(&place, &body, entitled).await?;
    if answer.mentions(&PENDING_JOB_MESSAGES) {
        let mut pending = attributes(&place);
        // The pending job is that of an earlier attempt.
        if settings.iter().all(|(name, value)| pending.get(name) == Some(value)) {
            return Ok(());
        }
        // The job cannot be edited. Its other values go into the new one, as in Dell's own modules.
        if dell::delete_settings_jobs(service, system, entitled).await? {
            pending.extend(settings.clone());
            pending.retain(|name, value| current.get(name) != Some(value));
            if pending.is_empty() {
                return Ok(());
            }
            body["Attributes"] = pending.into();
            answer = service.patch(&service.get(&place.path).await?, &body, entitled).await?;
        }
    }
    answer.accepted()?;
    if profile.has_dell_jobs && !has_apply_time {
        dell::schedule_settings(service, system, &place.path, entitled).await?;
    }
    Ok(())
}
