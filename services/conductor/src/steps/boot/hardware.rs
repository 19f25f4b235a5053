//! Steps that use only the BMC.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::plan::StepResult;
use bessemer_hardware::{BootDevice, HardwareError};
use bessemer_runtime::chain;

use super::boot_settings::{self, Booting};
use super::{next_boot, system_boot};
use crate::bmc::gate::Medium;
use crate::bmc::identity::BmcError;
use crate::bmc::stop::{self, Stop};
use crate::steps::common::context::{Context, bmc, read};
use crate::steps::common::job::{AttemptError, Failure, Job};
use crate::steps::common::{checkpoint, deadline, read_back};

/// The time for the requests around a shutdown, and for those that start the machine again.
const STOP_MARGIN: Duration = Duration::from_secs(300);

impl From<HardwareError> for AttemptError {
    fn from(error: HardwareError) -> Self {
        let message = chain(&error);
        if error.is_retryable() {
            Self::Transient(message)
        } else {
            Self::Permanent(Failure::new(Reason::Hardware, message))
        }
    }
}

impl From<BmcError> for AttemptError {
    fn from(error: BmcError) -> Self {
        match error {
            BmcError::Hardware(error) => error.into(),
            BmcError::Flashing(_) | BmcError::StillRunning => Self::Transient(error.to_string()),
            BmcError::IdentityLost(message) => {
                Self::Brief(Failure::new(Reason::MachineChanged, message))
            }
            BmcError::WrongNetwork(message) => Failure::new(Reason::NetworkFailed, message).into(),
            BmcError::ObserveOnly(refused) => {
                Failure::new(Reason::InvalidNode, refused.to_string()).into()
            }
            BmcError::Duplicate(message) => Failure::new(Reason::BmcShared, message).into(),
            BmcError::MachineChanged(message) | BmcError::Unidentified(message) => {
                Failure::new(Reason::MachineChanged, message).into()
            }
        }
    }
}

pub(crate) async fn power_off(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    stop_machine(context, job).await?;
    let is_on = bmc.stays_on() && job.retry(|| bmc.is_running()).await?;
    Ok(StepResult::Power(if is_on { PowerState::On } else { PowerState::Off }))
}

/// Powers the machine off, unless it has `disable_power_off`, and ends its agent's session. A
/// deployed system whose data stays is asked to shut down first.
pub(crate) async fn stop_machine(context: &Context, job: &Job) -> Result<(), Failure> {
    let bmc = bmc(context, job)?;
    let mut stop = read(context, job, Stop::for_operation)?;
    if let Some(patience) = &mut stop.patience
        && !bmc.stays_on()
    {
        *patience += system_boot::time_to_hear(context, job).await?;
    }
    let _shown = match stop.patience.filter(|_| !bmc.stays_on()) {
        Some(patience) => {
            deadline::allow(context, job, patience + STOP_MARGIN).await;
            let seconds = patience.as_secs();
            let text = format!("the system has {seconds} s to shut down, before its power is cut");
            Some(context.progress.boot_note(job.node, text))
        }
        None => None,
    };
    job.retry(|| Box::pin(stop.power_off(&bmc, &*context.agents))).await?;
    match stop.cause_of_force() {
        Some(cause) => read_back::note(context, job, cause.clone()).await,
        None => Ok(()),
    }
}

/// Ejects the medium of a machine that was stopped. A failure becomes a note of the step.
pub(crate) async fn eject(context: &Context, job: &Job) -> Result<(), Failure> {
    match Box::pin(stop::eject(&bmc(context, job)?, Medium::Own)).await {
        Ok(()) => Ok(()),
        Err(cause) => read_back::not_verified(context, job, &cause.to_string()).await,
    }
}

/// Boots the deployed system. The boot device is set again, because a lost agent may have been
/// rebooted from the ramdisk since it was last set.
pub(crate) async fn boot_instance(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let mut awaited = next_boot::inherited(context, job);
    if !checkpoint::inherits_restart(context, job).await? {
        boot_settings::apply(context, job, Booting::Instance).await?;
        let bmc = bmc(context, job)?;
        job.retry(async || bmc.boot_installed_system().await).await?;
        awaited = next_boot::before_start(context, job, BootDevice::Disk).await?;
        if bmc.stays_on() || !awaited.is_empty() {
            job.retry(|| checkpoint::start(context, job, &bmc)).await?;
        } else {
            job.retry(async || bmc.power_on().await).await?;
        }
    }
    next_boot::after_start(context, job, BootDevice::Disk, &awaited).await?;
    Ok(StepResult::Power(PowerState::On))
}

pub(crate) async fn prepare_instance_boot(
    context: &Context,
    job: &Job,
) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    job.retry(async || bmc.boot_installed_system().await).await?;
    Ok(StepResult::Done)
}

/// Selects the disk again. A BMC that cannot select a boot device has nothing to undo.
pub(crate) async fn undo_boot_device(context: &Context, job: &Job) -> Result<(), Failure> {
    let bmc = bmc(context, job)?;
    job.retry(async || match bmc.set_boot_device(BootDevice::Disk).await {
        Err(BmcError::Hardware(HardwareError::NotSupported { .. })) => Ok(()),
        result => result,
    })
    .await
}
