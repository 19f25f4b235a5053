//! Applies the boot mode that [`boot_mode::choose`] gives, and records the one that the agent sees.

use bessemer_domain::Reason;
use bessemer_domain::boot::queries::boot_mode::{self, Purpose};
use bessemer_domain::boot::{BootMode, BootRequest, SeenBoot};
use bessemer_domain::identity::{BootChangeCause, MachineFact};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{PlanKind, Step};

use super::boot_check;
use crate::bmc::gate::{boot_mode_from_hardware, boot_mode_to_hardware};
use crate::steps::common::context::{Context, bmc, observe, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::machine;

pub(crate) fn deploys(node: &Node) -> bool {
    node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy)
}

/// The mode of the step's boot. `restored` is that of a system to which a failed plan returns.
pub(crate) async fn choose(
    context: &Context,
    job: &Job,
    node: &Node,
    shown: Option<BootMode>,
    restored: Option<BootMode>,
) -> Result<Option<BootMode>, Failure> {
    let keeps_system = node.plan.as_ref().is_some_and(|it| {
        use PlanKind::{AbortService, Adopt, Rescue, Service, Unrescue};
        [AbortService, Adopt, Rescue, Service, Unrescue].contains(&it.kind)
    });
    let purpose = match job.step {
        _ if !deploys(node) && (keeps_system || restored.is_some()) => Purpose::System(restored),
        _ if !deploys(node) => Purpose::Work,
        Step::Deploy | Step::RunInstaller | Step::BootRamdisk => {
            return for_deployment(context, job, node, shown).await;
        }
        _ => Purpose::DeploymentAgain,
    };
    let seen = read(context, job, |state, node| state.seen_boot(node.id))?;
    Ok(boot_mode::choose(node, seen, shown, purpose)?)
}

/// The mode of a deployment. Fails if the BMC says that the machine cannot change to it.
pub(crate) async fn for_deployment(
    context: &Context,
    job: &Job,
    node: &Node,
    shown: Option<BootMode>,
) -> Result<Option<BootMode>, Failure> {
    let disk = boot_check::prepared_disk(context, job).await?;
    let seen = read(context, job, |state, node| state.seen_boot(node.id))?;
    let chosen = boot_mode::choose(node, seen, shown, Purpose::Deployment(disk.as_ref()))?;
    let current = shown.or(node.machine.boot_mode);
    let Some((mode, current)) = chosen.zip(current).filter(|it| it.0 != it.1) else {
        return Ok(chosen);
    };
    let bmc = bmc(context, job)?;
    if !job.retry(|| bmc.boot_modes()).await?.lacking.contains(&boot_mode_to_hardware(mode)) {
        return Ok(chosen);
    }
    let obstacle = format!("the BMC cannot change the machine from {current} to {mode} mode");
    let menus = "or change the mode in the firmware's menus";
    Err(match disk.filter(|_| BootRequest::of(&node.spec).is_ok_and(|it| it.mode.is_none())) {
        Some(disk) => {
            let message = format!(
                "the image boots only in {mode} mode (found: {}), and {obstacle}. Use another \
                 image, {menus}",
                disk.summary
            );
            Failure::new(Reason::ImageNotBootable, message)
        }
        None => {
            let message = format!("{obstacle}. Correct boot_mode in the capabilities, {menus}");
            Failure::new(Reason::BootModeNotApplied, message)
        }
    })
}

/// Changes the mode that the BMC has, unless `current` is that already.
pub(crate) async fn set(
    context: &Context,
    job: &Job,
    current: Option<BootMode>,
    mode: BootMode,
) -> Result<(), Failure> {
    let change = async {
        let bmc = bmc(context, job)?;
        job.retry(async || bmc.set_boot_mode(mode).await).await
    };
    if current != Some(mode)
        && let Err(failure) = change.await
    {
        // A BMC that knows no modes may well have a machine in this one, and the agent reports how
        // it booted. Outside of a deployment, the agent can work in either mode.
        let is_optional = match read(context, job, |_, node| deploys(node))? {
            true => current.is_none() && matches!(job.step, Step::Deploy | Step::PrepareImage),
            false => read(context, job, |state, node| state.boot_settings_to_restore(node.id))?
                .is_none_or(|it| it.mode.is_none()),
        };
        if !is_optional {
            return Err(failure);
        }
        tracing::warn!(node.id = %job.node, error = failure.message, "boot mode not set");
        return Ok(());
    }
    let fact = MachineFact::BootMode(mode, BootChangeCause::Deployment);
    machine::record(context, job, vec![fact]).await
}

/// Records the mode in which the agent has just booted, with what the BMC shows meanwhile.
pub(crate) async fn record_boot(
    context: &Context,
    job: &Job,
    mode: BootMode,
) -> Result<(), Failure> {
    let modes = bmc(context, job)?.boot_modes().await;
    let fact = MachineFact::BootMode(mode, BootChangeCause::Observed);
    machine::record(context, job, vec![fact]).await?;
    let Ok(modes) = modes else { return Ok(()) };
    let boot = SeenBoot::new(mode, modes.shown.map(boot_mode_from_hardware));
    if read(context, job, |state, node| state.seen_boot(node.id))? == Some(boot) {
        return Ok(());
    }
    observe(context, job, Observation::BootSeen(boot)).await
}
