//! Notices an installer that has started, and will never report its end.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_proto::v1::Progress;
use tokio::time::{Instant, sleep, timeout};

use crate::boots::Heard;
use crate::steps::common::context::{Context, read, try_bmc};
use crate::steps::common::job::{Failure, Job};

const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// The end of an installation may be recorded just after the first reading.
const OFF_READINGS: u32 = 2;

/// Shows the installer's progress, and returns once the machine is off or the installer is silent.
///
/// Silence counts only after this conductor has heard a report that promises more. It has not if an
/// older conductor served the kickstart, or if the installer cannot reach it.
pub(crate) async fn until_lost(context: &Context, job: &Job) -> Failure {
    let silence = context.settings.limits.silence();
    // An agent would be booted again. An installation is lost, so it gets more time.
    let limit = silence.saturating_mul(2);
    let interval = (silence / 4).clamp(Duration::from_secs(1), POLL_INTERVAL_MAX);
    let began = Instant::now();
    let mut off_readings = 0;
    loop {
        sleep(interval).await;
        let is_on = timeout(POLL_INTERVAL_MAX, async { try_bmc(context, job)?.is_on().await });
        match is_on.await {
            Ok(Ok(true)) => off_readings = 0,
            Ok(Ok(false)) => off_readings += 1,
            Ok(Err(_)) | Err(_) => {}
        }
        let heard = last_heard(context, job);
        let cause = match &heard {
            _ if off_readings >= OFF_READINGS => {
                "the machine has lost power during the installation".to_owned()
            }
            Some(heard) if heard.at.max(began).elapsed() > limit => format!(
                "the installer has been silent for {} s; the machine has hung, restarted or lost \
                 its network",
                heard.at.elapsed().as_secs()
            ),
            Some(heard) => {
                note_progress(context, job, &heard.message);
                continue;
            }
            None => continue,
        };
        let log = heard.map(|it| it.message).filter(|it| !it.is_empty());
        let log = log.map(|it| format!("; its last report: {it}")).unwrap_or_default();
        return Failure::new(Reason::InstallerFailed, cause + &log);
    }
}

fn last_heard(context: &Context, job: &Job) -> Option<Heard> {
    let heard = context.boots.installer(job.node)?;
    let is_own = read(context, job, |_, node| {
        node.agent.as_ref().is_some_and(|it| it.token_digest == heard.token_digest)
    });
    is_own.ok()?.then_some(heard)
}

/// The report's lines are joined by `|`.
fn note_progress(context: &Context, job: &Job, report: &str) {
    let line = report.rsplit('|').next().unwrap_or_default().trim();
    if !line.is_empty() {
        let message = line.to_owned();
        let step = job.step.to_string();
        context.progress.note(job.node, Progress { step, message, ..Progress::default() });
    }
}
