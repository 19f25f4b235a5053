//! BMC steps for firmware and its settings.
//!
//! Images and settings that follow each other in a plan share one restart. The update step makes it
//! if there is one, and otherwise the first of them. Steps before that only check their arguments.
//! Steps after it find their values in effect, or else restart the machine again, because a new BIOS
//! may drop pending settings. A restart leaves the machine on, because the firmware may still be
//! working, and boots the agent if one is expected.

mod activation;
mod bmc_settings;
mod flash;
mod settings;
mod target;
mod update;

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::firmware::{Firmware, FirmwareImage, FirmwareStep};
use bessemer_domain::plan::{PlanKind, RequestedStep, StepResult};
use bessemer_hardware as hardware;
use bessemer_hardware::Upkeep;
use tokio::time::{Instant, timeout, timeout_at};

use self::settings::Settings;
use super::common::context::{Context, bmc, node_of};
use super::common::job::{Failure, Job};
use super::common::{checkpoint, deadline, machine, read_back};
use super::disk::volumes;
use super::{password, plugin};
use crate::bmc::firmware_sync::{self, ReadError, from_hardware};
use crate::bmc::gate::Bmc;

/// Timeout for an inspection to read the firmware inventory. Some BMCs take a second for each of a
/// hundred components.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(180);

/// The steps that share a restart with the running one.
#[derive(Default)]
struct Neighbours {
    earlier: Settings,
    later: Settings,
    is_update_later: bool,
    /// The images of all later steps, whether they share the restart or not.
    later_images: Vec<FirmwareImage>,
}

impl Neighbours {
    fn of(context: &Context, job: &Job) -> Result<Self, Failure> {
        let node = node_of(context, job)?;
        let mut found = Self::default();
        let Some(plan) = &node.plan else { return Ok(found) };
        for index in plan.sharing_restart(job.index).filter(|it| *it != job.index) {
            let Some(step) = plan.steps[index].step.asked() else { continue };
            let step = parsed(context, job, step)?;
            let is_later = index > job.index;
            found.is_update_later |= is_later && matches!(step, FirmwareStep::Update(_));
            let side = if is_later { &mut found.later } else { &mut found.earlier };
            *side = side.with(&Settings::of(step));
        }
        let later = plan.steps.iter().skip(job.index + 1).filter_map(|it| it.step.asked());
        for step in later {
            if let Ok(Some(FirmwareStep::Update(images))) = FirmwareStep::read(step) {
                found.later_images.extend(images);
            }
        }
        Ok(found)
    }
}

fn parsed(context: &Context, job: &Job, step: &RequestedStep) -> Result<FirmwareStep, Failure> {
    let step = plugin::opened(context, &*node_of(context, job)?, step)?;
    let unknown = || {
        let message = format!("this conductor does not know step {}; update it", step.step);
        Failure::new(Reason::StepUnknown, message)
    };
    FirmwareStep::read(&step)
        .map_err(|it| Failure::new(Reason::StepArguments, it.to_string()))?
        .ok_or_else(unknown)
}

