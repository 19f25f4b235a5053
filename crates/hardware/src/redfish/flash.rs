//! Follows a firmware update while the BMC writes it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::{Instant, sleep};

use super::answer::Answer;
use super::resource::Resource;
use super::service::Service;
use super::task::{self, State};
use super::update;
use crate::poll::PAUSE_MAX;
use crate::{HardwareError, StagedTask};

/// Updates of some network cards stay in the queue until a restart, without saying so.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The time in which an update without a task must show some activity.
const START_TIMEOUT: Duration = Duration::from_secs(60);

const ILO_BUSY_STATES: [&str; 4] = ["Uploading", "Verifying", "Writing", "Updating"];

/// A property of iLO's flash engine; empty on other BMCs.
fn ilo(updates: &Resource, property: &str) -> String {
    ["Hpe", "Hp"].map(|vendor| updates.label(&format!("/Oem/{vendor}/{property}"))).concat()
}

/// Waits for the update that `answer` has started. `updates` and `before` precede the request.
pub(super) async fn follow(
    service: &Service,
    updates: &Resource,
    before: &[update::Component],
    answer: Answer,
) -> Result<Option<StagedTask>, HardwareError> {
    service.has_completed_task.store(false, Ordering::Relaxed);
    let answer = answer.accepted()?;
    if task::started_by(&answer).is_some() {
        return task::finish_or_stage(service, answer, QUEUE_TIMEOUT).await;
    }
    // iLO shows the result of the previous update until this one starts.
    let mut stale = ilo(updates, "State");
    if answer.status == StatusCode::ACCEPTED && stale.is_empty() {
        return Err(answer.request.failed("accepted, but without a task", false));
    }
    let sent = Instant::now();
    loop {
        let is_late = sent.elapsed() >= START_TIMEOUT;
        match service.get(&updates.path).await {
            Err(error) if error.is_retryable() => {}
            Err(error) => return Err(error),
            Ok(now) => match ilo(&now, "State").as_str() {
                state if ILO_BUSY_STATES.contains(&state) => stale.clear(),
                "" if is_late => return Ok(None),
                "" => {
                    if update::components(service, &now)
                        .await
                        .is_ok_and(|it| update::has_new_version(before, &it))
                    {
                        return Ok(None);
                    }
                }
                state if !is_late && (state == stale || (state == "Idle" && !stale.is_empty())) => {
                }
                "Error" => {
                    let text =
                        format!("the update ended as Error {}", ilo(&now, "Result/MessageId"));
                    return Err(answer.request.failed(text.trim_end(), false));
                }
                state => {
                    service.has_completed_task.store(state == "Complete", Ordering::Relaxed);
                    return Ok(None);
                }
            },
        }
        sleep(PAUSE_MAX).await;
    }
}

/// See [`crate::Bmc::running_update`].
pub(super) async fn running(service: &Service) -> Result<Option<String>, HardwareError> {
    let root = service.root().await?;
    if let Some(updates) = service.linked(&root, "/UpdateService").await? {
        let state = ilo(&updates, "State");
        if ILO_BUSY_STATES.contains(&state.as_str()) {
            return Ok(Some(format!("{} is in state {state}", updates.path)));
        }
    }
    for (link, collection) in [("/Tasks", "/Tasks"), ("/JobService", "/Jobs")] {
        let Some(owner) = service.linked(&root, link).await? else { continue };
        for entry in service.members(&owner, collection).await? {
            let words = ["/Id", "/Name", "/Payload/TargetUri"]
                .map(|it| entry.label(it))
                .concat()
                .to_ascii_lowercase();
            let is_update = ["update", "firmware"].iter().any(|word| words.contains(word));
            // Lists also keep tasks that were interrupted or suspended long ago.
            let is_active = ["/TaskState", "/JobState"]
                .iter()
                .any(|it| ["Running", "Starting"].contains(&entry.label(it).as_str()));
            if is_update && is_active && task::state_of(&entry.body) == State::Running {
                return Ok(Some(format!("{} is running", entry.path)));
            }
        }
    }
    Ok(None)
}
