//! Asynchronous operations: tasks (DSP0266 12.2), and the jobs that continue them.

use std::time::Duration;

use bessemer_runtime::Backoff;
use reqwest::StatusCode;
use serde_json::Value;
use tokio::time::Instant;

use super::answer::Answer;
use super::history::RECOVERY_TIMEOUT;
use super::resource::same_path;
use super::service::{Service, own_path};
use crate::poll::{PAUSE, PAUSE_MAX};
use crate::{Activation, HardwareError, StagedTask, Written};

/// The limit for firmware and storage tasks. The step's own deadline is usually earlier.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// A BMC may announce a task or a job well before it serves it.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(30);

/// A task that was served is gone once it has been missing for this long.
const VANISH_TIMEOUT: Duration = Duration::from_secs(5);

/// The states of a job that waits for a restart. All but the first are Dell's.
const SCHEDULED_STATES: [&str; 3] = ["Scheduled", "UserIntervention", "RebootPending"];

/// iDRAC reports an import that changes nothing as a failure.
const UNCHANGED_MESSAGES: [&str; 2] = ["SYS069", "No changes were applied"];

/// Messages of the DMTF registries by which an operation asks for a restart.
const RESTART_MESSAGES: [&str; 3] = [".AwaitToUpdate", ".AwaitToActivate", ".ResetRequired"];

/// Lenovo's message for the same, in a task that has ended.
const LENOVO_RESTART_MESSAGE: &str = ".PayloadActivationRequired";

