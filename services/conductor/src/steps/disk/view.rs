//! Builds the view of a boot: the agent's devices, and the BMC's drives and volumes.

use std::time::Duration;

use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::survey::identity::missing;
use bessemer_domain::disk::survey::{Assignment, KnownDisks, Shortfall, Source, Survey};
use bessemer_domain::disk::{self, DiskPolicy};
use bessemer_domain::inspection::{Disk, Inventory};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{Plan, Step};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{SurveyDisksTask, WaitForDisksTask};
use bessemer_wire::inventory::disk_to_proto;
use bessemer_wire::survey::survey_from_proto;

use crate::agent::sessions::Session;
use crate::steps::agent::agent_task;
use crate::steps::common::context::{Context, node_of, observe, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{bmc_media, machine};

/// The default timeout for disks to appear after the agent has started. Controllers that spin up
/// disks one by one take half of it.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for a simulated machine, whose disks are files.
const SIMULATED_APPEAR_TIMEOUT: Duration = Duration::from_secs(1);

/// The devices that the agent waits for before it reports.
#[derive(Default)]
pub(crate) struct Wanted {
    pub(crate) count: u32,
    pub(crate) disks: Vec<Disk>,
    pub(crate) root_device: Hints,
    pub(crate) waits_for_neighbours: bool,
}

/// An agent's report.
pub(crate) struct Found {
    /// The number of physical disks.
    count: u32,
    inventory: Inventory,
    pub(crate) survey: Survey,
}

pub(crate) fn erases(node: &Node) -> bool {
    node.plan.as_ref().and_then(Plan::last_erasure).is_some()
}

/// Asks the agent for its disks.
pub(crate) async fn ask(
    context: &Context,
    job: &Job,
    session: &Session,
    wanted: Option<&Wanted>,
) -> Result<Found, Failure> {
    let has_cause = wanted.is_some_and(|it| it.count > 0 || it.waits_for_neighbours);
    if !session.kind.is_own() || !(session.kind.is_own() || has_cause) {
        let inventory = Inventory::clone(&session.inventory);
        let count = u32::try_from(inventory.disks.len()).unwrap_or(u32::MAX);
        return Ok(Found { count, survey: Survey::from_inventory(&inventory), inventory });
    }
    let node = node_of(context, job)?;
    let default =
        if machine::is_simulated(&node) { SIMULATED_APPEAR_TIMEOUT } else { APPEAR_TIMEOUT };
    let mut task = SurveyDisksTask::default();
    if let Some(wanted) = wanted {
        task.wait = Some(WaitForDisksTask {
            count: wanted.count,
            limit: node.spec.disk_wait()?.unwrap_or(default).try_into().ok(),
            waits_for_neighbours: wanted.waits_for_neighbours,
            examines: false,
        });
        task.awaited = wanted.disks.iter().map(disk_to_proto).collect();
        task.root_device.extend(wanted.root_device.clone());
    }
    let task = match session.kind.is_own() {
        true => Task::SurveyDisks(task),
        false => Task::WaitForDisks(task.wait.unwrap_or_default()),
    };
    let report = match Box::pin(agent_task::perform(context, job, false, task)).await? {
        Some(TaskResult::Disks(report)) => report,
        other => return Err(agent_task::unexpected(job, other.as_ref())),
    };
    let inventory = bessemer_wire::inventory::from_proto(report.inventory.unwrap_or_default());
    let survey = match session.kind.is_own() {
        true => survey_from_proto(report.survey),
        false => Survey::from_inventory(&inventory),
    };
    Ok(Found { count: report.count, inventory, survey })
}

/// Surveys the machine. With `wanted`, the agent waits for that, and then for the disks that the
/// view lacks.
pub(crate) async fn take(
    context: &Context,
    job: &Job,
    session: &Session,
    wanted: Option<&Wanted>,
) -> Result<(KnownDisks, Inventory), Failure> {
    let node = node_of(context, job)?;
    let earlier = read(context, job, disk::queries::known)?;
    let is_inspection = job.step == Step::PrepareInspection;
    let list = async || Box::pin(bmc_media::try_listing(context, job)).await.unwrap_or_default();
    // A list takes a request for each drive. Other work keeps it while the devices are the same.
    let needs_list = is_inspection || (wanted.is_some() && erases(&node));
    let fresh = async { if needs_list { Some(list().await) } else { None } };
    let (found, fresh) = tokio::join!(ask(context, job, session, wanted), fresh);
    let mut found = found?;
    found.survey.listed = match fresh {
        Some(listed) => listed,
        None if still_applies(&earlier.survey, &found.survey) => earlier.survey.listed.clone(),
        None => list().await,
    };
    let compare =
        |survey| read(context, job, |state, node| disk::queries::known_after(state, node, survey));
    let known = compare(found.survey)?;

    let policy = DiskPolicy::of(&node.spec).unwrap_or_default();
    let lacking = shortfall(context, &node, &known, &policy).total();
    let mut awaited = earlier.awaited(&known.survey);
    awaited.retain(|_| policy.expected_disks.is_none());
    let may_wait = wanted.is_some_and(|it| found.count >= it.count) && !is_inspection;
    if !may_wait || (lacking == 0 && awaited.is_empty()) {
        return Ok((known, found.inventory));
    }
    let count = found.count.saturating_add(u32::try_from(lacking).unwrap_or(u32::MAX));
    let wanted = Wanted { count, disks: awaited, ..Wanted::default() };
    let job = job.with_suffix(&format!("{}-wait", job.task_suffix));
    let mut found = ask(context, &job, session, Some(&wanted)).await?;
    found.survey.listed = known.survey.listed;
    Ok((compare(found.survey)?, found.inventory))
}

/// Whether the BMC's list of the `earlier` survey describes the devices of another.
fn still_applies(earlier: &Survey, now: &Survey) -> bool {
    let sizes =
        |it: &Survey| it.present().iter().map(|disk| u128::from(disk.size_bytes)).sum::<u128>();
    !earlier.is_outdated
        && sizes(earlier) == sizes(now)
        && missing(&earlier.present(), &now.present()).is_empty()
        && earlier.view().unseen().next().is_none()
}

pub(crate) fn shortfall(
    context: &Context,
    node: &Node,
    known: &KnownDisks,
    policy: &DiskPolicy,
) -> Shortfall {
    let rules = context.cluster.replica.look(|state| disk::queries::rules(state, node));
    let mut rules = rules.unwrap_or_default();
    rules.policy.expected_disks = policy.expected_disks;
    Shortfall::of(&known.survey, &known.missing, &rules)
}

/// [`take`] and [`record`].
pub(crate) async fn refresh(
    context: &Context,
    job: &Job,
    session: &Session,
    wanted: Option<&Wanted>,
) -> Result<(KnownDisks, Inventory), Failure> {
    let (known, inventory) =
        Box::pin(take(context, &job.with_suffix("-survey"), session, wanted)).await?;
    record(context, job, &known, Vec::new()).await?;
    Ok((known, inventory))
}

pub(crate) async fn record(
    context: &Context,
    job: &Job,
    known: &KnownDisks,
    fates: Vec<Assignment>,
) -> Result<(), Failure> {
    let volume =
        read(context, job, |state, node| state.root_volume(node.id)?.updated(&known.survey))?;
    if let Some(volume) = volume.filter(|_| known.survey.source == Source::Agent) {
        observe(context, job, Observation::RootVolume(Some(Box::new(volume)))).await?;
    }
    let KnownDisks { survey, missing, .. } = known.clone();
    let is_recorded = read(context, job, |state, node| {
        state.survey(node.id) == Some(&survey) && state.missing_disks(node.id) == missing
    })?;
    if is_recorded && fates.is_empty() {
        return Ok(());
    }
    observe(context, job, Observation::Surveyed { survey, missing, fates }).await
}
