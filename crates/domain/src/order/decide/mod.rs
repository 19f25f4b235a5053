//! Routes an order to its action, checks its conditions, and binds its deployment to a disk and
//! to its content.

pub(crate) mod occupant;
pub(crate) mod operation;
pub(crate) mod provision;

use crate::bmc::decide::{management, power};
use crate::boot;
use crate::deployment::decide::stage;
use crate::deployment::{DeployInterface, Deployment, ImageDownloadSource};
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::{known, versioned};
use crate::machine::{Command, Event, State, Subject};
use crate::model::{Cause, ErrorKind, RequestError, Topic};
use crate::node::Node;
use crate::order::rules::expectation;
use crate::order::{
    Action, AllocationCondition, Conditions, Content, DeployOrder, Order, PreviewCondition,
};

pub(crate) fn decide(state: &State, command: &Command, order: &Order) -> Decision {
    let Order { node, action, conditions, .. } = order;
    act(state, command, order).map_err(|refused| match state.node(*node) {
        Some(node) if !matches!(action, Action::Management(_)) => {
            with_lost_race(state, node, conditions, refused)
        }
        Some(_) | None => refused,
    })
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other actions are provision verbs")]
fn act(state: &State, command: &Command, order: &Order) -> Decision {
    let node = versioned(state, order.node, order.conditions.version)?;
    match &order.action {
        Action::Stage(staged) => stage::request(state, command, node, &staged.spec),
        Action::Power { target, limit_seconds, boot_device } => {
            power::request(state, node, *target, *limit_seconds, *boot_device)
        }
        Action::Management(change) => management::request(state, node, change),
        Action::Manage if !order.keeps_offer => {
            let mut events = provision::decide(state, command, node, &Action::Manage)?;
            let mark = crate::fitness::decide::withdrawn(state, node);
            events.extend(mark.map(|event| (Subject::Node(node.id), event)));
            Ok(events)
        }
        verb => provision::decide(state, command, node, verb),
    }
}

/// The winner of a race may have changed the node's state already. The loser's order is then
/// rejected for that state, and its conditions tell the cause.
fn with_lost_race(
    state: &State,
    node: &Node,
    conditions: &Conditions,
    refused: RequestError,
) -> RequestError {
    if refused.invalid().is_some() {
        return refused;
    }
    let is_for_state =
        matches!(refused.kind(), ErrorKind::IllegalTransition { .. } | ErrorKind::Busy { .. });
    let needs_free_node = conditions.allocation == Some(AllocationCondition::Unallocated);
    match state.check_allocation(node, conditions.allocation) {
        Err(unmet) => refused.because(unmet.cause()),
        Ok(()) if !is_for_state => refused,
        Ok(()) if conditions.preview.is_some() => refused.because(Cause::PreviewOutdated),
        Ok(()) if needs_free_node && node.deployment.is_some() => refused.because(Cause::NodeInUse),
        Ok(()) => refused,
    }
}

/// Refuses an order whose node does not have the allocation that it asks for.
pub(crate) fn check_allocation(state: &State, order: &Order) -> Result<(), RequestError> {
    let node = known(state, order.node)?;
    state.check_allocation(node, order.conditions.allocation).map_err(|unmet| {
        RequestError::of_node(&node.label(), unmet.cause(), format!("{unmet}; nothing was done"))
    })
}

/// Checks the remaining conditions, and adds the events that bind the order.
pub(crate) fn bind(
    state: &State,
    order: &Order,
    events: &mut Vec<(Subject, Event)>,
) -> Result<(), RequestError> {
    let node = known(state, order.node)?;
    if let Some(replaced) = order.conditions.replaces
        && node.deployment.as_ref().is_none_or(|own| own.id != replaced)
    {
        let reason = "got another deployment while this request was checked; review it";
        return Err(RequestError::of_node(&node.label(), Cause::DeploymentChanged, reason));
    }
    if let Some(deployment) = order.action.deployment() {
        bind_deployment(state, node, deployment, events);
    }
    match &order.conditions.preview {
        Some(PreviewCondition::Refused(refusal)) => return Err(refusal.clone()),
        Some(PreviewCondition::Confirmed(expected)) => {
            events.extend(expectation::confirm(state, events, expected)?);
        }
        None => {}
    }
    Ok(())
}

/// Binds the deployment that `events` request to its content, its disk and its options.
pub(crate) fn bind_deployment(
    state: &State,
    node: &Node,
    order: &DeployOrder,
    events: &mut Vec<(Subject, Event)>,
) {
    let mut added = Vec::new();
    // Such an adoption describes another system than the one that the node has on record.
    let starts_anew = events.iter().any(|(_, event)| matches!(event, Event::DeploymentCleared {}));
    for (_, event) in events.iter_mut() {
        let (Event::DeploymentRequested { deployment } | Event::StagingRequested { deployment }) =
            event
        else {
            continue;
        };
        deployment.manifest_digest = match &node.deployment {
            Some(repeated) if order.is_repeat => repeated.manifest_digest.clone(),
            Some(_) | None => order.manifest_digest.clone(),
        };
        deployment.member = state.member_of(node).map(Box::new);
        added.extend(pin_content(&order.content, node, deployment));
        if let message @ Some(_) = order.first_boot_warning.clone() {
            added.push(Event::WarningChanged { topic: Topic::FirstBoot, message });
        }
        if !starts_anew
            && let Some(disk) = state.storage(node.id).kept_disk(node, &order.reset, deployment)
        {
            added.push(Event::RootDiskChosen { disk: Box::new(disk), is_kept: true, left: None });
        }
    }
    added.extend(boot::decide::requested(node, order, events));
    events.extend(added.into_iter().map(|event| (Subject::Node(node.id), event)));
}

/// Makes a new deployment one of this content.
fn pin_content(content: &Content, node: &Node, deployment: &mut Deployment) -> Option<Event> {
    let spec = &mut deployment.spec;
    if let (Some(image), Some(checksum)) = (&mut spec.image, &content.checksum) {
        if spec.deploy_interface == DeployInterface::Direct
            && spec.image_download_source == ImageDownloadSource::Http
        {
            // The agent verifies only after the write, so the checksum file is read again before.
            return Some(Event::SourceResolved { checksum: checksum.clone() });
        }
        image.checksum = Some(checksum.clone());
    }
    if spec.deploy_interface == DeployInterface::Bootc {
        deployment.container.clone_from(&content.container);
    } else if [DeployInterface::Direct, DeployInterface::Ansible].contains(&spec.deploy_interface)
        && spec.image_download_source == ImageDownloadSource::Local
    {
        deployment.image = content.image_for(node, spec).cloned();
    }
    None
}