/// Words in such a message that ask for the removal of all power.
const POWER_CYCLE_WORDS: [&str; 4] = ["ac power", "ac cycle", "a/c", "aux power"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum State {
    Queued,
    /// It reports that it waits for a restart.
    Scheduled,
    /// bmcweb has staged the image. The task may never end.
    Paused,
    Running,
    /// The job at this path does the work.
    Continued(String),
    Done,
    /// It has ended, but confirms no update.
    Unconfirmed,
    Failed(String),
}

/// The path of the task or job that a response has started, if it has.
pub(super) fn started_by(answer: &Answer) -> Option<String> {
    let body = answer.json();
    let listed_path = body["@odata.id"].as_str().filter(|_| state_name(&body).is_some());
    let path = listed_path.or(answer.location.as_deref()).or_else(|| body["@odata.id"].as_str());
    let is_task = |path: &&str| {
        answer.status == StatusCode::ACCEPTED
            || listed_path.is_some()
            || ["/TaskService/", "/Jobs/"].iter().any(|part| path.contains(part))
    };
    path.filter(is_task).or_else(|| job_of(&body)).map(own_path)
}

/// Checks a response, and waits for the end of its task if it has one.
pub(super) async fn finish(
    service: &Service,
    answer: Answer,
    limit: Duration,
) -> Result<(), HardwareError> {
    match started_by(&answer.accepted()?) {
        Some(path) => follow(service, path, limit, None, APPEAR_TIMEOUT).await.map(drop),
        None => Ok(()),
    }
}

/// Waits for the end of a task that was served before. Returns whether it reports success.
pub(super) async fn wait(
    service: &Service,
    path: &str,
    limit: Duration,
) -> Result<bool, HardwareError> {
    Ok(follow(service, path.to_owned(), limit, None, VANISH_TIMEOUT).await?.is_confirmed)
}

/// Like [`finish`], but returns a task that waits for a restart of the machine: one that says so,
/// or has stayed in the queue for `start_timeout`.
pub(super) async fn finish_or_stage(
    service: &Service,
    answer: Answer,
    start_timeout: Duration,
) -> Result<Option<StagedTask>, HardwareError> {
    let Some(path) = started_by(&answer.accepted()?) else { return Ok(None) };
    Ok(until_written(service, path, start_timeout).await?.staged)
}

/// [`finish_or_stage`] for the task at `path`.
pub(super) async fn until_written(
    service: &Service,
    path: String,
    start_timeout: Duration,
) -> Result<Written, HardwareError> {
    follow(service, path, LONG_TIMEOUT, Some(start_timeout), APPEAR_TIMEOUT).await
}

async fn follow(
    service: &Service,
    mut path: String,
    limit: Duration,
    start_timeout: Option<Duration>,
    mut absence_timeout: Duration,
) -> Result<Written, HardwareError> {
    let failed = |path: &str, text: String, retryable| {
        let request = service.request(&reqwest::Method::GET, path);
        request.failed(request.masked(&text), retryable)
    };
    let deadline = Instant::now() + limit;
    let mut backoff = Backoff::new(PAUSE, PAUSE_MAX);
    let mut last_active = Instant::now();
    let mut written = Written::default();
    while Instant::now() < deadline {
        let (state, demand) = read(service, &path).await?.unzip();
        written.demand = demand.flatten().or(written.demand);
        if state.is_some() {
            absence_timeout = VANISH_TIMEOUT;
        }
        match state {
            None if last_active.elapsed() < absence_timeout => {}
            None if last_active.elapsed() < RECOVERY_TIMEOUT && is_listed(service, &path).await => {
            }
            // A BMC that has updated itself may have lost the task. Callers read the result back.
            None | Some(State::Unconfirmed) => return Ok(written),
            Some(State::Done) => return Ok(Written { is_confirmed: true, ..written }),
            Some(State::Failed(text)) => return Err(failed(&path, text, false)),
            Some(State::Continued(job)) if same_path(&job, &path) => return Ok(written),
            Some(State::Continued(job)) => {
                path = job;
                absence_timeout = APPEAR_TIMEOUT;
                last_active = Instant::now();
            }
            Some(State::Scheduled | State::Paused) if start_timeout.is_some() => {
                return Ok(Written { staged: Some(StagedTask(path)), ..written });
            }
            Some(State::Paused) => return Ok(written),
            Some(State::Queued) if start_timeout.is_some_and(|it| last_active.elapsed() >= it) => {
                return Ok(Written { staged: Some(StagedTask(path)), ..written });
            }
            Some(State::Queued | State::Scheduled) => {}
            Some(State::Running) => last_active = Instant::now(),
        }
        backoff.wait().await;
    }
    Err(failed(&path, format!("the task has not ended after {} s", limit.as_secs()), true))
}

/// `None` if the task does not exist. A BMC that updates itself is unreachable for a while.
async fn read(
    service: &Service,
    path: &str,
) -> Result<Option<(State, Option<Activation>)>, HardwareError> {
    let answer = match service.look_at(path).await {
        Ok(answer) if [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&answer.status) => {
            return Ok(None);
        }
        answer => answer.and_then(Answer::accepted),
    };
    let answer = match answer {
        Err(error) if error.is_retryable() => return Ok(Some((State::Running, None))),
        answer => answer?,
    };
    let body = answer.json();
    // A web server that starts before its Redfish service responds with pages.
    let is_cut = body.is_null() && answer.mentions(&["{"]);
    if answer.is_page()
        || is_cut
        || (answer.status == StatusCode::ACCEPTED && state_name(&body).is_none())
    {
        return Ok(Some((State::Running, None)));
    }
    // A task monitor ends with the response of the operation itself.
    let is_success =
        answer.status == StatusCode::NO_CONTENT || messages(&body).any(|it| has_id(it, ".Success"));
    let state = match state_of(&body) {
        State::Failed(_) if answer.mentions(&UNCHANGED_MESSAGES) => State::Done,
        State::Done if state_name(&body).is_none() && !is_success => State::Unconfirmed,
        State::Done if is_of_another_action(&body) => State::Unconfirmed,
        state => state,
    };
    Ok(Some((state, demand_of(&body))))
}

/// The activation that a task's messages ask for. Each names the alternatives for one component.
fn demand_of(body: &Value) -> Option<Activation> {
    let way = |text: &str| {
        let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
        if has(&["automatic", "self-contained"]) {
            Activation::Automatic
        } else if has(&POWER_CYCLE_WORDS) {
            Activation::PowerCycle
        } else if has(&["/managers/"]) {
            Activation::BmcRestart
        } else {
            Activation::ServerRestart
        }
    };
    let demand = |message: &Value| {
        let text = if has_id(message, ".ResetRequired") || has_id(message, LENOVO_RESTART_MESSAGE) {
            message["MessageArgs"].to_string()
        } else if RESTART_MESSAGES.iter().any(|id| has_id(message, id)) {
            message["Resolution"].to_string()
        } else {
            return None;
        };
        text.to_ascii_lowercase().split(" or ").map(way).min()
    };
    // An iDRAC calls it a virtual AC power cycle.
    let texts = messages(body).last().into_iter().chain([&body["Oem"]["Dell"], body]);
    let mut texts = texts.filter_map(|it| it["Message"].as_str());
    let is_waiting = state_of(body) == State::Scheduled;
    let of_dell = (is_waiting && texts.any(|it| it.to_ascii_lowercase().contains("virtual")))
        .then_some(Activation::PowerCycle);
    messages(body).filter_map(demand).chain(of_dell).max().filter(|it| *it != Activation::Automatic)
}

/// Whether a task is not of an update. A BMC that has restarted gives out its numbers again.
pub(super) fn is_of_another_action(body: &Value) -> bool {
    let target = body["Payload"]["TargetUri"].as_str().map(str::to_ascii_lowercase);
    target.is_some_and(|it| !["update", "firmware", "upload"].iter().any(|word| it.contains(word)))
}

/// Whether the collection still lists a task that is not served.
async fn is_listed(service: &Service, path: &str) -> bool {
    let Some((collection, _)) = path.trim_end_matches('/').rsplit_once('/') else { return false };
    let Ok(answer) = service.look_at(collection).await else { return true };
    let body = answer.json();
    let members = body["Members"].as_array().into_iter().flatten();
    members.filter_map(|it| it["@odata.id"].as_str()).any(|it| same_path(it, path))
}

fn state_name(body: &Value) -> Option<&str> {
    body["TaskState"].as_str().or_else(|| body["JobState"].as_str())
}

fn messages(body: &Value) -> impl Iterator<Item = &Value> {
    let lists = [
        &body["Messages"],
        &body["@Message.ExtendedInfo"],
        &body["error"]["@Message.ExtendedInfo"],
    ];
    lists.into_iter().filter_map(Value::as_array).flatten()
}

fn has_id(message: &Value, suffix: &str) -> bool {
    message["MessageId"].as_str().is_some_and(|id| id.ends_with(suffix))
}

fn job_of(body: &Value) -> Option<&str> {
    messages(body).find(|it| has_id(it, ".OperationTransitionedToJob"))?["MessageArgs"][0].as_str()
}

/// The state of a task or a job.
pub(super) fn state_of(body: &Value) -> State {
    let texts: Vec<_> = messages(body)
        .chain([body])
        .filter_map(|it| it["Message"].as_str().or_else(|| it["MessageId"].as_str()))
        .collect();
    let failed = |state: &str| {
        let colon = if texts.is_empty() { "" } else { ": " };
        State::Failed(format!("the task ended as {state}{colon}{}", texts.join("; ")))
    };
    let dell = &body["Oem"]["Dell"];
    let is_real_time = dell["JobType"].as_str().is_some_and(|it| it.starts_with("RealTime"));
    let is_critical = body["TaskStatus"] == "Critical" || body["JobStatus"] == "Critical";
    let has_progress = body["PercentComplete"].as_u64().is_some_and(|it| (1..100).contains(&it));
    let asks_for_restart = texts
        .last()
        .is_some_and(|it| it.to_ascii_lowercase().contains("scheduled"))
        || messages(body).last().is_some_and(|it| RESTART_MESSAGES.iter().any(|id| has_id(it, id)));
    match state_name(body) {
        Some("Completed") if is_critical => failed("Completed, but Critical"),
        None | Some("Completed") => {
            job_of(body).map_or(State::Done, |job| State::Continued(own_path(job)))
        }
        Some(state @ ("Exception" | "Killed" | "Cancelled" | "CompletedWithErrors")) => {
            failed(state)
        }
        Some(state) if state.ends_with("Failed") => failed(state),
        Some(_) if is_real_time => State::Running,
        Some("Stopping") if messages(body).any(|it| has_id(it, ".TaskPaused")) => State::Paused,
        Some(state)
            if SCHEDULED_STATES.iter().any(|it| state == *it || dell["JobState"] == *it) =>
        {
            State::Scheduled
        }
        // One part of a package may wait for a restart while another is written.
        Some("Running") if has_progress => State::Running,
        Some("Running") if asks_for_restart && body["PercentComplete"] != 100 => State::Queued,
        Some(_) if asks_for_restart => State::Scheduled,
        Some("Pending" | "Starting") if !has_progress => State::Queued,
        // An interrupted task, too, is expected to resume.
        Some(_) => State::Running,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_task_that_asks_for_a_restart_is_scheduled() {
        let job =
            json!([{"MessageId": "Update.1.0.OperationTransitionedToJob", "MessageArgs": ["/j"]}]);
        let waits = json!([{"MessageId": "Update.1.0.AwaitToActivate"}]);
        let real_time = json!({"Dell": {"JobState": "Scheduled", "JobType": "RealTimeNoReboot"}});
        let cases = [
            (json!({"TaskState": "Completed", "Messages": job}), State::Continued("/j".into())),
            (json!({"JobState": "Running"}), State::Running),
            (json!({"JobState": "Failed"}), State::Failed("the task ended as Failed".into())),
            (json!({"TaskState": "Pending"}), State::Queued),
            (json!({"TaskState": "Running", "Messages": waits}), State::Queued),
            (json!({"TaskState": "Starting", "PercentComplete": 5}), State::Running),
            (json!({"TaskState": "Pending", "Messages": waits}), State::Scheduled),
            (
                json!({"TaskState": "Running", "PercentComplete": 50, "Messages": waits}),
                State::Running,
            ),
            (json!({"TaskState": "Starting", "Oem": real_time}), State::Running),
        ];
        for (body, state) in cases {
            assert_eq!(state_of(&body), state, "{body}");
        }
    }

    #[test]
    fn a_task_demands_the_least_that_activates_all_of_its_components() {
        let awaits = |ways: &[&str]| {
            let message = |it| json!({"MessageId": "Update.1.0.AwaitToActivate", "Resolution": it});
            json!({"TaskState": "Completed", "Messages": Vec::from_iter(ways.iter().map(message))})
        };
        let dell = |text| json!({"JobState": "UserIntervention", "Message": text});
        let manager = ["/redfish/v1/Managers/1/Actions/Manager.Reset", "GracefulRestart"];
        let reset = json!([{"MessageId": "Base.1.12.ResetRequired", "MessageArgs": manager}]);
        let cases = [
            (awaits(&[]), None),
            (awaits(&["Automatic or AC power cycle"]), None),
            (awaits(&["DC power cycle or AC power cycle"]), Some(Activation::ServerRestart)),
            (awaits(&["System reboot", "AC power cycle"]), Some(Activation::PowerCycle)),
            (dell("A virtual AC cycle is needed."), Some(Activation::PowerCycle)),
            (dell("Job completed, server reboot pending"), None),
            (json!({"TaskState": "Completed", "Messages": reset}), Some(Activation::BmcRestart)),
        ];
        for (body, demand) in cases {
            assert_eq!(demand_of(&body), demand, "{body}");
        }
    }
}
