//! Waits for a boot for as long as it makes progress, and says why it has failed.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_runtime::chain;
use tokio::time::{Instant, sleep};

use crate::boots::Evidence;
use crate::steps::common::boot_time::BootTime;
use crate::steps::common::context::{Context, bmc, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{deadline, machine, read_back};

/// The time for the BMC requests before a boot, and for the step's work after it.
pub(crate) const MARGIN: Duration = Duration::from_secs(300);

/// With a conductor's `agent.boot_seconds`, a machine is booted again and again for this long.
const RETRY_PERIOD: Duration = Duration::from_mins(30);

/// The longest interval between two readings of the BMC.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The interval in which the node shows what this conductor has served.
const SHOW_INTERVAL: Duration = Duration::from_secs(1);

/// After this long without progress, a boot shows its likely cause.
const SILENCE: Duration = Duration::from_secs(30);

/// Moves the step's deadline, so that it has time for a boot and then for `work`.
pub(crate) async fn allow_boot(
    context: &Context,
    job: &Job,
    work: Duration,
) -> Result<(), Failure> {
    let time = BootTime::of(context, job)?;
    if needs_time(&*node_of(context, job)?, time) {
        deadline::allow(context, job, time.first + work).await;
    }
    Ok(())
}

/// A simulated machine boots at once, so only a setting moves its deadline.
fn needs_time(node: &Node, time: BootTime) -> bool {
    !machine::is_simulated(node) || !time.is_default
}

/// Boots the machine with `boot` until `arrival` ends, at least twice. `awaited` names what the
/// machine is to do, as in "no agent called back".
pub(crate) async fn with_retries<T, B, A>(
    context: &Context,
    job: &Job,
    awaited: &str,
    boot: impl Fn() -> B,
    arrival: impl Fn() -> A,
) -> Result<T, Failure>
where
    B: Future<Output = Result<(), Failure>>,
    A: Future<Output = T>,
{
    let started_at = Instant::now();
    loop {
        let time = BootTime::of(context, job)?;
        let failures = job.failed_boots.load(Ordering::Relaxed);
        let retry = if failures == 0 { time.after(1) + MARGIN } else { Duration::ZERO };
        if needs_time(&*node_of(context, job)?, time) {
            deadline::allow(context, job, time.after(failures) + MARGIN + retry).await;
        }
        Box::pin(boot()).await?;
        let evidence = match Box::pin(watch(context, job, arrival())).await? {
            Ok(arrived) => return Ok(arrived),
            Err(evidence) => evidence,
        };
        let seconds = time.after(failures).as_secs();
        let explanation = evidence.explanation();
        if failures > 0 && (!time.is_of_conductor || started_at.elapsed() >= RETRY_PERIOD) {
            let message = format!(
                "gave up on {} after {} s while waiting for {}; {explanation}; \
                 {} boots, the last for {seconds} s without progress. If the machine is \
                 only slow, raise {} (now {})",
                job.step,
                job.deadline.elapsed().as_secs(),
                job.step.waits_for(),
                failures + 1,
                time.setting,
                time.first.as_secs(),
            );
            return Err(Failure::new(Reason::TimedOut, message));
        }
        job.note_retry(format!(
            "{awaited} within {seconds} s of power on or of the last progress; power-cycling the \
             machine; {explanation}. If the machine is only slow, raise {}",
            time.setting
        ));
    }
}

/// Removes a boot from the node and from the record when its wait ends, however it does.
struct Watching<'a>(&'a Context, &'a Job);

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        self.0.progress.note_boot(self.1.node, None);
        self.0.boots.end(self.1.node);
    }
}

/// Waits for `arrival` on a machine that is booting, until that has made no progress for too long.
pub(crate) async fn watch<T>(
    context: &Context,
    job: &Job,
    arrival: impl Future<Output = T>,
) -> Result<Result<T, Box<Evidence>>, Failure> {
    let failures = job.failed_boots.load(Ordering::Relaxed);
    let limit = BootTime::of(context, job)?.after(failures);
    let _watching = Watching(context, job);
    context.boots.with(job.node, |boot| {
        boot.progress_at = Instant::now();
        boot.is_awaited = true;
    });
    let mut stalled = Box::pin(until_stalled(context, job, limit));
    let evidence = tokio::select! {
        biased;
        arrived = arrival => {
            job.log(&format!("booted: {}", evidence(context, job).summary()));
            job.failed_boots.store(0, Ordering::Relaxed);
            job.clear_retry();
            deadline::allow(context, job, MARGIN).await;
            return Ok(Ok(arrived));
        }
        stalled = &mut stalled => stalled.map(|()| evidence(context, job))?,
        never = show(context, job) => match never {},
    };
    job.failed_boots.store(failures + 1, Ordering::Relaxed);
    let note = format!("boot {} did not finish: {}", failures + 1, evidence.summary());
    job.explain_timeout(evidence.explanation());
    read_back::note(context, job, note).await?;
    Ok(Err(Box::new(evidence)))
}

