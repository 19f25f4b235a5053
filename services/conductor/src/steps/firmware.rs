//! BMC steps for firmware and BIOS settings. Most changes apply during a boot, so each step
//! restarts the machine, into the agent if one is expected. It leaves the machine on, because the
//! firmware may still be working.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::baseline::typed_like;
use bessemer_domain::model::node::{
    Firmware, FirmwareStep, JsonMap, PowerState, RequestedStep, StepResult,
};
use bessemer_hardware::{self as hardware, FirmwareChange, Upkeep};
use bessemer_wire::redact;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::context::{Context, bmc, node_of};
use super::job::{Failure, Job};
use super::{boot_settings, checkpoint, machine, read_back, universal, update, volumes};
use crate::bmc::firmware_sync::from_hardware;
use crate::bmc::gate::Bmc;

/// Timeout for an inspection to read the firmware inventory. Some BMCs take a second for each of a
/// hundred components.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(180);

/// The time for the firmware to start, where no agent shows that it has.
const RESET_TIMEOUT: Duration = Duration::from_secs(300);
const RESET_POLL_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(
    context: &Context,
    job: &Job,
    step: &RequestedStep,
    resume: bool,
) -> Result<StepResult, Failure> {
    let step = &super::plugin::opened(context, &*super::context::node_of(context, job)?, step)?;
    let asked = FirmwareStep::read(step)
        .map_err(|it| Failure::new(Reason::StepArguments, it.to_string()))?;
    let bmc = bmc(context, job)?;
    match asked {
        Some(FirmwareStep::ApplyBiosConfiguration(settings)) => {
            apply(context, job, &bmc, &settings).await?;
        }
        Some(FirmwareStep::ResetBios) => reset_bios(context, job, &bmc).await?,
        Some(FirmwareStep::Update(images)) => {
            Box::pin(update::run(context, job, step, &images, resume)).await?
        }
        Some(FirmwareStep::ApplyRaid(apply)) => return volumes::apply(context, job, &apply).await,
        Some(FirmwareStep::ResetBmc { restart, clear_jobs }) => {
            let maintain = async |upkeep| job.retry(|| bmc.maintain(upkeep)).await;
            if restart {
                checkpoint::once(context, job, "bmc_restarted", maintain(Upkeep::Restart)).await?;
            }
            if clear_jobs {
                maintain(Upkeep::ClearJobs).await?;
            }
            // Some BMCs show the version of an update only after their restart.
            if !restart || !follows_update(context, job)? {
                return Ok(StepResult::Done);
            }
        }
        Some(FirmwareStep::SetSecureBoot(enabled)) => {
            change(context, job, &bmc, FirmwareChange::SecureBoot(enabled)).await?;
            boot_settings::await_secure_boot(context, job, enabled).await?;
        }
        None => {
            let message = format!("this conductor does not know step {}; update it", step.step);
            return Err(Failure::new(Reason::StepUnknown, message));
        }
    }
    machine::observe(context, job).await?;
    let firmware = job.retry(async || bmc.firmware().await).await?;
    let firmware = recorded(&bmc, firmware, Instant::now() + INVENTORY_TIMEOUT).await;
    let on = job.retry(async || bmc.is_on().await).await?;
    let power = if on { PowerState::On } else { PowerState::Off };
    Ok(StepResult::Firmware { firmware, power })
}

fn follows_update(context: &Context, job: &Job) -> Result<bool, Failure> {
    let node = node_of(context, job)?;
    let mut earlier = node.plan.iter().flat_map(|plan| &plan.steps).take(job.index);
    Ok(earlier.any(|it| it.step.interface() == "firmware"))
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

/// Sends a change to the BMC, and restarts the machine for it.
async fn change(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    change: FirmwareChange<'_>,
) -> Result<(), Failure> {
    checkpoint::once(context, job, "sent", job.retry(|| bmc.change_firmware(change))).await?;
    universal::reboot(context, job).await.map(drop)
}

/// Changes the settings that differ, and waits until the BIOS shows them.
async fn apply(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    wanted: &JsonMap,
) -> Result<(), Failure> {
    let found = job.retry(async || bmc.firmware().await).await?.bios;
    if let Some(unknown) = wanted.keys().find(|name| !found.contains_key(*name)) {
        let message = format!(
            "the machine's BIOS has no setting `{unknown}` among its {}; `bessemer node firmware` lists them",
            found.len()
        );
        return Err(Failure::new(Reason::BiosSettingUnknown, message));
    }
    let wanted = &wanted
        .iter()
        .map(|(name, value)| (name.clone(), typed_like(&found[name], value)))
        .collect();
    // Some BMCs show a setting at once, although it still needs the restart.
    if difference(wanted, &found).is_none() && checkpoint::find(context, job, "differs").is_none() {
        return Ok(());
    }
    checkpoint::mark(context, job, "differs").await?;
    change(context, job, bmc, FirmwareChange::Bios(wanted)).await?;
    read_back::until_applied(context, job, || async {
        Ok(difference(wanted, &bmc.firmware().await?.bios))
    })
    .await
}

/// Unchanged settings prove nothing, because they may have been the defaults.
async fn reset_bios(context: &Context, job: &Job, bmc: &Bmc<'_>) -> Result<(), Failure> {
    let digest = || async {
        let settings = from_hardware(job.retry(|| bmc.firmware()).await?).bios;
        Ok::<_, Failure>(vec![hex::encode(Sha256::digest(Value::Object(settings).to_string()))])
    };
    let before = checkpoint::remember(context, job, "before", digest()).await?;
    change(context, job, bmc, FirmwareChange::ResetBios).await?;
    read_back::until_applied(context, job, || async {
        Ok(bmc.is_bios_reset_pending().await?.then(|| "the reset is still pending".to_owned()))
    })
    .await?;
    let node = node_of(context, job)?;
    let has_booted = node.expects_agent() || machine::is_simulated(&node);
    let deadline = Instant::now() + node.spec.apply_timeout()?.min(RESET_TIMEOUT);
    while digest().await? == before {
        if has_booted || Instant::now() >= deadline {
            let cause = "no BIOS setting has changed; they may have been the defaults";
            return read_back::not_verified(context, job, cause).await;
        }
        sleep(RESET_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Describes the first setting that differs from the request.
fn difference(wanted: &JsonMap, found: &JsonMap) -> Option<String> {
    let (name, value) = wanted.iter().find(|(name, value)| found.get(*name) != Some(value))?;
    if redact::is_bios_password(name, value) {
        return Some(format!("BIOS setting {name} is not as requested"));
    }
    let now = found.get(name).map_or_else(|| "absent".to_owned(), ToString::to_string);
    Some(format!("BIOS setting {name} is {now}, not {value}"))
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
