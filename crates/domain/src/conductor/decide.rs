//! Conductor registration, draining and claims.

use crate::conductor::{Conductor, PublishTarget, Registration};
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{ConductorId, Incarnation};
use crate::model::{ErrorKind, Invalid, RequestError};
use crate::node::Node;

pub(crate) fn register(
    state: &State,
    id: &ConductorId,
    registration: &Registration,
) -> Vec<(Subject, Event)> {
    let same = state
        .conductor(id)
        .is_some_and(|known| known.online && known.registration == *registration);
    if same {
        return Vec::new();
    }
    let registration = Box::new(registration.clone());
    vec![(Subject::Conductor(id.clone()), Event::ConductorRegistered { registration })]
}

pub(crate) fn leave(
    state: &State,
    id: &ConductorId,
    incarnation: Incarnation,
    event: Event,
) -> Decision {
    registered(state, id, incarnation)?;
    Ok(vec![(Subject::Conductor(id.clone()), event)])
}

pub(crate) fn drain(state: &State, id: &ConductorId, force: bool) -> Decision {
    if known(state, id)?.draining {
        return Ok(Vec::new());
    }
    if !force {
        check_successors(state, id)?;
    }
    Ok(vec![(Subject::Conductor(id.clone()), Event::ConductorDrainStarted {})])
}

pub(crate) fn resume(state: &State, id: &ConductorId) -> Decision {
    if !known(state, id)?.draining {
        return Ok(Vec::new());
    }
    Ok(vec![(Subject::Conductor(id.clone()), Event::ConductorDrainEnded {})])
}

pub(crate) fn forget(state: &State, id: &ConductorId) -> Decision {
    if known(state, id)?.online {
        return Err(Invalid::new("conductor", id.as_str(), "is online; stop it first").into());
    }
    let mut events = vec![(Subject::Conductor(id.clone()), Event::ConductorForgotten {})];
    if state.http_url(id).is_some() {
        events.push((Subject::Cluster, Event::HttpUrlChanged { conductor: id.clone(), url: None }));
    }
    Ok(events)
}

pub(crate) fn announce_http_url(state: &State, id: &ConductorId, url: Option<String>) -> Decision {
    known(state, id)?;
    Ok(vec![(Subject::Cluster, Event::HttpUrlChanged { conductor: id.clone(), url })])
}

pub(crate) fn announce_publishing(
    state: &State,
    id: &ConductorId,
    target: Option<PublishTarget>,
) -> Decision {
    known(state, id)?;
    let event = (Subject::Conductor(id.clone()), Event::PublishingChanged { target });
    Ok((state.publish_target(id) != target).then_some(event).into_iter().collect())
}

/// Checks that another conductor can take over each of this one's nodes.
fn check_successors(state: &State, id: &ConductorId) -> Result<(), RequestError> {
    let has_successor = |node: &Node| {
        state.conductors().any(|other| {
            other.id != *id
                && other.takes_nodes()
                && other.drives(&node.spec.conductor_group, &node.spec.driver)
        })
    };
    let mut stranded = state
        .nodes()
        .filter(|node| state.owner(node) == Some(id))
        .filter(|node| !has_successor(node));
    let Some(first) = stranded.next() else { return Ok(()) };
    Err(ErrorKind::NoSuccessor {
        conductor: id.clone(),
        nodes: 1 + stranded.count() as u64,
        group: first.spec.conductor_group.clone(),
        driver: first.spec.driver.clone(),
    }
    .into())
}

/// The ring decides which conductor may claim. The higher epoch fences the previous holder, but the
/// BMC does not check epochs. So an online holder must release the node first; an offline one has
/// lost its lease.
pub(crate) fn claim(
    state: &State,
    node: &Node,
    id: &ConductorId,
    incarnation: Incarnation,
) -> Decision {
    check_owner(state, node, id, incarnation)?;
    if let Some(holder) = state.claimant(node).filter(|holder| *holder != id) {
        return Err(
            ErrorKind::StillClaimed { conductor: id.clone(), holder: holder.clone() }.into()
        );
    }
    let held = node.claim.as_ref().is_some_and(|claim| claim.is_held_by(id, incarnation));
    if held {
        return Ok(Vec::new());
    }
    let epoch = node.epoch() + 1;
    let event = Event::NodeClaimed { conductor: id.clone(), incarnation, epoch };
    Ok(vec![(Subject::Node(node.id), event)])
}

/// Checks that this incarnation is online and that the ring assigns it the node.
pub(crate) fn check_owner(
    state: &State,
    node: &Node,
    id: &ConductorId,
    incarnation: Incarnation,
) -> Result<(), RequestError> {
    registered(state, id, incarnation)?;
    let owner = state.owner(node);
    if owner == Some(id) {
        return Ok(());
    }
    Err(ErrorKind::NotOwner {
        conductor: id.clone(),
        owner: owner.map_or_else(|| "nobody".to_owned(), ToString::to_string),
    }
    .into())
}

/// A release also increments the epoch, to fence the conductor's in-flight requests.
pub(crate) fn release(node: &Node) -> Vec<(Subject, Event)> {
    vec![(Subject::Node(node.id), Event::NodeReleased { epoch: node.epoch() + 1 })]
}

fn known<'a>(state: &'a State, id: &ConductorId) -> Result<&'a Conductor, RequestError> {
    state.conductor(id).ok_or_else(|| RequestError::not_found("conductor", &id.to_string()))
}

fn registered(
    state: &State,
    id: &ConductorId,
    incarnation: Incarnation,
) -> Result<(), RequestError> {
    let known = state
        .conductor(id)
        .is_some_and(|known| known.online && known.registration.incarnation == incarnation);
    if known { Ok(()) } else { Err(ErrorKind::NotRegistered { conductor: id.clone() }.into()) }
}
