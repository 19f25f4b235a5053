//! The root disk of a machine that boots ironic-python-agent.
//!
//! That agent reports only the kernel's name of the disk that it has written. It therefore gets the
//! id of the disk that the last survey suggests, and a successful write confirms that disk.

use bessemer_domain::Reason;
use bessemer_domain::disk::queries::{
    PythonAgentRoot, last_survey, python_agent_root, root_request,
};
use bessemer_domain::disk::survey::Source;
use bessemer_domain::node::observation::Observation;

use crate::steps::agent::boot_agent;
use crate::steps::common::context::{Context, observe, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::read_back;

/// The start of the agent's message if its hints select no disk.
const NO_DISK: &str = "No suitable device was found";

/// `None` for any other agent: those have recorded a survey of their own in this plan.
fn suggested(context: &Context, job: &Job) -> Result<Option<PythonAgentRoot>, Failure> {
    read(context, job, |state, node| {
        state.survey(node.id).filter(|it| it.source == Source::PythonAgent)?;
        python_agent_root(state, node).ok()
    })
}

/// Records the disk that the agent has just written, if its hints have described one.
pub(crate) async fn record_root(context: &Context, job: &Job) -> Result<(), Failure> {
    match suggested(context, job)?.and_then(|root| root.disk) {
        Some(disk) => observe(context, job, Observation::RootDisk(disk)).await,
        None => Ok(()),
    }
}

/// If the machine lacks the suggested disk, and the deployment does not depend on it, boots an
/// agent that gets hints without its id. Returns whether it has.
pub(crate) async fn withdraw_suggestion(
    context: &Context,
    job: &Job,
    failure: &Failure,
) -> Result<bool, Failure> {
    let root =
        suggested(context, job)?.filter(|it| it.is_optional && failure.message.contains(NO_DISK));
    let Some(disk) = root.and_then(|it| it.disk) else { return Ok(false) };
    let observation = read(context, job, |state, node| {
        let mut survey = last_survey(state, node).into_owned();
        survey.is_outdated = true;
        let missing = state.missing_disks(node.id).to_vec();
        Observation::Surveyed { survey, missing, fates: Vec::new() }
    })?;
    observe(context, job, observation).await?;
    let cause = format!(
        "the root disk's id is unknown, because {disk} is not where the last inspection found it"
    );
    read_back::not_verified(context, job, &cause).await?;
    boot_agent::booted(context, job).await.map(|_| true)
}

/// The failure of a write, with the agent's message for a lost root disk in our terms.
pub(crate) fn explain(context: &Context, job: &Job, failure: Failure) -> Failure {
    match read(context, job, |state, node| {
        root_request(state, node).home_to_keep()?.disk().cloned()
    }) {
        Ok(Some(kept)) if failure.message.contains(NO_DISK) => {
            let message = format!(
                "the root disk {kept} is not available, and nothing was written: {}",
                failure.message
            );
            Failure::new(Reason::RootDiskChanged, message)
        }
        _ => failure,
    }
}
