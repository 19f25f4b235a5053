//! OEM actions of Dell's iDRAC.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde_json::json;

use super::action::Action;
use super::answer::{Answer, PENDING_JOB_MESSAGES};
use super::power;
use super::resource::{Resource, label};
use super::service::Service;
use super::task::{self, State};
use crate::poll::{paced, until};
use crate::{FenceCheck, HardwareError};

pub(super) const IMPORT: &str = "OemManager.ImportSystemConfiguration";

const JOB_POLL_INTERVALS: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(15);
const READY_TIMEOUT: Duration = Duration::from_secs(300);
const CLEAR_TIMEOUT: Duration = Duration::from_secs(120);

/// An import takes about half a minute.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(300);

/// Has the machine boot its virtual CD, once or from now on.
pub(super) async fn boot_virtual_cd(
    service: &Service,
    system: &Resource,
    lasting: bool,
    entitled: FenceCheck<'_>,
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
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    set_first_boot_device(service, system, "Normal", "Enabled", entitled).await
}

async fn set_first_boot_device(
    service: &Service,
    system: &Resource,
    device: &str,
    once: &str,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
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
    let answer = import(service, &manager, &profile, entitled).await?;
    if !answer.mentions(&PENDING_JOB_MESSAGES) {
        return task::finish(service, answer, IMPORT_TIMEOUT).await;
    }
    // No import is possible while a job waits. From iDRAC 9 on, the attributes need none.
    let own = manager
        .links("/Links/Oem/Dell/DellAttributes")?
        .into_iter()
        .find(|it| it.ends_with(&component));
    let path = own.unwrap_or_else(|| format!("{}/Attributes", manager.path.trim_end_matches('/')));
    let attributes = Resource {
        path,
        request: manager.request.clone(),
        etag: None,
        allow: None,
        body: json!({}),
    };
    let body = json!({"Attributes": {"ServerBoot.1.BootOnce": once, "ServerBoot.1.FirstBootDevice": device}});
    match service.patch(&attributes, &body, entitled).await?.accepted() {
        Ok(_) => Ok(()),
        Err(error) if error.is_retryable() => Err(error),
        Err(_) if power::state(system)? == power::OFF => {
            import_after_jobs(service, system, &manager, &profile, entitled).await
        }
        Err(_) => Err(answer.refusal()),
    }
}

async fn import(
    service: &Service,
    manager: &Resource,
    profile: &str,
    entitled: FenceCheck<'_>,
) -> Result<Answer, HardwareError> {
    let target = Action::required(manager, IMPORT)?.target;
    let body = json!({"ShareParameters": {"Target": ["ALL"]}, "ImportBuffer": profile});
    let answer = service.post(&target, &body, entitled).await?;
    if !answer.is_bad_request() || !answer.mentions(&["Target"]) {
        return Ok(answer);
    }
    // Before iDRAC 9, the target is a string.
    let body = json!({"ShareParameters": {"Target": "ALL"}, "ImportBuffer": profile});
    service.post(&target, &body, entitled).await
}

/// Starts the machine to run its jobs, and powers it off once an import shows that they have ended.
async fn import_after_jobs(
    service: &Service,
    system: &Resource,
    manager: &Resource,
    profile: &str,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    // Keeps the old system from starting, if the BMC accepts it.
    let setup = json!({"Boot": {"BootSourceOverrideTarget": "BiosSetup", "BootSourceOverrideEnabled": "Once"}});
    service.patch(system, &setup, entitled).await?;
    power::switch(service, service.get(&system.path).await?, power::SWITCH_ON, entitled).await?;
    let attempt = || async {
        let imported = match import(service, manager, profile, entitled).await {
            Ok(answer) if answer.mentions(&PENDING_JOB_MESSAGES) => return Ok(None),
            Ok(answer) => task::finish(service, answer, IMPORT_TIMEOUT).await,
            Err(error) => Err(error),
        };
        match imported {
            Err(error) if error.is_retryable() => Ok(None),
            result => result.map(Some),
        }
    };
    let late = || manager.request.failed("the pending jobs have not ended", false);
    paced(task::LONG_TIMEOUT, JOB_POLL_INTERVALS, attempt).await?.ok_or_else(late)?;
    power::switch(service, service.get(&system.path).await?, power::SWITCH_OFF, entitled).await
}

pub(super) async fn convert_to_raid(
    service: &Service,
    system: &Resource,
    drives: &[&str],
    entitled: FenceCheck<'_>,
) -> Result<Answer, HardwareError> {
    let raid = service.required(system, "/Links/Oem/Dell/DellRaidService").await?;
    let target = Action::required(&raid, "DellRaidService.ConvertToRAID")?.target;
    service.post(&target, &json!({"PDArray": drives}), entitled).await
}

/// Waits until the controllers can run jobs without a restart. Some never can, which is no error.
pub(super) async fn wait_for_real_time(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let Some(manager) = service.manager(system).await? else { return Ok(()) };
    let lifecycle = service.linked(&manager, "/Links/Oem/Dell/DellLCService").await?;
    let Some(action) = lifecycle.and_then(|it| Action::of(&it, "GetRemoteServicesAPIStatus"))
    else {
        return Ok(());
    };
    let is_ready = || async {
        let answer = service.post(&action.target, &json!({}), entitled).await?;
        let status = answer.json();
        Ok((label(&status, "/RTStatus").replace(' ', "") != "NotReady").then_some(()))
    };
    paced(READY_TIMEOUT, JOB_POLL_INTERVALS, is_ready).await.map(drop)
}

/// Creates the job that applies pending BIOS settings, on an iDRAC that does not take an apply
/// time.
pub(super) async fn schedule_settings(
    service: &Service,
    system: &Resource,
    settings: &str,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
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
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
    let jobs = service.required(&manager, "/Links/Oem/Dell/DellJobService").await?;
    let target = Action::required(&jobs, "DellJobService.DeleteJobQueue")?.target;
    let answer =
        service.post(&target, &json!({"JobID": "JID_CLEARALL"}), entitled).await?.accepted()?;
    let is_empty = || async {
        let jobs = service.members(&manager, "/Links/Oem/Dell/Jobs").await?;
        let has_ended =
            |job: &Resource| matches!(task::state_of(&job.body), State::Done | State::Failed(_));
        Ok(jobs.iter().all(has_ended).then_some(()))
    };
    let kept = || answer.request.failed("accepted, but the queue still has jobs", false);
    until(CLEAR_TIMEOUT, is_empty).await?.ok_or_else(kept)
}
