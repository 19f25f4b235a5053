//! Waits for the disks of a machine whose agent has started.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::Topic;
use bessemer_domain::model::disks::Hints;
use bessemer_domain::model::node::{
    DeployInterface, Disk, DiskHints, DiskPolicy, Inventory, Node, Step,
};
use bessemer_domain::model::observation::Observation;
use bessemer_domain::model::survey::Survey;
use bessemer_domain::queries::disks;
use bessemer_domain::queries::network::awaits_lldp;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{SurveyDisksTask, WaitForDisksTask};
use bessemer_wire::inventory::disk_to_proto;
use bessemer_wire::survey::survey_from_proto;

use super::context::{Context, node_of, observe, read};
use super::job::{Failure, Job};
use super::{agent_task, boot_agent, survey};
use crate::agent::sessions::{Session, recordable_inventory};

/// The default timeout for disks to appear after the agent has started. Controllers that spin up
/// disks one by one take half of it.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for a simulated machine, whose disks are files.
const SIMULATED_APPEAR_TIMEOUT: Duration = Duration::from_secs(1);

/// The inventory to record. A plan that erases needs all disks: one that is missed keeps its data.
/// Other plans do without a missing disk, but only an inspection may make the node forget it.
pub(super) async fn inventory(
    context: &Context,
    job: &Job,
    session: Session,
) -> Result<Inventory, Failure> {
    let node = node_of(context, job)?;
    record_missing_drivers(context, job, &session).await?;
    let wanted = wanted(context, job, &node, &session)?;
    let Found { count, mut inventory, survey } =
        find(context, job, &node, &session, &wanted).await?;
    let mut missing = Vec::new();
    if session.is_python_agent {
        survey::record_for_python_agent(context, job, &inventory).await?;
    } else if inventory != Inventory::default() {
        missing = Box::pin(survey::record(context, job, &session, survey)).await?;
    }
    if let Some(required) = wanted.required {
        // The operator's number stands for the disks that the machine has now.
        if DiskPolicy::of(&node.spec)?.expected_disks.is_some() {
            missing.clear();
        }
        check_complete(count.unwrap_or(required), required, &missing)?;
    } else if let Some(known) = &node.inventory
        && count.is_some_and(|count| count < wanted.count)
        && inventory.disks.len() < known.seen_disks().len()
        && !read(context, job, |state, node| state.expects_disks(node.id))?
    {
        inventory = Inventory::clone(known);
    }
    if wanted.waits_for_neighbours {
        return Ok(inventory);
    }
    if session.can_wait_for_disks
        && context.cluster.replica.look(|state| awaits_lldp(state, &node, &inventory))
    {
        inventory.keep_neighbours(&Box::pin(hear_switches(context, job)).await?);
    }
    if let Some(earlier) = &node.inventory {
        inventory.keep_neighbours(earlier);
    }
    Ok(inventory)
}

/// Waits for the known disks after a RAID step has rebooted the machine. A later erasure accounts
/// for those that stay missing.
pub(super) async fn wait_after_reboot(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let mut disks = read(context, job, survey::known)?;
    read(context, job, |state, node| {
        disks.retain(|it| !state.missing_disks(node.id).contains(it))
    })?;
    if disks.is_empty() {
        return Ok(());
    }
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if !session.surveys_disks {
        return Ok(());
    }
    let wanted = Wanted { disks, ..Wanted::default() };
    find(context, &job.with_suffix("-disks"), &node, &session, &wanted).await.map(drop)
}

/// An inventory with LLDP neighbours, so that a moved cable is found before anything is written.
async fn hear_switches(context: &Context, job: &Job) -> Result<Inventory, Failure> {
    let job = job.with_suffix("-lldp");
    let task = WaitForDisksTask { waits_for_neighbours: true, ..Default::default() };
    match agent_task::perform(context, &job, false, Task::WaitForDisks(task)).await? {
        Some(TaskResult::Disks(report)) => {
            Ok(recordable_inventory(&context.cluster, report.inventory))
        }
        other => Err(agent_task::unexpected(&job, other.as_ref())),
    }
}

/// The disks that a plan waits for.
#[derive(Default)]
struct Wanted {
    count: u32,
    disks: Vec<Disk>,
    /// For a plan that erases, the number of disks without which it fails.
    required: Option<u32>,
    waits_for_neighbours: bool,
}

struct Found {
    /// The number of physical disks, if it can be told.
    count: Option<u32>,
    inventory: Inventory,
    survey: Survey,
}

