//! OEM actions of Dell's iDRAC.

use std::time::Duration;

use serde_json::json;

use super::action::Action;
use super::resource::Resource;
use super::service::Service;
use super::task;
use crate::{Entitled, HardwareError};

pub(super) const IMPORT: &str = "OemManager.ImportSystemConfiguration";

/// An import takes about half a minute.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(300);

/// Has the machine boot its virtual CD, once or from now on.
pub(super) async fn boot_virtual_cd(
    service: &Service,
    system: &Resource,
    lasting: bool,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    set_first_boot_device(
        service,
        system,
        "VCD-DVD",
        if lasting { "Disabled" } else { "Enabled" },
        entitled,
    )
    .await
}

/// Undoes [`boot_virtual_cd`].
pub(super) async fn boot_normally(
    service: &Service,
    system: &Resource,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    set_first_boot_device(service, system, "Normal", "Enabled", entitled).await
}

async fn set_first_boot_device(
    service: &Service,
    system: &Resource,
    device: &str,
    once: &str,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required(system, "/Links/ManagedBy/0").await?;
    let component = manager.id().replace(['"', '<', '>', '&'], "");
    // The import fails if there is white space between the elements.
    let attributes = [("BootOnce", once), ("FirstBootDevice", device)]
        .map(|(name, value)| {
            format!(r#"<Attribute Name="ServerBoot.1#{name}">{value}</Attribute>"#)
        })
        .concat();
    let profile = format!(
        r#"<SystemConfiguration><Component FQDD="{component}">{attributes}</Component></SystemConfiguration>"#
    );
    let body = json!({"ShareParameters": {"Target": ["ALL"]}, "ImportBuffer": profile});
    let target = Action::required(&manager, IMPORT)?.target;
    let mut answer = service.post(&target, &body, entitled).await?;
    if answer.is_bad_request() && answer.mentions(&["Target"]) {
        // Before iDRAC 9, the target is a string.
        let body = json!({"ShareParameters": {"Target": "ALL"}, "ImportBuffer": profile});
        answer = service.post(&target, &body, entitled).await?;
    }
    task::finish(service, answer, IMPORT_TIMEOUT).await
}

/// Creates the job that applies pending BIOS settings, on an iDRAC that does not take an apply time.
pub(super) async fn schedule_settings(
    service: &Service,
    system: &Resource,
    settings: &str,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required(system, "/Links/ManagedBy/0").await?;
    let jobs = format!("{}/Jobs", manager.path.trim_end_matches('/'));
    service
        .post(&jobs, &json!({"TargetSettingsURI": settings}), entitled)
        .await?
        .accepted()
        .map(drop)
}

/// Deletes all jobs, and with them the pending settings.
pub(super) async fn clear_jobs(
    service: &Service,
    system: &Resource,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required(system, "/Links/ManagedBy/0").await?;
    let jobs = service.required(&manager, "/Links/Oem/Dell/DellJobService").await?;
    let target = Action::required(&jobs, "DellJobService.DeleteJobQueue")?.target;
    service.post(&target, &json!({"JobID": "JID_CLEARALL"}), entitled).await?.accepted().map(drop)
}
