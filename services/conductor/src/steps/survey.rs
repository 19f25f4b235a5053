//! Records what the agent has found on the machine, and compares it with what was expected.

use bessemer_domain::model::Topic;
use bessemer_domain::model::node::{Disk, Inventory, Node, PlannedStep, Step};
use bessemer_domain::model::observation::Observation;
use bessemer_domain::model::survey::{
    Bus, DiskRules, Fate, Location, Source, Survey, SurveyedDisk, Work, identity, plan, uncleaned,
};
use bessemer_domain::queries::disks;
use bessemer_domain::{FeatureLevel, State};
use bessemer_proto::v1::SurveyDisksTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_wire::survey::survey_from_proto;

use super::context::{Context, node_of, observe, read};
use super::job::{Failure, Job};
use super::{agent_task, boot_agent, protection, read_back};
use crate::agent::sessions::Session;
use crate::bmc::volume_change::VolumeChange;

/// The physical disks that a cleaning must account for.
pub(super) fn known(state: &State, node: &Node) -> Vec<Disk> {
    let is_physical =
        |disk: &Disk| disk.size_bytes > 0 && SurveyedDisk::unexamined(disk.clone()).bus != Bus::Md;
    state.known_disks(node).into_iter().filter(is_physical).collect()
}

pub(super) fn erases(node: &Node) -> bool {
    let mut steps = node.plan.iter().flat_map(|plan| &plan.steps);
    steps.any(is_erasure)
}

const fn is_erasure(planned: &PlannedStep) -> bool {
    matches!(planned.step, Step::EraseDevicesMetadata | Step::EraseDevices)
}

/// Whether a change of controller volumes has discarded the survey.
fn has_changed_volumes(state: &State, node: &Node) -> bool {
    let mut steps = node.plan.iter().flat_map(|plan| &plan.steps);
    state.survey(node.id).is_none() && steps.any(|it| it.step.interface() == "raid")
}

fn done_steps(node: &Node) -> &[PlannedStep] {
    node.current_step().map(|(plan, index, _)| &plan.steps[..index]).unwrap_or_default()
}

/// Whether the agent has been booted since the last RAID step, which happens only for a later step
/// of the agent. Otherwise its kernel may still show the old volumes.
fn sees_new_volumes(node: &Node) -> bool {
    let mut later = done_steps(node).iter().rev().take_while(|it| it.step.interface() != "raid");
    later.any(|it| runs_in_ramdisk(&it.step))
}

pub(super) fn runs_in_ramdisk(step: &Step) -> bool {
    step.waits_for_agent() || *step == Step::RunPlaybook
}

/// Reduces the known disks to those that a change of volumes has left as they were. The next
/// cleaning must still find these.
pub(super) async fn keep_unaffected(
    context: &Context,
    job: &Job,
    change: &VolumeChange,
) -> Result<(), Failure> {
    let observation = read(context, job, |state, node| {
        let mut survey = protection::remaining_survey(state, node);
        let mut rules = disks::rules(state, node).unwrap_or_default();
        rules.policy.skip.extend(protection::shared_disks(state, node));
        let mut fates = plan(&survey, &rules, &Work::default()).fates.into_iter();
        let local = survey.disks.iter().filter(|it| it.location == Location::Local);
        let local: Vec<_> = local.map(|it| it.disk.clone()).collect();
        let is_current = survey.source != Source::PythonAgent
            && done_steps(node).iter().any(|it| it.step.boots_agent());
        survey.disks.retain(|it| {
            let is_protected = fates.next().is_some_and(|it| it.fate == Fate::Protected);
            is_protected
                || it.location == Location::Remote
                || (it.bus != Bus::Md && !change.may_have_removed(&it.disk, &local, is_current))
        });
        let mut missing = state.missing_disks(node.id).to_vec();
        missing.retain(|it| !change.may_have_removed(it, &local, false));
        survey.is_outdated = true;
        Observation::Surveyed { survey, missing, fates: Vec::new() }
    })?;
    observe(context, job, observation).await
}

/// Records the survey of the agent that a plan has booted, and holds the order to its preview.
/// Returns the known disks that the machine lacks.
pub(super) async fn record(
    context: &Context,
    job: &Job,
    session: &Session,
    mut survey: Survey,
) -> Result<Vec<Disk>, Failure> {
    let mut missing = read(context, job, |state, node| match survey.source {
        // An older agent lists an array in place of its disks.
        Source::Inventory if survey.disks.iter().any(|it| it.bus == Bus::Md) => Vec::new(),
        _ => identity::missing(&known(state, node), &survey.plain_disks()),
    })?;
    if job.step == Step::PrepareInspection {
        missing.clear();
    }
    // An invalid policy fails the step that needs it.
    let rules = protection::for_survey(context, job, session, &mut survey).await.ok();
    let work = read(context, job, disks::work)?;
    let planned =
        rules.as_ref().filter(|_| work.is_destructive()).map(|it| plan(&survey, it, &work));
    let fates = planned.as_ref().map(|it| it.fates.clone()).unwrap_or_default();
    let observation =
        Observation::Surveyed { survey: survey.clone(), missing: missing.clone(), fates };
    observe(context, job, observation).await?;

    let previewed = read(context, job, |state, node| state.previewed_disks(node.id).cloned())?;
    if let Some((previewed, planned)) = previewed.zip(planned) {
        previewed.check(&survey, &planned)?;
    }
    let is_rebuild = read(context, job, |state, node| state.replaced_system(node.id).is_some())?;
    if let Some(rules) = rules.filter(|_| job.step == Step::Deploy && !is_rebuild) {
        warn_of_uncleaned(context, job, &survey, &rules).await?;
    }
    Ok(missing)
}