pub(super) async fn run(
    context: &Context,
    job: &Job,
    step: &RequestedStep,
    resume: bool,
) -> Result<StepResult, Failure> {
    let Neighbours { earlier, later, is_update_later, later_images } =
        Neighbours::of(context, job)?;
    let step = parsed(context, job, step)?;
    let bmc = match step {
        // It settles its own doubt, during which the gate refuses other requests.
        FirmwareStep::RotatePassword => {
            return Box::pin(password::rotate(context, job)).await.map(|()| StepResult::Done);
        }
        _ => bmc(context, job)?,
    };
    match step {
        step @ (FirmwareStep::ApplyBiosConfiguration(_) | FirmwareStep::SetSecureBoot(_)) => {
            let own = Settings::of(step);
            if is_update_later {
                own.check_known(&job.retry(|| bmc.firmware()).await?)?;
                let note = "the step firmware.update applies this, so that both share one restart";
                return read_back::note(context, job, note.to_owned())
                    .await
                    .map(|()| StepResult::Done);
            }
            Box::pin(settings::apply(context, job, &bmc, &own, &later)).await?;
        }
        FirmwareStep::Update(images) => {
            let all = later.with(&earlier);
            Box::pin(update::run(context, job, &bmc, (&images, &later_images), &all, resume))
                .await?;
            if !is_update_later {
                Box::pin(settings::apply(context, job, &bmc, &earlier, &later)).await?;
            }
        }
        FirmwareStep::RotatePassword => return Ok(StepResult::Done),
        FirmwareStep::ApplyBmcSettings(wanted) => {
            return Box::pin(bmc_settings::apply(context, job, &bmc, wanted)).await;
        }
        FirmwareStep::ResetBios => Box::pin(settings::reset_bios(context, job, &bmc)).await?,
        FirmwareStep::ApplyRaid(apply) => return volumes::apply(context, job, &apply).await,
        FirmwareStep::ResetBmc { restart, clear_jobs } => {
            let maintain = async |upkeep| job.retry(|| bmc.maintain(upkeep)).await;
            if restart {
                checkpoint::once(context, job, "bmc_restarted", maintain(Upkeep::Restart)).await?;
            }
            if clear_jobs {
                maintain(Upkeep::ClearJobs).await?;
            }
            return Ok(StepResult::Done);
        }
    }
    machine::observe(context, job).await?;
    let firmware = job.retry(async || bmc.firmware().await).await?;
    let firmware = recorded(&bmc, firmware, Instant::now() + INVENTORY_TIMEOUT).await;
    let on = job.retry(async || bmc.is_on().await).await?;
    let power = if on { PowerState::On } else { PowerState::Off };
    Ok(StepResult::Firmware { firmware, power })
}

/// Reads the firmware at the end of a cleaning, while the machine is on. The last user may have
/// changed it. The cleaning succeeds without a reading, and the drift then stays unknown.
pub(super) async fn read_after_cleaning(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let stages = node.plan.as_ref().is_some_and(|it| it.kind == PlanKind::Stage);
    let is_recorded = node.firmware.is_some();
    if stages || (machine::is_simulated(&node) && !is_recorded) {
        return Ok(());
    }
    let bmc = bmc(context, job)?;
    deadline::allow(context, job, INVENTORY_TIMEOUT * 2).await;
    let reading = async {
        let firmware = bmc.firmware().await.map_err(|it| ReadError::Bmc(it.into()))?;
        firmware_sync::record(&context.cluster, &bmc, &node, firmware, true).await
    };
    match timeout(INVENTORY_TIMEOUT, reading).await.unwrap_or(Err(ReadError::Silent)) {
        Err(error) if is_recorded => {
            read_back::note(context, job, format!("the firmware was not read: {error}")).await
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The firmware to record in an inspection. `None` if the BMC reports none, which does not fail the
/// inspection.
pub(super) async fn inspected(context: &Context, job: &Job) -> Option<Firmware> {
    let bmc = bmc(context, job).ok()?;
    let looked = timeout(INVENTORY_TIMEOUT, job.retry(async || bmc.firmware().await)).await;
    match looked {
        Ok(Ok(firmware)) => {
            if firmware == hardware::Firmware::default() {
                None
            } else {
                Some(recorded(&bmc, firmware, Instant::now() + INVENTORY_TIMEOUT).await)
            }
        }
        Ok(Err(Failure { message, .. })) => {
            tracing::warn!(node.id = %job.node, error = message, "firmware not read");
            None
        }
        Err(_) => {
            tracing::warn!(node.id = %job.node, limit_seconds = INVENTORY_TIMEOUT.as_secs(), "firmware not read in time");
            None
        }
    }
}

/// The firmware as it is recorded, with the BIOS registry if the BMC serves one in time.
async fn recorded(bmc: &Bmc<'_>, firmware: hardware::Firmware, deadline: Instant) -> Firmware {
    let mut firmware = from_hardware(firmware);
    if !firmware.bios.is_empty() {
        let registry = timeout_at(deadline, bmc.bios_registry()).await;
        firmware.bios_registry = registry.ok().and_then(Result::ok).unwrap_or_default();
    }
    firmware
}

/// Reads the firmware for `manage`, which succeeds without it.
pub(super) async fn read_until(
    context: &Context,
    job: &Job,
    deadline: Instant,
) -> Option<Firmware> {
    let bmc = bmc(context, job).ok()?;
    let firmware = timeout_at(deadline, bmc.firmware())
        .await
        .ok()?
        .ok()
        .filter(|it| *it != hardware::Firmware::default())?;
    Some(recorded(&bmc, firmware, deadline).await)
}
