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

pub(super) fn offers_import(manager: &Resource) -> bool {
    Action::of(manager, IMPORT).is_some()
}

/// The pointer to one of Dell's links, which an iDRAC 10 has outside of `Links`.
fn link(resource: &Resource, name: &str) -> String {
    let newer = format!("/Oem/Dell/{name}");
    let older = format!("/Links{newer}");
    let is_newer =
        resource.body.pointer(&older).is_none() && resource.body.pointer(&newer).is_some();
    if is_newer { newer } else { older }
}

/// Has the machine boot its virtual CD, once or from now on.
pub(super) async fn boot_virtual_cd(
    service: &Service,
    system: &Resource,
    lasting: bool,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
    let setting =
        FirstBoot { device: "VCD-DVD", once: if lasting { "Disabled" } else { "Enabled" } };
    match set_first_boot(service, system, &manager, setting, entitled).await? {
        Setting::Made => Ok(()),
        Setting::BlockedByJobs(_) if power::state(system)? == power::OFF => {
            import_after_jobs(service, system, &manager, setting, entitled).await
        }
        Setting::BlockedByJobs(refusal) => Err(refusal),
    }
}

/// Undoes [`boot_virtual_cd`], unless jobs are in the way. Those would need a start of the machine,
/// and its firmware passes over an empty drive.
pub(super) async fn boot_normally(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
    let setting = FirstBoot { device: "Normal", once: "Enabled" };
    set_first_boot(service, system, &manager, setting, entitled).await.map(drop)
}

/// The attributes `FirstBootDevice` and `BootOnce`.
#[derive(Clone, Copy)]
struct FirstBoot {
    device: &'static str,
    once: &'static str,
}

enum Setting {
    Made,
    BlockedByJobs(HardwareError),
}

async fn set_first_boot(
    service: &Service,
    system: &Resource,
    manager: &Resource,
    setting: FirstBoot,
    entitled: FenceCheck<'_>,
) -> Result<Setting, HardwareError> {
    let is_off = [power::OFF, "PoweringOff"].contains(&power::state(system)?);
    let answer = import(service, manager, setting, is_off, entitled).await?;
    if !answer.mentions(&PENDING_JOB_MESSAGES) {
        return task::finish(service, answer, IMPORT_TIMEOUT).await.map(|()| Setting::Made);
    }
    // No import is possible while a job waits. From iDRAC 9 on, the attributes need none.
    let all = manager.links(&link(manager, "DellAttributes"))?;
    let own = all.into_iter().find(|it| it.ends_with(&manager.id()));
    let path = own.unwrap_or_else(|| format!("{}/Attributes", manager.path.trim_end_matches('/')));
    let attributes = Resource {
        path,
        request: manager.request.clone(),
        etag: None,
        allow: None,
        body: json!({}),
    };
    let FirstBoot { device, once } = setting;
    let values = json!({"ServerBoot.1.BootOnce": once, "ServerBoot.1.FirstBootDevice": device});
    match service.patch(&attributes, &json!({"Attributes": values}), entitled).await?.accepted() {
        Ok(_) => Ok(Setting::Made),
        Err(error) if error.is_retryable() => Err(error),
        Err(_) => Ok(Setting::BlockedByJobs(answer.refusal())),
    }
}

async fn import(
    service: &Service,
    manager: &Resource,
    FirstBoot { device, once }: FirstBoot,
    is_off: bool,
    entitled: FenceCheck<'_>,
) -> Result<Answer, HardwareError> {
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
    let target = Action::required(manager, IMPORT)?.target;
    let mut body = json!({"ShareParameters": {"Target": ["ALL"]}, "ImportBuffer": profile});
    if is_off {
        // By default, an import ends with the machine on.
        body["HostPowerState"] = "Off".into();
    }
    let answer = service.post(&target, &body, entitled).await?;
    if !answer.is_bad_request() || !answer.mentions(&["Target"]) {
        return Ok(answer);
    }
    // Before iDRAC 9, the target is a string.
    body["ShareParameters"]["Target"] = "ALL".into();
    service.post(&target, &body, entitled).await
}

/// Starts the machine to run its jobs, and powers it off once an import shows that they have ended.
async fn import_after_jobs(
    service: &Service,
    system: &Resource,
    manager: &Resource,
    setting: FirstBoot,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    // Keeps the old system from starting, if the BMC accepts it.
    let setup = json!({"Boot": {"BootSourceOverrideTarget": "BiosSetup", "BootSourceOverrideEnabled": "Once"}});
    service.patch(system, &setup, entitled).await?;
    power::switch(service, service.get(&system.path).await?, power::SWITCH_ON, entitled).await?;
    let attempt = || async {
        let imported = match import(service, manager, setting, false, entitled).await {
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
    let raid = service.required(system, &link(system, "DellRaidService")).await?;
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
    let lifecycle = service.linked(&manager, &link(&manager, "DellLCService")).await?;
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

/// Deletes the jobs that would apply BIOS settings at the next boot, and with them the pending
/// settings. Returns whether there were any.
pub(super) async fn delete_settings_jobs(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<bool, HardwareError> {
    let manager = service.required_manager(system).await?;
    let mut jobs = service.members(&manager, &link(&manager, "Jobs")).await?;
    jobs.retain(|job| {
        job.label("/JobType") == "BIOSConfiguration" && job.label("/JobState") == "Scheduled"
    });
    for job in &jobs {
        service.delete(&job.path, entitled).await?.accepted()?;
    }
    Ok(!jobs.is_empty())
}

/// Deletes all jobs, and with them the pending settings.
pub(super) async fn clear_jobs(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
    let jobs = service.required(&manager, &link(&manager, "DellJobService")).await?;
    let target = Action::required(&jobs, "DellJobService.DeleteJobQueue")?.target;
    let answer =
        service.post(&target, &json!({"JobID": "JID_CLEARALL"}), entitled).await?.accepted()?;
    let is_empty = || async {
        let jobs = service.members(&manager, &link(&manager, "Jobs")).await?;
        let has_ended =
            |job: &Resource| matches!(task::state_of(&job.body), State::Done | State::Failed(_));
        Ok(jobs.iter().all(has_ended).then_some(()))
    };
    let kept = || answer.request.failed("accepted, but the queue still has jobs", false);
    until(CLEAR_TIMEOUT, is_empty).await?.ok_or_else(kept)
}
