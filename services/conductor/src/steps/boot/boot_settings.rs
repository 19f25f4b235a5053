//! Sets the boot mode and Secure Boot before a machine is powered on.

use bessemer_domain::Reason;
use bessemer_domain::boot::{BootMode, BootRequest};
use bessemer_domain::identity::{BootChangeCause, MachineFact};
use bessemer_domain::model::Topic;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_hardware::{FirmwareChange, SystemInfo};

use super::boot_mode;
use crate::bmc::gate::boot_mode_from_hardware;
use crate::steps::common::context::{Context, bmc, node_of, observe, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{machine, read_back};

/// The system that a machine is about to boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Booting {
    /// The deploy ramdisk or an installer, which need not be signed.
    Agent,
    /// The deployed system.
    Instance,
}

/// Records what the BMC reports, and changes the settings that the plan needs changed.
pub(crate) async fn apply(context: &Context, job: &Job, booting: Booting) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let deploys = boot_mode::deploys(&node);
    let request = match BootRequest::of(&node.spec) {
        Err(invalid) if deploys => return Err(invalid.into()),
        request => request.unwrap_or_default(),
    };
    let restored = read(context, job, |state, node| state.boot_settings_to_restore(node.id))?;
    let restored =
        restored.filter(|_| booting == Booting::Instance && !deploys).unwrap_or_default();
    let is_asked = restored.mode.is_some()
        || request.mode.is_some()
        || request.secure_boot.is_some()
        || node.machine.secure_boot_by_deployment;
    if machine::is_simulated(&node) && !is_asked {
        return Ok(());
    }
    let info = machine::observe(context, job).await?.unwrap_or_default();
    let secure_boot = match booting {
        Booting::Instance => restored.secure_boot.or(request.secure_boot),
        Booting::Agent => is_off_for_agent(&node).then_some(false),
    };
    // Firmware refuses legacy mode while Secure Boot is on, and Secure Boot in legacy mode.
    if secure_boot == Some(false) {
        disable_secure_boot(context, job, &info).await?;
    }
    let shown = info.boot_mode.map(boot_mode_from_hardware);
    if let Some(mode) = boot_mode::choose(context, job, &node, shown, restored.mode).await? {
        boot_mode::set(context, job, shown.or(node.machine.boot_mode), mode).await?;
    }
    if secure_boot == Some(true) && info.secure_boot != Some(true) {
        enable_secure_boot(context, job).await?;
    } else if secure_boot == Some(true) {
        check_no_deferred_change(context, job)?;
    }
    Ok(())
}

/// Whether an agent that was booted in `mode` runs with the settings that [`apply`] would choose
/// for it.
pub(crate) async fn hold(
    context: &Context,
    job: &Job,
    mode: Option<BootMode>,
) -> Result<bool, Failure> {
    let node = node_of(context, job)?;
    if !boot_mode::deploys(&node) {
        return Ok(true);
    }
    if BootRequest::of(&node.spec)?.secure_boot == Some(false)
        && node.machine.secure_boot == Some(true)
    {
        return Ok(false);
    }
    let wanted = boot_mode::choose(context, job, &node, mode, None).await?;
    Ok(wanted.is_none_or(|wanted| Some(wanted) == mode))
}

/// Disables Secure Boot if a deployment enabled it.
pub(crate) async fn restore(context: &Context, job: &Job) -> Result<(), Failure> {
    if !node_of(context, job)?.machine.secure_boot_by_deployment {
        return Ok(());
    }
    let info = machine::observe(context, job).await?.unwrap_or_default();
    disable_secure_boot(context, job, &info).await?;
    if node_of(context, job)?.machine.secure_boot_by_deployment {
        read_back::not_verified(context, job, "Secure Boot is still on, until the next start")
            .await?;
    }
    Ok(())
}

fn is_off_for_agent(node: &Node) -> bool {
    let deploys = boot_mode::deploys(node);
    node.machine.secure_boot_by_deployment
        || (deploys && BootRequest::of(&node.spec).is_ok_and(|it| it.secure_boot == Some(false)))
}

/// Reads back a change of Secure Boot that the BMC has deferred until the agent's boot.
pub(crate) async fn confirm_for_agent(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    if node.machine.secure_boot == Some(true) && is_off_for_agent(&node) {
        await_secure_boot(context, job, false).await?;
        machine::record(
            context,
            job,
            vec![MachineFact::SecureBoot(false, BootChangeCause::Deployment)],
        )
        .await?;
    }
    Ok(())
}

pub(crate) async fn await_secure_boot(
    context: &Context,
    job: &Job,
    enabled: bool,
) -> Result<(), Failure> {
    let bmc = bmc(context, job)?;
    read_back::until_applied(context, job, || async {
        Ok(secure_boot_difference(enabled, bmc.system_info().await?.secure_boot))
    })
    .await
}

pub(crate) fn secure_boot_difference(wanted: bool, shown: Option<bool>) -> Option<String> {
    let state = shown.map_or("unknown", |is_on| if is_on { "on" } else { "off" });
    (shown != Some(wanted)).then(|| format!("Secure Boot is {state}"))
}

async fn enable_secure_boot(context: &Context, job: &Job) -> Result<(), Failure> {
    // Recorded first: a conductor that takes over must know that tear-down has to undo it.
    machine::record(context, job, vec![MachineFact::SecureBoot(true, BootChangeCause::Deployment)])
        .await?;
    let bmc = bmc(context, job)?;
    job.retry(async || bmc.change_firmware(FirmwareChange::SecureBoot(true)).await).await
}

async fn disable_secure_boot(
    context: &Context,
    job: &Job,
    info: &SystemInfo,
) -> Result<(), Failure> {
    if info.secure_boot.or(node_of(context, job)?.machine.secure_boot) != Some(true) {
        return Ok(());
    }
    let bmc = bmc(context, job)?;
    job.retry(async || bmc.change_firmware(FirmwareChange::SecureBoot(false)).await).await?;
    if job.retry(|| bmc.system_info()).await?.secure_boot == Some(true) {
        // It is read again after the next start.
        return observe(context, job, Observation::SecureBootDeferred).await;
    }
    machine::record(context, job, vec![MachineFact::SecureBoot(false, BootChangeCause::Deployment)])
        .await
}

/// The BMC shows Secure Boot as enabled until the start that disables it.
fn check_no_deferred_change(context: &Context, job: &Job) -> Result<(), Failure> {
    let replica = &context.cluster.replica;
    if !replica.look(|state| state.warnings(job.node).contains_key(&Topic::SecureBoot)) {
        return Ok(());
    }
    let message = "the BMC will disable Secure Boot at the next start, for an earlier \
                   deployment; clean the node, then deploy again";
    Err(Failure::new(Reason::NotApplied, message))
}
