//! Asynchronous operations (DSP0266 12.2).

use std::sync::OnceLock;
use std::time::Duration;

use reqwest::StatusCode;
use serde_json::Value;
use tokio::time::Instant;

use super::answer::Answer;
use super::service::Service;
use crate::poll::until;
use crate::{HardwareError, StagedTask};

/// The limit for firmware and storage tasks. The step's own deadline is usually earlier.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// A task that has not started after this long is taken to wait for a restart of the machine.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// iDRAC reports an import that changes nothing as a failure.
const UNCHANGED_MESSAGES: [&str; 2] = ["SYS069", "No changes were applied"];

#[derive(Debug, PartialEq, Eq)]
enum State {
    Queued,
    /// It says that it waits for a restart.
    Scheduled,
    Running,
    Done,
}

/// The path of the task that a response has started, if it has.
pub(super) fn started_by(answer: &Answer) -> Option<String> {
    let task: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let own_path = task["@odata.id"].as_str().filter(|_| task.get("TaskState").is_some());
    let path = own_path.or(answer.location.as_deref()).or_else(|| task["@odata.id"].as_str());
    path.filter(|_| answer.status == StatusCode::ACCEPTED || own_path.is_some()).map(str::to_owned)
}

/// Checks a response, and waits for the end of its task if it has one.
pub(super) async fn finish(
    service: &Service,
    answer: Answer,
    limit: Duration,
) -> Result<(), HardwareError> {
    match started_by(&answer.accepted()?) {
        Some(path) => wait(service, &path, limit).await,
        None => Ok(()),
    }
}

/// Waits for the end of a task.
pub(super) async fn wait(
    service: &Service,
    path: &str,
    limit: Duration,
) -> Result<(), HardwareError> {
    let look = || async { Ok((state(service, path).await? == State::Done).then_some(())) };
    until(limit, look).await?.ok_or_else(|| late(service, path, limit))
}

/// Like [`finish`], but returns a task that cannot end before the machine restarts.
pub(super) async fn finish_or_stage(
    service: &Service,
    answer: Answer,
) -> Result<Option<StagedTask>, HardwareError> {
    let Some(path) = started_by(&answer.accepted()?) else { return Ok(None) };
    let queued_since = OnceLock::new();
    let look = || async {
        Ok(match state(service, &path).await? {
            State::Done => Some(None),
            State::Queued if queued_since.get_or_init(Instant::now).elapsed() < START_TIMEOUT => {
                None
            }
            State::Queued | State::Scheduled => Some(Some(StagedTask(path.clone()))),
            State::Running => None,
        })
    };
    until(LONG_TIMEOUT, look).await?.ok_or_else(|| late(service, &path, LONG_TIMEOUT))
}

fn late(service: &Service, path: &str, limit: Duration) -> HardwareError {
    service
        .request(&reqwest::Method::GET, path)
        .failed(format!("the task has not ended after {} s", limit.as_secs()), true)
}

/// A BMC that updates itself is unreachable for a while, and may have forgotten the task when it is back.
async fn state(service: &Service, path: &str) -> Result<State, HardwareError> {
    let answer = match service.look_at(path).await {
        Ok(answer) if [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&answer.status) => {
            return Ok(State::Done);
        }
        answer => answer.and_then(Answer::accepted),
    };
    match answer {
        Ok(answer) => state_in(&answer),
        Err(error) if error.is_retryable() => Ok(State::Running),
        Err(error) => Err(error),
    }
}

fn state_in(answer: &Answer) -> Result<State, HardwareError> {
    let task: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let messages = task["Messages"].as_array().into_iter().flatten();
    let messages: Vec<_> = messages
        .filter_map(|it| it["Message"].as_str().or_else(|| it["MessageId"].as_str()))
        .collect();
    let failed = |how: &str| {
        let colon = if messages.is_empty() { "" } else { ": " };
        Err(answer
            .request
            .failed(format!("the task ended as {how}{colon}{}", messages.join("; ")), false))
    };
    let is_scheduled = task["Oem"]["Dell"]["JobState"] == "Scheduled"
        || messages
            .last()
            .is_some_and(|message| message.to_ascii_lowercase().contains("scheduled"));
    match task["TaskState"].as_str() {
        Some("Completed" | "Exception") if answer.mentions(&UNCHANGED_MESSAGES) => Ok(State::Done),
        Some("Completed") if task["TaskStatus"] == "Critical" => failed("Completed, but Critical"),
        Some("Completed") => Ok(State::Done),
        Some(state @ ("Exception" | "Killed" | "Cancelled")) => failed(state),
        Some(_) if is_scheduled => Ok(State::Scheduled),
        Some("Pending" | "Starting") => Ok(State::Queued),
        // An interrupted task, too, is expected to resume.
        Some(_) => Ok(State::Running),
        None if answer.status == StatusCode::ACCEPTED => Ok(State::Running),
        None => Ok(State::Done),
    }
}
