//! Firmware: BIOS settings (DSP0268, `Bios`), secure boot (`SecureBoot`), versions and updates (`UpdateService`).

use std::time::Duration;

use reqwest::{StatusCode, Url};
use serde_json::{Map, Value, json};

use super::answer::{Answer, Request};
use super::resource::Resource;
use super::service::Service;
use super::session::SERVICE_ROOT;
use crate::poll::until;
use crate::{Entitled, Firmware, FirmwareChange, HardwareError};

/// Most settings, and most parts, that are read: real machines have some hundred.
const ENTRIES_MAX: usize = 2000;

/// How long an update may take. Whoever gives the order may be less patient.
const UPDATE_LIMIT: Duration = Duration::from_secs(24 * 60 * 60);

const SIMPLE_UPDATE: &str = "/Actions/#UpdateService.SimpleUpdate";

/// What the BMC tells. What it does not have is left out.
pub(super) async fn read(service: &Service, system: &Resource) -> Result<Firmware, HardwareError> {
    let mut firmware = Firmware::default();
    if let Some(bios) = linked(service, system, "/Bios").await? {
        let settings = bios.body.get("Attributes").and_then(Value::as_object).into_iter().flatten();
        let is_value = |value: &Value| value.is_string() || value.is_number() || value.is_boolean();
        let settings = settings.filter(|(_, value)| is_value(value)).take(ENTRIES_MAX);
        firmware.bios = settings.map(|(name, value)| (name.clone(), value.clone())).collect();
    }
    firmware.secure_boot = secure_boot(service, system).await?;
    // Ironic's names for the two that every machine has; each BMC has its own in the inventory.
    let bios = system.text("/BiosVersion")?;
    firmware.components.extend(bios.map(|it| ("bios".to_owned(), it.to_owned())));
    if let Some(manager) = linked(service, system, "/Links/ManagedBy/0").await? {
        let bmc = manager.text("/FirmwareVersion")?;
        firmware.components.extend(bmc.map(|it| ("bmc".to_owned(), it.to_owned())));
    }
    let root = service.get(SERVICE_ROOT).await?;
    if let Some(updates) = linked(service, &root, "/UpdateService").await? {
        for part in parts(service, &updates).await? {
            let name = part.text("/Name")?.or(part.text("/Id")?).unwrap_or_default().to_owned();
            // Places for parts that are not there have no version.
            firmware.components.extend(part.text("/Version")?.map(|it| (name, it.to_owned())));
        }
    }
    Ok(firmware)
}

/// Whether the next boot uses Secure Boot; `None` if the BMC does not report it.
pub(super) async fn secure_boot(
    service: &Service,
    system: &Resource,
) -> Result<Option<bool>, HardwareError> {
    match linked(service, system, "/SecureBoot").await? {
        Some(resource) => resource.flag("/SecureBootEnable"),
        None => Ok(None),
    }
}

/// Has the BMC change something.
pub(super) async fn change(
    service: &Service,
    system: &Resource,
    change: FirmwareChange<'_>,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    match change {
        FirmwareChange::Bios(settings) => set_bios(service, system, settings, entitled).await,
        FirmwareChange::ResetBios => {
            let bios = required(service, system, "/Bios").await?;
            let target = bios.text("/Actions/#Bios.ResetBios/target")?;
            let target = bios.required("/Actions/#Bios.ResetBios/target", target, false)?;
            service.post(target, &json!({}), entitled).await?.accepted().map(drop)
        }
        FirmwareChange::SecureBoot(enabled) => {
            let secure_boot = required(service, system, "/SecureBoot").await?;
            if secure_boot.flag("/SecureBootEnable")? == Some(enabled) {
                return Ok(());
            }
            let body = json!({"SecureBootEnable": enabled});
            service.patch(&secure_boot, &body, entitled).await?.accepted().map(drop)
        }
        FirmwareChange::Update { component, url } => {
            update(service, component, url, entitled).await
        }
    }
}

async fn set_bios(
    service: &Service,
    system: &Resource,
    settings: &Map<String, Value>,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let bios = required(service, system, "/Bios").await?;
    let mut body = json!({"Attributes": settings});
    // BMCs that could also take them at once, or in a maintenance window, want to be told (DSP0266 9.10).
    let times = bios.texts("/@Redfish.Settings/SupportedApplyTimes")?.unwrap_or_default();
    if times.contains(&"OnReset") {
        body["@Redfish.SettingsApplyTime"] = json!({"ApplyTime": "OnReset"});
    }
    let place = linked(service, &bios, "/@Redfish.Settings/SettingsObject").await?;
    service.patch(&place.unwrap_or(bios), &body, entitled).await?.accepted().map(drop)
}