fn evidence(context: &Context, job: &Job) -> Evidence {
    let mut evidence = context.boots.with(job.node, |boot| boot.evidence.clone());
    context.cluster.replica.look(|state| {
        let Some(node) = state.node(job.node) else { return };
        evidence.conflict.clone_from(&node.machine.lookup_conflict);
        evidence.sent_to = node.agent.as_ref().map(|_| context.boots.conductor_address.clone());
    });
    evidence
}

async fn show(context: &Context, job: &Job) -> std::convert::Infallible {
    loop {
        let evidence = evidence(context, job);
        let is_silent = context.boots.with(job.node, |it| it.progress_at.elapsed() >= SILENCE);
        let text = if is_silent { evidence.outlook() } else { evidence.summary() };
        context.progress.note_boot(job.node, Some(text));
        sleep(SHOW_INTERVAL).await;
    }
}

/// Returns after a reading of the BMC, so that no stage is missed that it has just reached.
async fn until_stalled(context: &Context, job: &Job, limit: Duration) -> Result<(), Failure> {
    let interval = (limit / 5).clamp(Duration::from_secs(1), POLL_INTERVAL_MAX);
    let idle = || context.boots.with(job.node, |boot| boot.progress_at.elapsed());
    let mut logged = String::new();
    let mut reading = Reading::Answered;
    // A BMC that restarts cannot show the progress that the machine makes meanwhile.
    while idle() < limit || (reading == Reading::Unreadable && idle() < limit + MARGIN) {
        let left = limit.checked_sub(idle()).unwrap_or(interval);
        if needs_time(&*node_of(context, job)?, BootTime::of(context, job)?) {
            deadline::allow(context, job, left + MARGIN).await;
        }
        sleep(interval.min(left)).await;
        read_contacts(context, job).await?;
        // Each rejected login counts towards a lockout.
        if reading != Reading::Rejected(node_of(context, job)?.spec.driver_info.clone()) {
            reading = read_machine(context, job, idle() >= limit).await?;
        }
        let summary = evidence(context, job).summary();
        if summary != logged {
            job.log(&format!("booting: {summary}"));
            logged = summary;
        }
    }
    Ok(())
}

/// The result of a reading of the BMC.
#[derive(Debug, PartialEq, Eq)]
enum Reading {
    /// With a status, or with an error that is not transient.
    Answered,
    Unreadable,
    /// The login in this `driver_info` is wrong.
    Rejected(JsonMap),
}

async fn read_machine(context: &Context, job: &Job, is_last: bool) -> Result<Reading, Failure> {
    let node = node_of(context, job)?;
    let bmc = bmc(context, job)?;
    let status = bmc.boot_status().await;
    let uses_medium = is_last && status.is_ok() && node.spec.boot_interface().is_virtual_media();
    let has_medium = if uses_medium { bmc.has_medium().await.ok().flatten() } else { None };
    // A BMC that has restarted shows no stage until the firmware reports the next one.
    let had_stage = context.boots.with(job.node, |boot| boot.stage.is_some());
    let reading = match &status {
        Ok(status) if had_stage && status.stage.is_none() => Reading::Unreadable,
        Err(error) if error.is_retryable() => Reading::Unreadable,
        Err(error) if error.is_login_rejected() => Reading::Rejected(node.spec.driver_info.clone()),
        Ok(_) | Err(_) => Reading::Answered,
    };
    context.boots.with(job.node, |boot| {
        let stage = status.as_ref().ok().and_then(|it| it.stage.clone());
        if stage.is_some() && stage != boot.stage {
            boot.note_sign(&stage);
            boot.stage = stage;
        }
        boot.evidence.status = Some(status.map_err(|error| chain(&error)));
        boot.evidence.has_medium = has_medium;
    });
    Ok(reading)
}

async fn read_contacts(context: &Context, job: &Job) -> Result<(), Failure> {
    let spec = &node_of(context, job)?.spec;
    let is_shared = !spec.owner.is_empty() || !spec.lessee.is_empty();
    let contacts = context.boots.contacts(job.node).await;
    context.boots.with(job.node, |boot| boot.add_contacts(contacts, is_shared));
    Ok(())
}
