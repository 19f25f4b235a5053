//! Waits for the disks of a machine whose agent has started.

use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::disk::erasure::{Medium, Outcome};
use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::{self, DiskHints, DiskPolicy};
use bessemer_domain::inspection::Inventory;
use bessemer_domain::model::Topic;
use bessemer_domain::network::queries::awaits_lldp;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::Step;
use bessemer_proto::v1::WaitForDisksTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;

use super::survey;
use super::view::{self, Wanted};
use crate::agent::sessions::{AgentKind, Session};
use crate::steps::agent::agent_task;
use crate::steps::common::context::{Context, node_of, observe, read};
use crate::steps::common::job::{Failure, Job};

/// The inventory to record. While a disk is missing, that is the last complete one.
pub(crate) async fn inventory(
    context: &Context,
    job: &Job,
    session: Session,
) -> Result<Inventory, Failure> {
    let node = node_of(context, job)?;
    record_missing_drivers(context, job, &session).await?;
    let wanted = wanted(context, job, &node, &session)?;
    let mut inventory = Inventory::clone(&session.inventory);
    if session.kind == AgentKind::Python {
        survey::record_for_python_agent(context, job, &inventory).await?;
    } else if session.kind.is_own() || inventory != Inventory::default() {
        let (known, found) = Box::pin(view::take(context, job, &session, Some(&wanted))).await?;
        if found != Inventory::default() {
            Box::pin(survey::record(context, job, &session, &known)).await?;
        }
        let policy = DiskPolicy::of(&node.spec).unwrap_or_default();
        let is_incomplete = known.survey.missing_count > 0
            && view::shortfall(context, &node, &known, &policy).count > 0
            && !read(context, job, |state, node| state.expects_disks(node.id))?;
        inventory = node.inventory.as_deref().filter(|_| is_incomplete).cloned().unwrap_or(found);
    }
    if wanted.waits_for_neighbours {
        return Ok(inventory);
    }
    if session.kind.is_own()
        && context.cluster.replica.look(|state| awaits_lldp(state, &node, &inventory))
    {
        inventory.keep_inspected(&Box::pin(hear_switches(context, job)).await?);
    }
    if let Some(earlier) = &node.inventory {
        inventory.keep_inspected(earlier);
    }
    Ok(inventory)
}

/// An inventory with LLDP neighbours, so that a moved cable is found before anything is written.
async fn hear_switches(context: &Context, job: &Job) -> Result<Inventory, Failure> {
    let job = job.with_suffix("-lldp");
    let task = WaitForDisksTask { waits_for_neighbours: true, ..Default::default() };
    match agent_task::perform(context, &job, false, Task::WaitForDisks(task)).await? {
        Some(TaskResult::Disks(report)) => {
            Ok(bessemer_wire::inventory::from_proto(report.inventory.unwrap_or_default()))
        }
        other => Err(agent_task::unexpected(&job, other.as_ref())),
    }
}

fn wanted(context: &Context, job: &Job, node: &Node, session: &Session) -> Result<Wanted, Failure> {
    if job.step == Step::PrepareInspection {
        let waits_for_neighbours = !crate::steps::common::machine::is_simulated(node);
        return Ok(Wanted { waits_for_neighbours, ..Wanted::default() });
    }
    let count = if view::erases(node) {
        // The first boot of a diskless machine still waits for a slow disk.
        let has_disk = node.inventory.is_none() || !may_be_diskless(context, node, session);
        DiskPolicy::of(&node.spec)?.expected_disks.unwrap_or_else(|| has_disk.into())
    } else {
        (read(context, job, disk::queries::work)?.root.is_some() && session.kind.is_own()).into()
    };
    Ok(Wanted { count, root_device: identifying_hints(context, job)?, ..Wanted::default() })
}

/// The hints of a root disk that is yet to be chosen, if they identify it.
fn identifying_hints(context: &Context, job: &Job) -> Result<Hints, Failure> {
    let root = read(context, job, disk::queries::work)?.root.filter(|it| !it.is_own);
    let identify = |hints: &Hints| {
        DiskHints::parse("", hints).is_ok_and(|it| it.identify_one_disk())
            || hints.get("name").is_some_and(|it| it.contains("/dev/disk/"))
    };
    Ok(root.map(|it| it.hints).filter(identify).unwrap_or_default())
}

async fn record_missing_drivers(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<(), Failure> {
    let devices = [&*session.storage_without_driver, &*session.network_without_driver].concat();
    let has_warning = context
        .cluster
        .replica
        .look(|state| state.warnings(job.node).contains_key(&Topic::Drivers));
    if has_warning || !devices.is_empty() {
        observe(context, job, Observation::MissingDrivers(devices)).await?;
    }
    Ok(())
}

/// Whether the node runs from memory, and nothing suggests that it has a disk.
pub(crate) fn may_be_diskless(context: &Context, node: &Node, session: &Session) -> bool {
    let interface = node.pending_deployment().map_or_else(
        || node.spec.instance_deploy_interface().ok(),
        |it| Some(it.spec.deploy_interface),
    );
    let is_no_disk = |it: &Medium| it.size_bytes == 0 && it.outcome != Outcome::Failed;
    // An earlier cleaning has accepted the machine without disks.
    let was_diskless = context.cluster.replica.look(|state| {
        state.last_erasure(node.id).is_some_and(|it| it.report.erasure.media.iter().all(is_no_disk))
    });
    let uses_memory = interface == Some(DeployInterface::Ramdisk) || was_diskless;
    uses_memory
        && node.inventory.as_ref().is_none_or(|it| it.disks.iter().all(|disk| disk.size_bytes == 0))
        && node.machine.volumes.is_empty()
        && session.storage_without_driver.is_empty()
}
