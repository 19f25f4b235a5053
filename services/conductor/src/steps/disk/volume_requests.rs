//! Sends a change of volumes to the BMC, until the BMC shows it.

use bessemer_domain::Reason;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_hardware::{StagedTask, Volume, WantedVolume};

use crate::bmc::identity::BmcError;
use crate::bmc::storage::Protected;
use crate::steps::common::context::{Context, bmc};
use crate::steps::common::job::{AttemptError, Failure, Job};
use crate::steps::common::{checkpoint, read_back};
use crate::steps::restart;

/// Returns the volumes, and the result of [`in_rounds`].
pub(crate) async fn create_volumes(
    context: &Context,
    job: &Job,
    name: &str,
    wanted: &[WantedVolume],
    keep: &Protected,
) -> Result<(Vec<Volume>, bool), Failure> {
    let bmc = bmc(context, job)?;
    let left = || async {
        let found = bmc.match_volumes(wanted).await?.into_iter().enumerate();
        let absent = found.filter(|it| it.1.is_none());
        Ok(absent.map(|it| format!("logical_disks[{}] does not exist", it.0)).collect())
    };
    let send = || bmc.create_volumes(wanted, keep);
    let needs_restart = Box::pin(in_rounds(context, job, name, send, left)).await?;
    let missing =
        || AttemptError::Transient("the controller does not show all new volumes yet".to_owned());
    let all = || async {
        bmc.match_volumes(wanted).await?.into_iter().collect::<Option<_>>().ok_or_else(missing)
    };
    Ok((job.retry(all).await?, needs_restart))
}

/// Sends a request until no change is `left`, with a restart whenever the controller stages one.
/// Returns whether the last request was applied without a restart.
pub(crate) async fn in_rounds<S, L>(
    context: &Context,
    job: &Job,
    name: &str,
    send: impl Fn() -> S,
    left: impl Fn() -> L,
) -> Result<bool, Failure>
where
    S: Future<Output = Result<Vec<StagedTask>, BmcError>>,
    L: Future<Output = Result<Vec<String>, AttemptError>>,
{
    let mut open =
        checkpoint::remember(context, job, &format!("{name}_open"), job.retry(&left)).await?;
    if !open.is_empty() {
        checkpoint::mark(context, job, Checkpoint::CHANGES_VOLUMES).await?;
    }
    // Each change may need one restart to prepare it, and one to apply it.
    for round in 0..=2 * open.len() {
        let staged =
            checkpoint::staged(context, job, &format!("{name}_sent_{round}"), job.retry(&send))
                .await?;
        let changes = staged.iter().filter(|task| !task.is_preparation()).count();
        let expected = if staged.is_empty() { 0 } else { open.len().saturating_sub(changes) };
        let applied = Box::pin(async {
            if !staged.is_empty() {
                restart::and_wait(context, job, &staged).await?;
            }
            read_back::until_applied(context, job, || async {
                Ok(left().await?.into_iter().nth_back(expected))
            })
            .await?;
            job.retry(&left).await
        });
        open =
            checkpoint::remember(context, job, &format!("{name}_applied_{round}"), applied).await?;
        if open.is_empty() {
            return Ok(staged.is_empty());
        }
    }
    Err(Failure::new(Reason::NotApplied, format!("after several restarts, {}", open.join("; "))))
}