fn wanted(context: &Context, job: &Job, node: &Node, session: &Session) -> Result<Wanted, Failure> {
    if job.step == Step::PrepareInspection {
        let waits_for_neighbours = !super::machine::is_simulated(node);
        return Ok(Wanted { waits_for_neighbours, ..Wanted::default() });
    }
    if survey::erases(node) {
        let policy = DiskPolicy::of(&node.spec)?;
        let count = policy.disks_to_find(node);
        let mut wanted = Wanted { count, required: Some(count), ..Wanted::default() };
        if policy.expected_disks.is_none() {
            wanted.disks = read(context, job, survey::known)?;
            if may_be_diskless(context, node, session) {
                // The first boot still waits for a slow disk.
                wanted.count = node.inventory.is_none().into();
                wanted.required = Some(0);
            }
        }
        return Ok(wanted);
    }
    let root = read(context, job, disks::work)?.root;
    let mut count = u32::from(root.is_some() && session.surveys_disks);
    if session.inventory.disks.len() < node.disks().len() {
        count = DiskPolicy::of(&node.spec).unwrap_or_default().disks_to_find(node);
    }
    // An array starts only when the wait is over.
    let kept = root.and_then(|it| it.kept).filter(|it| !it.name.starts_with("/dev/md"));
    Ok(Wanted { count, disks: kept.into_iter().collect(), ..Wanted::default() })
}

/// The hints of a root disk that is yet to be chosen, if they identify it.
fn identifying_hints(context: &Context, job: &Job) -> Result<Hints, Failure> {
    let root = read(context, job, disks::work)?.root.filter(|it| it.kept.is_none());
    let identify = |hints: &Hints| {
        DiskHints::parse("", hints).is_ok_and(|it| it.identify_one_disk())
            || hints.get("name").is_some_and(|it| it.contains("/dev/disk/"))
    };
    Ok(root.map(|it| it.hints).filter(identify).unwrap_or_default())
}

async fn find(
    context: &Context,
    job: &Job,
    node: &Node,
    session: &Session,
    wanted: &Wanted,
) -> Result<Found, Failure> {
    let has_cause = wanted.count > 0 || wanted.required.is_some() || wanted.waits_for_neighbours;
    if !session.can_wait_for_disks || !(session.surveys_disks || has_cause) {
        let inventory = Inventory::clone(&session.inventory);
        // Such an agent reports an array as one disk, or no inventory at all.
        let is_countable = inventory != Inventory::default() && node.raid.is_empty();
        let count = u32::try_from(inventory.disks.len()).ok().filter(|_| is_countable);
        return Ok(Found { count, survey: Survey::from_inventory(&inventory), inventory });
    }
    let default =
        if super::machine::is_simulated(node) { SIMULATED_APPEAR_TIMEOUT } else { APPEAR_TIMEOUT };
    let wait = WaitForDisksTask {
        count: wanted.count,
        limit: node.spec.disk_wait()?.unwrap_or(default).try_into().ok(),
        waits_for_neighbours: wanted.waits_for_neighbours,
        examines: false,
    };
    let task = if session.surveys_disks {
        let mut task = SurveyDisksTask::default();
        task.wait = Some(wait);
        task.awaited = wanted.disks.iter().map(disk_to_proto).collect();
        task.root_device.extend(identifying_hints(context, job)?);
        Task::SurveyDisks(task)
    } else {
        Task::WaitForDisks(wait)
    };
    let report = match agent_task::perform(context, job, false, task).await? {
        Some(TaskResult::Disks(report)) => report,
        other => return Err(agent_task::unexpected(job, other.as_ref())),
    };
    let inventory = recordable_inventory(&context.cluster, report.inventory);
    let survey = match session.surveys_disks {
        true => survey_from_proto(report.survey),
        false => Survey::from_inventory(&inventory),
    };
    Ok(Found { count: Some(report.count), inventory, survey })
}

fn check_complete(found: u32, expected: u32, missing: &[Disk]) -> Result<(), Failure> {
    let mut findings = Vec::new();
    findings
        .extend((found < expected).then(|| format!("found {found} of {expected} expected disks")));
    findings.extend(missing.iter().map(|disk| format!("did not find {disk}")));
    if findings.is_empty() {
        return Ok(());
    }
    let message = format!(
        "cleaning {}, and a missing disk would keep its data. Check the disks, and that the ramdisk \
         has their driver. If the machine is diskless or disks were removed or replaced, inspect \
         the node with the agent, or set properties.expected_disks={found}",
        findings.join(", ")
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
