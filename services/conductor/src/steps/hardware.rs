//! Steps that only the BMC does.

use std::time::Duration;

use bessemer_domain::node::{BootInterface, BootOnce, Node, PlanKind, PowerState, StepResult};
use bessemer_hardware::{BootDevice, HardwareError, NetworkProtocol};
use bessemer_runtime::chain;
use tokio::time::{Instant, timeout_at};

use super::boot_settings::{self, Booting};
use super::{Failure, Job, Trouble, begun_here, firmware, machine, node_of};
use crate::Context;
use crate::bmc::Bmc;

/// The time that is kept free to report the end of a step.
const REPORT_MARGIN: Duration = Duration::from_secs(10);

impl From<HardwareError> for Trouble {
    fn from(error: HardwareError) -> Self {
        let message = chain(&error);
        if error.is_retryable() {
            Self::Passing(message)
        } else {
            Self::Final(Failure::new("HARDWARE", message))
        }
    }
}

pub(super) async fn verify_power(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    let on = job.persist(async || bmc.is_on().await).await?;
    let power = if on { PowerState::On } else { PowerState::Off };
    let node = node_of(context, job)?;
    if machine::is_simulated(&node) {
        return Ok(StepResult::Power(power));
    }
    machine::observe(context, job).await?;
    let mut firmware = None;
    if node.plan.is_some_and(|plan| plan.kind == PlanKind::Verify) {
        // The step succeeds without these, so they get only the time that it can spare.
        let spare = begun_here(context, job)
            .map(|begun| begun.left.saturating_sub(REPORT_MARGIN))
            .unwrap_or_default();
        let deadline = Instant::now() + spare;
        timeout_at(deadline, machine::describe(context, job)).await.unwrap_or(Ok(()))?;
        firmware = firmware::read_until(context, job, deadline).await;
    }
    Ok(firmware
        .map_or(StepResult::Power(power), |firmware| StepResult::Firmware { firmware, power }))
}

pub(super) async fn power_off(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    job.persist(async || bmc.power_off().await).await?;
    // Not before: an agent that still runs would open another one.
    context.sessions.end(job.node);
    let is_on = bmc.stays_on() && job.persist(async || bmc.is_on().await).await?;
    Ok(StepResult::Power(if is_on { PowerState::On } else { PowerState::Off }))
}

/// Boots what was deployed. Not what the boot device was set to last: when an agent was lost between that and here, the
/// machine was booted into another one, from the ramdisk.
pub(super) async fn boot_instance(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    boot_settings::apply(context, job, Booting::Instance).await?;
    let bmc = bmc(context, job)?;
    job.persist(async || bmc.boot_installed_system().await).await?;
    job.persist(async || bmc.start(false).await).await?;
    Ok(StepResult::Power(PowerState::On))
}

pub(super) async fn prepare_instance_boot(
    context: &Context,
    job: &Job,
) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    job.persist(async || bmc.boot_installed_system().await).await?;
    Ok(StepResult::Done)
}

pub(super) async fn boot_from_disk(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    job.persist(async || bmc.set_boot_device(BootDevice::Disk).await).await?;
    Ok(StepResult::Done)
}

/// What is booted once, in the words of hardware.
pub(crate) fn once(node: &Node, device: BootOnce) -> BootDevice {
    match device {
        BootOnce::Disk => BootDevice::Disk,
        BootOnce::Setup => BootDevice::Setup,
        BootOnce::Network => {
            let is_http = node.spec.boot_interface() == BootInterface::Http;
            let protocol = if is_http { NetworkProtocol::UefiHttp } else { NetworkProtocol::Pxe };
            BootDevice::Network { protocol, lasting: false }
        }
    }
}

/// The BMC of the job's node, under the job's claim.
pub(super) fn bmc<'a>(context: &'a Context, job: &Job) -> Result<Bmc<'a>, Failure> {
    context.bmc(job.node, job.epoch).map_err(|error| Failure::new("HARDWARE", chain(&error)))
}
