//! The disks that cleaning must find.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::Topic;
use bessemer_domain::model::node::{DeployInterface, DiskPolicy, Inventory, Node, PlanKind, Step};
use bessemer_domain::model::observation::Observation;
use bessemer_domain::queries::network::awaits_lldp;
use bessemer_proto::v1::WaitForDisksTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;

use super::agent_task;
use super::context::{Context, node_of, observe};
use super::job::{Failure, Job};
use crate::agent::sessions::{Session, recordable_inventory};

/// The default timeout for disks to appear after the agent has started. Controllers that spin up
/// disks one by one take half of it.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(60);

/// The same for a simulated machine, whose disks are files.
const SIMULATED_APPEAR_TIMEOUT: Duration = Duration::from_secs(1);

/// The inventory to record. A plan that erases needs all disks: one that is missed keeps its data. Other plans do without a
/// missing disk, but only an inspection may make the node forget it.
pub(super) async fn inventory(
    context: &Context,
    job: &Job,
    session: Session,
) -> Result<Inventory, Failure> {
    let node = node_of(context, job)?;
    record_missing_drivers(context, job, &session).await?;
    if job.step == Step::PrepareInspection && !super::machine::is_simulated(&node) {
        return Ok(find_disks(context, job, &node, session, 0).await?.1);
    }
    let can_wait = session.can_wait_for_disks;
    let mut inventory = with_all_disks(context, job, &node, session).await?;
    if can_wait && context.cluster.replica.look(|state| awaits_lldp(state, &node, &inventory)) {
        inventory.keep_neighbours(&Box::pin(hear_switches(context, job)).await?);
    }
    if let Some(earlier) = &node.inventory {
        inventory.keep_neighbours(earlier);
    }
    Ok(inventory)
}

/// An inventory with LLDP neighbours, so that a moved cable is found before anything is written.
async fn hear_switches(context: &Context, job: &Job) -> Result<Inventory, Failure> {
    let mut job = job.clone();
    job.task_suffix = "-lldp".into();
    let task = WaitForDisksTask { waits_for_neighbours: true, ..Default::default() };
    match agent_task::perform(context, &job, false, Task::WaitForDisks(task)).await? {
        Some(TaskResult::Disks(report)) => {
            Ok(recordable_inventory(&context.cluster, report.inventory))
        }
        other => Err(agent_task::unexpected(&job, other.as_ref())),
    }
}

async fn with_all_disks(
    context: &Context,
    job: &Job,
    node: &Node,
    session: Session,
) -> Result<Inventory, Failure> {
    let Some(plan) = &node.plan else { return Ok(session.inventory) };
    if plan
        .steps
        .iter()
        .any(|planned| matches!(planned.step, Step::EraseDevicesMetadata | Step::EraseDevices))
    {
        let policy = DiskPolicy::of(&node.spec)?;
        let mut expected = policy.disks_to_find(node);
        let mut awaited = expected;
        if policy.expected_disks.is_none() && may_be_diskless(context, node, &session) {
            // The first boot still waits for a slow disk.
            awaited = node.inventory.is_none().into();
            expected = 0;
        }
        let (found, inventory) = find_disks(context, job, node, session, awaited).await?;
        return check_count(found.unwrap_or(expected), expected).map(|()| inventory);
    }
    let shrinks = |known: &&Inventory| session.inventory.disks.len() < known.seen_disks().len();
    let Some(known) =
        node.inventory.as_deref().filter(shrinks).filter(|_| plan.kind != PlanKind::Inspect)
    else {
        return Ok(session.inventory);
    };
    let expected = DiskPolicy::of(&node.spec).unwrap_or_default().disks_to_find(node);
    let (found, inventory) = find_disks(context, job, node, session, expected).await?;
    let is_previewed = context.cluster.replica.look(|state| state.expects_disks(node.id));
    Ok(if found.is_some_and(|found| found < expected) && !is_previewed {
        known.clone()
    } else {
        inventory
    })
}

/// Waits for the expected number of disks. Returns the number found, if it can be told, and the inventory with them.
async fn find_disks(
    context: &Context,
    job: &Job,
    node: &Node,
    session: Session,
    count: u32,
) -> Result<(Option<u32>, Inventory), Failure> {
    if !session.can_wait_for_disks {
        // Such an agent reports an array as one disk, or no inventory at all.
        let is_countable = session.inventory != Inventory::default() && node.raid.is_empty();
        let found = u32::try_from(session.inventory.disks.len()).ok().filter(|_| is_countable);
        return Ok((found, session.inventory));
    }
    let default =
        if super::machine::is_simulated(node) { SIMULATED_APPEAR_TIMEOUT } else { APPEAR_TIMEOUT };
    let limit = node.spec.disk_wait()?.unwrap_or(default);
    let waits_for_neighbours = job.step == Step::PrepareInspection;
    let task = Task::WaitForDisks(WaitForDisksTask {
        count,
        limit: limit.try_into().ok(),
        waits_for_neighbours,
        examines: false,
    });
    match agent_task::perform(context, job, false, task).await? {
        Some(TaskResult::Disks(report)) => {
            Ok((Some(report.count), recordable_inventory(&context.cluster, report.inventory)))
        }
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
}

fn check_count(found: u32, expected: u32) -> Result<(), Failure> {
    if found >= expected {
        return Ok(());
    }
    let message = format!(
        "cleaning found {found} of {expected} expected disks, and a missing disk would keep its data. Check the disks, and \
         that the ramdisk has their driver. If the machine is diskless or disks were removed, set \
         properties.expected_disks={found}"
    );
    Err(Failure::new(Reason::DisksMissing, message))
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
fn may_be_diskless(context: &Context, node: &Node, session: &Session) -> bool {
    let interface = node.pending_deployment().map_or_else(
        || node.spec.instance_deploy_interface().ok(),
        |it| Some(it.spec.deploy_interface),
    );
    // An earlier cleaning has accepted the machine without disks.
    let was_diskless = context.cluster.replica.look(|state| {
        state
            .last_erasure(node.id)
            .is_some_and(|it| it.report.erasure.media.iter().all(|it| it.size_bytes == 0))
    });
    let uses_memory = interface == Some(DeployInterface::Ramdisk) || was_diskless;
    uses_memory
        && node.inventory.as_ref().is_none_or(|it| it.disks.iter().all(|disk| disk.size_bytes == 0))
        && node.machine.volumes.is_empty()
        && session.storage_without_driver.is_empty()
}
