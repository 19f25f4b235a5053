//! Reads a machine's identity and boot settings from its BMC, and records facts about the machine.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::boot::queries::boot_mode;
use bessemer_domain::identity::rules::completed_identity;
use bessemer_domain::identity::{BootChangeCause, Likeness, MachineFact, MachineModel, likeness};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::Plan;
use bessemer_domain::{CommandBody, Reason};
use bessemer_hardware::{Summary, SystemInfo};
use bessemer_runtime::chain;

use super::context::{Context, node_of, try_bmc};
use super::job::{Failure, Job};
use crate::bmc::gate::boot_mode_from_hardware;
use crate::bmc::identity::{compare, identity_in};
use crate::retry::RETRY_PAUSE;

/// Attempts to read the BMC's report. Work goes on without it, with the facts that were recorded
/// before.
const ATTEMPTS: u32 = 3;

/// Whether the node is a simulation, which has no identity and boots nothing.
pub(crate) fn is_simulated(node: &Node) -> bool {
    node.spec.is_fake()
}

/// Reads the BMC's report and records what is new in it. `None` if the BMC gives none.
pub(crate) async fn observe(context: &Context, job: &Job) -> Result<Option<SystemInfo>, Failure> {
    let Some((info, system)) = read(context, job).await else { return Ok(None) };
    let cause = BootChangeCause::Observed;
    let seen = identity_in(&info);
    let node = node_of(context, job)?;
    let recorded = &node.machine.identity;
    let likeness = likeness(recorded, &seen);
    let mut facts = Vec::new();
    // The gate judges a missing identity for each call of a plan that changes the machine.
    if likeness != Likeness::Unknown || !node.plan.as_ref().is_some_and(Plan::touches_machine) {
        job.retry(|| compare(&context.cluster, job.node, job.epoch, seen.clone())).await?;
        let recorded = &node_of(context, job)?.machine.identity;
        let identity = completed_identity(recorded, seen);
        facts.push(MachineFact::Identity(identity));
    }
    let seen_boot = context.cluster.replica.look(|state| state.seen_boot(job.node));
    let mode = boot_mode::of_machine(seen_boot, info.boot_mode.map(boot_mode_from_hardware));
    facts.extend(mode.map(|mode| MachineFact::BootMode(mode, cause)));
    facts.extend(info.secure_boot.map(|enabled| MachineFact::SecureBoot(enabled, cause)));
    record(context, job, facts).await?;
    let replica = &context.cluster.replica;
    if let Some(path) =
        system.filter(|it| replica.look(|state| state.chosen_system(job.node) != Some(it)))
    {
        super::context::observe(context, job, Observation::SystemChosen(path)).await?;
    }
    Ok(Some(info))
}

/// Records the machine's model and health, if the BMC reports them.
pub(crate) async fn describe(context: &Context, job: &Job) -> Result<(), Failure> {
    match async { try_bmc(context, job)?.summary().await }.await {
        Ok(summary) => record_summary(context, job, summary).await,
        Err(error) => {
            tracing::warn!(node.id = %job.node, error = chain(&error), "cannot read the machine's model and health");
            Ok(())
        }
    }
}

pub(crate) async fn record_summary(
    context: &Context,
    job: &Job,
    summary: Summary,
) -> Result<(), Failure> {
    let Summary { vendor, product, architecture, health } = summary;
    let model = Some(MachineModel { vendor, product, architecture })
        .filter(|model| *model != MachineModel::default());
    let facts = model
        .map(MachineFact::Model)
        .into_iter()
        .chain(health.map(crate::bmc::sensors::recorded).map(MachineFact::Health));
    record(context, job, facts.collect()).await
}

/// The report, and the system that it is about if the node names none.
async fn read(context: &Context, job: &Job) -> Option<(SystemInfo, Option<String>)> {
    let bmc = try_bmc(context, job).ok()?;
    for attempt in 1..=ATTEMPTS {
        match bmc.system_info().await {
            Ok(info) => return Some((info, bmc.chosen_system().await.unwrap_or_default())),
            Err(error) if error.is_retryable() && attempt < ATTEMPTS => {
                tokio::time::sleep(RETRY_PAUSE * attempt).await;
            }
            Err(error) => {
                tracing::warn!(node.id = %job.node, error = chain(&error), "cannot read the machine's identity and boot mode");
                break;
            }
        }
    }
    None
}

/// Records the facts that are new.
pub(crate) async fn record(
    context: &Context,
    job: &Job,
    mut facts: Vec<MachineFact>,
) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    facts.retain(|fact| fact.is_new_to(&node.machine));
    if facts.is_empty() {
        return Ok(());
    }
    let command = CommandBody::RecordMachine { node: job.node, epoch: job.epoch.0, facts };
    context
        .cluster
        .propose(command)
        .await
        .map_err(|rejection| Failure::new(Reason::ClaimLost, rejection.to_string()))
}

/// Records a power state that lasts for minutes within a step, so that the node does not show another.
pub(crate) async fn record_power(
    context: &Context,
    job: &Job,
    power: PowerState,
) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let is_due = node.power.state != Some(power) && node.power.request.is_none();
    if is_due && !is_simulated(&node) {
        let report = CommandBody::ReportPower {
            node: job.node,
            epoch: job.epoch.0,
            requested_at: None,
            result: Ok(power),
        };
        let recorded = context.cluster.propose(report).await;
        recorded.map_err(|rejection| Failure::new(Reason::ClaimLost, rejection.to_string()))?;
    }
    Ok(())
}
