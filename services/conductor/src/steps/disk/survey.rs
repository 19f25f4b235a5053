//! Records what the agent has found on the machine, and compares it with what was expected.

use bessemer_domain::disk::survey::{
    DiskRules, Fate, KnownDisks, Source, Survey, SurveyedDisk, Work, plan, uncleaned,
};
use bessemer_domain::inspection::Inventory;
use bessemer_domain::model::Topic;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::Step;
use bessemer_domain::{Reason, State, disk};

use super::view;
use crate::agent::sessions::Session;
use crate::steps::agent::{agent_task, boot_agent, protection};
use crate::steps::common::context::{Context, node_of, observe, read};
use crate::steps::common::job::{Failure, Job};

pub(crate) fn runs_in_ramdisk(step: &Step) -> bool {
    step.waits_for_agent() || *step == Step::RunPlaybook
}

/// Records the survey of the agent that a plan has booted, and holds the order to its preview.
pub(crate) async fn record(
    context: &Context,
    job: &Job,
    session: &Session,
    known: &KnownDisks,
) -> Result<(), Failure> {
    let mut survey = known.survey.clone();
    // An invalid policy fails the step that needs it.
    let rules = protection::rules(context, job, session, &mut survey).await.ok();
    let mut work = read(context, job, disk::queries::work)?;
    work.root.iter_mut().for_each(|it| it.missing.clone_from(&known.missing));
    let planned =
        rules.as_ref().filter(|_| work.is_destructive()).map(|it| plan(&survey, it, &work));
    let fates = planned.as_ref().map(|it| it.fates.clone()).unwrap_or_default();
    view::record(context, job, known, fates).await?;
    warn_of_lost_system(context, job, known).await?;

    let previewed = read(context, job, |state, node| state.previewed_disks(node.id).cloned())?;
    if let Some((previewed, planned)) = previewed.zip(planned) {
        previewed.check(&survey, &planned)?;
    }
    let Some(rules) = rules else { return Ok(()) };
    if !read(context, job, |state, node| disk::queries::added_disks(state, node, &survey, &rules))?
        .is_empty()
    {
        observe(context, job, Observation::UsedDiskAdded).await?;
    }
    if job.step == Step::Deploy && !read(context, job, State::replaces_system)? {
        read(context, job, |state, node| {
            disk::queries::check_added_disks(state, node, &survey, &rules)
        })??;
        warn_of_uncleaned(context, job, &survey, &rules).await?;
    }
    Ok(())
}

/// ironic-python-agent reports disks only for an inspection. At other times, this checks that it
/// can do the order without a survey.
pub(crate) async fn record_for_python_agent(
    context: &Context,
    job: &Job,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let mut known = KnownDisks::default();
    match job.step {
        Step::PrepareInspection => known.survey = Survey::from_inventory(inventory),
        _ => known = read(context, job, disk::queries::known)?,
    }
    if !known.survey.disks.is_empty() {
        known.survey.source = Source::PythonAgent;
        view::record(context, job, &known, Vec::new()).await?;
    }
    Ok(read(context, job, |state, node| {
        state.previewed_disks(node.id).map_or(Ok(()), |it| it.check_for_python_agent())?;
        disk::queries::python_agent_root(state, node).map(drop)
    })??)
}

/// Records the disks as a cleaning leaves them. Returns the agent's inventory, if it was asked.
pub(crate) async fn before_power_off(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<Option<Inventory>, Failure> {
    let node = node_of(context, job)?;
    // Without a boot, the agent's kernel may still show the old volumes.
    let is_stale =
        read(context, job, |state, node| state.survey(node.id).is_none_or(|it| it.is_outdated))?;
    if resume || agent_task::follows_power_off(&node) || is_stale {
        return Ok(None);
    }
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if !session.kind.is_own() {
        return Ok(None);
    }
    let (known, inventory) = view::refresh(context, job, &session, None).await?;
    let mut survey = known.survey;
    if let Ok(rules) = protection::rules(context, job, &session, &mut survey).await
        && view::erases(&node)
    {
        warn_of_uncleaned(context, job, &survey, &rules).await?;
        read(context, job, |state, node| check_late_disks(state, node, &survey, &rules))??;
    }
    Ok(Some(inventory))
}

/// Fails a cleaning that has missed a disk with contents, because that appeared too late.
fn check_late_disks(
    state: &State,
    node: &Node,
    survey: &Survey,
    rules: &DiskRules,
) -> Result<(), Failure> {
    let last = state.last_erasure(node.id).map(|it| &it.report.erasure);
    let Some(erasure) = last.filter(|it| it.is_detailed()) else { return Ok(()) };
    let cleaning = plan(survey, rules, &Work::new(None, Fate::Erased));
    let is_unlisted =
        |it: &&SurveyedDisk| erasure.media.iter().all(|known| known.device != it.disk.name);
    let mut late = uncleaned(survey, &cleaning, &erasure.media).into_iter().filter(is_unlisted);
    let Some(SurveyedDisk { disk, .. }) = late.find(|it| it.has_structure()) else { return Ok(()) };
    let message = format!(
        "disk {disk} has appeared after the erasure, and has contents; clean the node again. For a \
         disk that is slow to appear, raise properties.disk_wait_seconds"
    );
    Err(Failure::new(Reason::UncleanedDisk, message))
}

/// While this warning stands, `abort` does not return to the system.
async fn warn_of_lost_system(
    context: &Context,
    job: &Job,
    known: &KnownDisks,
) -> Result<(), Failure> {
    let message = read(context, job, |state, node| {
        state.system(node).filter(|it| it.deployment.spec.uses_disks())?;
        let home = state.home(node).filter(|it| it.is_gone(&known.survey, &known.missing))?;
        let disk = home.disk().map(|it| format!(" {it}")).unwrap_or_default();
        Some(format!(
            "the agent did not find the system's disk{disk}; replace it and rebuild the node, or \
             reconnect it and `adopt` its system"
        ))
    })?;
    warn(context, job, Topic::SystemDisk, message).await
}

async fn warn_of_uncleaned(
    context: &Context,
    job: &Job,
    survey: &Survey,
    rules: &DiskRules,
) -> Result<(), Failure> {
    let last = read(context, job, |state, node| state.last_erasure(node.id).cloned())?;
    let Some(last) = last.filter(|it| it.report.erasure.is_detailed()) else {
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

/// Sets or clears a warning.
pub(crate) async fn warn(
    context: &Context,
    job: &Job,
    topic: Topic,
    message: Option<String>,
) -> Result<(), Failure> {
    let current = read(context, job, |state, node| state.warnings(node.id).get(&topic).cloned())?;
    if message == current {
        return Ok(());
    }
    observe(context, job, Observation::Warning(topic, message)).await
}

/// Records the reasons why the machine may not boot the system that was just written.
pub(crate) async fn warn_of_boot(
    context: &Context,
    job: &Job,
    causes: &[String],
) -> Result<(), Failure> {
    warn(context, job, Topic::Boot, (!causes.is_empty()).then(|| causes.join(". "))).await
}
