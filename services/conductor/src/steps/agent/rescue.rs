//! Rescue: the agent lets a person log in to the ramdisk.

use bessemer_domain::Reason;
use bessemer_domain::model::JsonMap;
use bessemer_domain::plan::StepResult;
use bessemer_proto::v1::RescueTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;

use super::agent_task;
use crate::steps::common::context::{Context, node_of};
use crate::steps::common::job::{Failure, Job};

/// Sends the password hash to the agent, and records its login instructions. This is idempotent.
pub(crate) async fn run(context: &Context, job: &Job, resume: bool) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let network_changes = node.spec.separates_tenants();
    let password_hash = node.rescue_password_hash.clone().ok_or_else(|| {
        Failure::new(
            Reason::RescuePasswordMissing,
            format!("node {} has no rescue password", job.node),
        )
    })?;
    let password_hash =
        bessemer_secrets::opened_whole(context.settings.keys.as_ref(), &password_hash)
            .map_err(|error| Failure::new(Reason::SecretNotOpened, error.to_string()))?;
    let task = Task::Rescue(RescueTask { password_hash, network_changes });
    match agent_task::perform(context, job, resume, task).await? {
        Some(TaskResult::Rescue(report)) if report.message.is_empty() => Ok(StepResult::Done),
        Some(TaskResult::Rescue(report)) => {
            let told = JsonMap::from_iter([("message".to_owned(), report.message.into())]);
            Ok(StepResult::Plugin(told))
        }
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
}