async fn update(
    service: &Service,
    component: &str,
    url: &str,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let root = service.get(SERVICE_ROOT).await?;
    let updates = required(service, &root, "/UpdateService").await?;
    let target = updates.text(&format!("{SIMPLE_UPDATE}/target"))?;
    let target = updates.required(&format!("{SIMPLE_UPDATE}/target"), target, false)?;
    let mut body = json!({"ImageURI": url});
    let protocol = Url::parse(url).map(|url| url.scheme().to_ascii_uppercase()).unwrap_or_default();
    let protocols = format!("{SIMPLE_UPDATE}/TransferProtocol@Redfish.AllowableValues");
    if updates.texts(&protocols)?.unwrap_or_default().contains(&protocol.as_str()) {
        body["TransferProtocol"] = protocol.into();
    }
    for part in parts(service, &updates).await? {
        if part.text("/Id")? == Some(component) || part.text("/Name")? == Some(component) {
            body["Targets"] = json!([part.path]);
        }
    }
    let answer = service.post(target, &body, entitled).await?.accepted()?;
    if answer.status != StatusCode::ACCEPTED {
        return Ok(());
    }
    wait_for_task(service, &answer).await
}

/// Follows a task (DSP0266 12.2) to its end. A BMC that is its own patient is silent for a while, and may have forgotten the task
/// when it is back.
async fn wait_for_task(service: &Service, answer: &Answer) -> Result<(), HardwareError> {
    let task: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let path = task["@odata.id"].as_str().or(answer.location.as_deref());
    let path = path.ok_or_else(|| answer.request.failed("accepted, but without a task", false))?;
    let look = || async {
        match service.look_at(path).await {
            Ok(answer) => ended(answer),
            Err(error) if error.is_retryable() => Ok(None),
            Err(error) => Err(error),
        }
    };
    let limit = UPDATE_LIMIT.as_secs();
    let late = || answer.request.failed(format!("accepted, but not done after {limit} s"), false);
    until(UPDATE_LIMIT, look).await?.ok_or_else(late)
}

/// Whether the task that answered so is over.
fn ended(answer: Answer) -> Result<Option<()>, HardwareError> {
    if [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&answer.status) {
        return Ok(Some(()));
    }
    let is_monitored = answer.status == StatusCode::ACCEPTED;
    let answer = match answer.accepted() {
        Err(error) if error.is_retryable() => return Ok(None),
        answer => answer?,
    };
    let task: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let failed = |how: &str| {
        Err(answer.request.failed(format!("the task ended as {how}{}", said(&task)), false))
    };
    match (task["TaskState"].as_str(), task["TaskStatus"].as_str()) {
        (Some("Completed"), Some("Critical")) => failed("Completed, but Critical"),
        (Some("Completed"), _) => Ok(Some(())),
        (Some(state @ ("Exception" | "Killed" | "Cancelled")), _) => failed(state),
        // An interrupted one, too, is expected to go on.
        (Some(_), _) => Ok(None),
        (None, _) => Ok((!is_monitored).then_some(())),
    }
}

/// A task's own words, if it has any.
fn said(task: &Value) -> String {
    let messages = task["Messages"].as_array().into_iter().flatten();
    let words: Vec<_> = messages.filter_map(|it| it["Message"].as_str()).collect();
    if words.is_empty() { String::new() } else { format!(": {}", words.join("; ")) }
}

/// What there is a version of.
async fn parts(service: &Service, updates: &Resource) -> Result<Vec<Resource>, HardwareError> {
    let mut parts = Vec::new();
    if let Some(inventory) = linked(service, updates, "/FirmwareInventory").await? {
        for path in inventory.links("/Members")?.iter().take(ENTRIES_MAX) {
            parts.extend(service.find(path).await?);
        }
    }
    Ok(parts)
}

pub(super) async fn linked(
    service: &Service,
    from: &Resource,
    pointer: &str,
) -> Result<Option<Resource>, HardwareError> {
    match from.link(pointer)? {
        Some(path) => service.find(path).await,
        None => Ok(None),
    }
}

async fn required(
    service: &Service,
    from: &Resource,
    pointer: &str,
) -> Result<Resource, HardwareError> {
    let missing = |request: &Request| {
        request.failed(format!("the BMC has no {}", pointer.trim_start_matches('/')), false)
    };
    linked(service, from, pointer).await?.ok_or_else(|| missing(&from.request))
}