/// ironic-python-agent reports disks only for an inspection. At other times, this checks that it
/// can do the order without a survey.
pub(super) async fn record_for_python_agent(
    context: &Context,
    job: &Job,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let (mut survey, missing) = read(context, job, |state, node| match job.step {
        Step::PrepareInspection => (Survey::from_inventory(inventory), Vec::new()),
        _ => (disks::last_survey(state, node).into_owned(), state.missing_disks(node.id).to_vec()),
    })?;
    if survey.source != Source::Bmc && !survey.disks.is_empty() {
        survey.source = Source::PythonAgent;
        observe(context, job, Observation::Surveyed { survey, missing, fates: Vec::new() }).await?;
    }
    Ok(read(context, job, |state, node| {
        state.previewed_disks(node.id).map_or(Ok(()), |it| it.check_for_python_agent())?;
        disks::python_agent_root(state, node).map(drop)
    })??)
}

/// Records the volumes that a deployment or servicing has created, so that the next cleaning waits
/// for them.
pub(super) async fn after_new_volumes(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<(), Failure> {
    let is_needed = read(context, job, |state, node| {
        // A survey before an erasure must not excuse the disks that are missing.
        let is_early = node.plan.iter().flat_map(|it| &it.steps).skip(job.index).any(is_erasure);
        state.feature_level() >= FeatureLevel::SURVEYS_DISKS
            && has_changed_volumes(state, node)
            && !is_early
    })?;
    if is_needed { Box::pin(before_power_off(context, job, resume)).await } else { Ok(()) }
}

/// Records the disks as a plan leaves them. An erasure that has succeeded without a disk has done
/// so with the operator's consent, so that disk is forgotten.
pub(super) async fn before_power_off(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let is_stale = read(context, job, has_changed_volumes)? && !sees_new_volumes(&node);
    if resume || agent_task::follows_power_off(&node) || is_stale {
        return Ok(());
    }
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if !session.surveys_disks {
        return Ok(());
    }
    let task = Task::SurveyDisks(SurveyDisksTask::default());
    let mut survey =
        match agent_task::perform(context, &job.with_suffix("-survey"), false, task).await? {
            Some(TaskResult::Disks(report)) => survey_from_proto(report.survey),
            other => return Err(agent_task::unexpected(job, other.as_ref())),
        };
    let rules = protection::for_survey(context, job, &session, &mut survey).await.ok();
    let mut missing = Vec::new();
    if !erases(&node) {
        missing = identity::missing(&read(context, job, known)?, &survey.plain_disks());
    } else if let Some(rules) = rules.filter(|_| job.step == Step::TearDownCleaning) {
        warn_of_uncleaned(context, job, &survey, &rules).await?;
    }
    observe(context, job, Observation::Surveyed { survey, missing, fates: Vec::new() }).await
}

async fn warn_of_uncleaned(
    context: &Context,
    job: &Job,
    survey: &Survey,
    rules: &DiskRules,
) -> Result<(), Failure> {
    let last = read(context, job, |state, node| state.last_erasure(node.id).cloned())?;
    let Some(last) = last.filter(|it| it.report.erasure.tool.starts_with("bessemer-agent")) else {
        return Ok(());
    };
    let cleaning = plan(survey, rules, &Work::new(None, Fate::Erased));
    let describe = |SurveyedDisk { disk, contents, .. }: &SurveyedDisk| match contents {
        Some(contents) if !contents.is_blank => format!("{disk}, which held {contents}"),
        Some(_) | None => disk.to_string(),
    };
    let disks: Vec<_> = uncleaned(survey, &cleaning, &last.report.erasure.media)
        .into_iter()
        .map(describe)
        .collect();
    let message = (!disks.is_empty()).then(|| {
        format!(
            "the last cleaning did not erase: {}. Unless the system is deployed to it, such a disk \
             keeps its data until the next cleaning; for one that is slow to appear, raise \
             properties.disk_wait_seconds",
            disks.join("; ")
        )
    });
    warn(context, job, Topic::UncleanedDisks, message).await
}

/// Sets or clears a warning. Below feature level 7, it becomes a note of the step.
pub(super) async fn warn(
    context: &Context,
    job: &Job,
    topic: Topic,
    message: Option<String>,
) -> Result<(), Failure> {
    let (level, current) = read(context, job, |state, node| {
        (state.feature_level(), state.warnings(node.id).get(&topic).cloned())
    })?;
    match message {
        Some(message) if level < FeatureLevel::SURVEYS_DISKS => {
            read_back::note(context, job, message).await
        }
        message if message != current => {
            observe(context, job, Observation::Warning(topic, message)).await
        }
        _ => Ok(()),
    }
}

/// Records the reasons why the machine may not boot the system that was just written.
pub(super) async fn warn_of_boot(
    context: &Context,
    job: &Job,
    causes: &[String],
) -> Result<(), Failure> {
    warn(context, job, Topic::Boot, (!causes.is_empty()).then(|| causes.join(". "))).await
}
