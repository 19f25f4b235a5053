//! The BMC itself: its restart, and its event subscriptions (DSP0268, `Manager`, `EventService`).

use std::time::Duration;

use reqwest::StatusCode;
use serde_json::{Map, Value, json};

use super::action::Action;
use super::answer::Request;
use super::resource::Resource;
use super::service::Service;
use crate::poll::until;
use crate::{FenceCheck, HardwareError, Subscriptions, unclaimed};

/// How long a BMC may keep answering after it has accepted a restart, and how long it may take to
/// return.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(120);
const RETURN_TIMEOUT: Duration = Duration::from_secs(900);

/// The properties of a subscription that are shown. Its HTTP headers hold secrets.
const SHOWN: [&str; 5] = ["Id", "Context", "Protocol", "Destination", "EventTypes"];

pub(super) async fn restart(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let manager = service.required_manager(system).await?;
    let action = Action::required(&manager, "#Manager.Reset")?.with_info(service).await?;
    let reset = if action.allows("ResetType", "GracefulRestart") {
        "GracefulRestart"
    } else {
        "ForceRestart"
    };
    let request = service
        .post(&action.target, &json!({"ResetType": reset}), entitled)
        .await?
        .accepted()?
        .request;
    await_return(service, system, &manager, &request).await
}

/// Waits until the BMC has restarted after `request`. `manager` precedes that.
pub(super) async fn await_return(
    service: &Service,
    system: &Resource,
    manager: &Resource,
    request: &Request,
) -> Result<(), HardwareError> {
    let is_up = || async { service.get(&system.path).await.is_ok() };
    let has_restarted = || async {
        let now = service.get(&manager.path).await.ok();
        Ok(now
            .is_none_or(|it| it.label("/LastResetTime") != manager.label("/LastResetTime"))
            .then_some(()))
    };
    if until(SHUTDOWN_TIMEOUT, has_restarted).await?.is_none() {
        let seconds = SHUTDOWN_TIMEOUT.as_secs();
        return Err(request
            .failed(format!("accepted, but the BMC has not restarted after {seconds} s"), false));
    }
    let late = || {
        request.failed(
            format!("accepted, but the BMC is not back after {} s", RETURN_TIMEOUT.as_secs()),
            false,
        )
    };
    until(RETURN_TIMEOUT, || async { Ok(is_up().await.then_some(())) }).await?.ok_or_else(late)
}

pub(super) async fn subscriptions(
    service: &Service,
    operation: Subscriptions<'_>,
) -> Result<Value, HardwareError> {
    let events = service.required(&service.root().await?, "/EventService").await?;
    let collection = service.required(&events, "/Subscriptions").await?;
    let path_of = |id: &str| {
        let is_id =
            id.chars().any(|letter| letter != '.') && !id.contains(['/', '\\', '?', '#', '%']);
        let path = is_id.then(|| format!("{}/{id}", collection.path.trim_end_matches('/')));
        path.ok_or_else(|| {
            collection.request.failed(format!("`{id}` is not the id of a subscription"), false)
        })
    };
    match operation {
        Subscriptions::List => Ok(collection.body),
        Subscriptions::Get(id) => Ok(shown(&service.get(&path_of(id)?).await?)),
        Subscriptions::Delete(id) => {
            let answer = service.delete(&path_of(id)?, &unclaimed).await?;
            if answer.status != StatusCode::NOT_FOUND {
                answer.accepted()?;
            }
            Ok(Value::Null)
        }
        Subscriptions::Create(properties) => create(service, &collection, properties).await,
    }
}

async fn create(
    service: &Service,
    collection: &Resource,
    properties: &Map<String, Value>,
) -> Result<Value, HardwareError> {
    let mut body = Map::from_iter([
        ("Protocol".to_owned(), json!("Redfish")),
        ("Context".to_owned(), json!("")),
    ]);
    body.insert("EventTypes".to_owned(), json!(["Alert"]));
    body.extend(properties.clone());
    let mut answer = service.post(&collection.path, &body.clone().into(), &unclaimed).await?;
    // The property is deprecated, and newer BMCs refuse it.
    if answer.is_bad_request()
        && answer.mentions(&["EventTypes"])
        && !properties.contains_key("EventTypes")
    {
        body.remove("EventTypes");
        answer = service.post(&collection.path, &body.into(), &unclaimed).await?;
    }
    let answer = answer.accepted()?;
    let created = answer.json();
    let path = created["@odata.id"].as_str().or(answer.location.as_deref());
    let path = path.ok_or_else(|| {
        answer.request.failed("accepted, but without the subscription's location", false)
    })?;
    Ok(shown(&service.get(path).await?))
}

fn shown(subscription: &Resource) -> Value {
    SHOWN.iter().filter_map(|key| Some((*key, subscription.body.get(key)?.clone()))).collect()
}
