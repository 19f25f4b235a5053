//! Follows a firmware update while the BMC writes it.

use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::{Instant, sleep};

use super::answer::Answer;
use super::resource::Resource;
use super::service::Service;
use super::task::{self, State};
use crate::poll::PAUSE_MAX;
use crate::{HardwareError, Traces, Update, Written};

/// Updates of some network cards stay in the queue until a restart, without saying so.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The time in which an iLO starts an update that has no task.
const START_TIMEOUT: Duration = Duration::from_secs(60);

const ILO_BUSY_STATES: [&str; 4] = ["Uploading", "Verifying", "Writing", "Updating"];

/// A property of iLO's flash engine; empty on other BMCs.
fn ilo(updates: &Resource, property: &str) -> String {
    ["Hpe", "Hp"].map(|vendor| updates.label(&format!("/Oem/{vendor}/{property}"))).concat()
}

/// The update that `answer` has started. `updates` precedes the request.
pub(super) fn started(updates: &Resource, answer: Answer) -> Result<Update, HardwareError> {
    let answer = answer.accepted()?;
    let task = task::started_by(&answer);
    if task.is_none() && answer.status == StatusCode::ACCEPTED && ilo(updates, "State").is_empty() {
        return Err(answer.request.failed("accepted, but without a task", false));
    }
    Ok(Update::Started(task))
}

/// The paths of the BMC's tasks.
async fn task_paths(service: &Service, root: &Resource) -> Result<Vec<String>, HardwareError> {
    let Some(owner) = service.linked(root, "/Tasks").await? else { return Ok(Vec::new()) };
    match service.linked(&owner, "/Tasks").await? {
        Some(collection) => service.member_paths(collection).await,
        None => Ok(Vec::new()),
    }
}

fn id_in(path: &str) -> String {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or_default().to_owned()
}

async fn flash_state(service: &Service, root: &Resource) -> Result<String, HardwareError> {
    let updates = service.linked(root, "/UpdateService").await?;
    Ok(updates.map(|it| ilo(&it, "State")).unwrap_or_default())
}

/// See [`crate::Bmc::update_traces`].
pub(super) async fn traces(service: &Service) -> Result<Traces, HardwareError> {
    let root = service.root().await?;
    let tasks = task_paths(service, &root).await?.iter().map(|it| id_in(it)).collect();
    Ok(Traces { state: flash_state(service, &root).await?, tasks })
}

/// See [`crate::Bmc::find_update`].
pub(super) async fn find(
    service: &Service,
    before: &Traces,
) -> Result<Option<Update>, HardwareError> {
    let root = service.root().await?;
    let mut paths = task_paths(service, &root).await?;
    paths.retain(|path| !before.tasks.contains(&id_in(path)));
    let is_update = |it: &Resource| {
        let dell = it.label("/Oem/Dell/JobType");
        (dell.is_empty() || dell.contains("Update"))
            && !task::is_of_another_action(&it.body)
            && !matches!(task::state_of(&it.body), State::Failed(_))
    };
    if let Some(task) = service.each(&paths).await?.into_iter().find(is_update) {
        return Ok(Some(Update::Started(Some(task.path))));
    }
    let state = flash_state(service, &root).await?;
    let has_started =
        ILO_BUSY_STATES.contains(&state.as_str()) || (state == "Complete" && state != before.state);
    Ok(has_started.then_some(Update::Started(None)))
}

/// See [`crate::Bmc::follow_update`].
pub(super) async fn follow(
    service: &Service,
    task: Option<&str>,
    before: &Traces,
) -> Result<Written, HardwareError> {
    if let Some(path) = task {
        return task::until_written(service, path.to_owned(), QUEUE_TIMEOUT).await;
    }
    let path = service.required(&service.root().await?, "/UpdateService").await?.path;
    // iLO shows the result of the previous update until this one starts.
    let mut stale = before.state.as_str();
    let began = Instant::now();
    loop {
        let is_late = began.elapsed() >= START_TIMEOUT;
        match service.get(&path).await {
            Err(error) if error.is_retryable() => {}
            Err(error) => return Err(error),
            Ok(now) => match ilo(&now, "State").as_str() {
                state if ILO_BUSY_STATES.contains(&state) => stale = "",
                "" => return Ok(Written { is_unobserved: true, ..Written::default() }),
                state if !is_late && (state == stale || (state == "Idle" && !stale.is_empty())) => {
                }
                "Error" => {
                    let text =
                        format!("the update ended as Error {}", ilo(&now, "Result/MessageId"));
                    return Err(now.request.failed(text.trim_end(), false));
                }
                state => {
                    return Ok(Written { is_confirmed: state == "Complete", ..Written::default() });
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
