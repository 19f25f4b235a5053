//! Binds the deployments that a command requests to their disks and content.

use super::decision::Decision;
use super::guards::known;
use crate::machine::rules::expectation;
use crate::machine::{CommandBody, Event, State, Subject};
use crate::model::node::{DeployInterface, Deployment, ImageDownloadSource, Node};
use crate::model::order::{AllocationCondition, Content, Terms};
use crate::model::{Cause, ErrorKind, RequestError, Topic};

/// Refuses an order whose node does not have the allocation that its terms ask for.
pub(super) fn check_allocation(
    state: &State,
    terms: &Terms,
    events: &[(Subject, Event)],
) -> Result<(), RequestError> {
    let Some((Subject::Node(id), _)) = events.first() else { return Ok(()) };
    let Some(node) = state.node(*id) else { return Ok(()) };
    state.check_allocation(node, terms).map_err(|unmet| {
        RequestError::of_node(&node.label(), unmet.cause(), format!("{unmet}; nothing was done"))
    })
}

/// The winner of a race may have changed the node's state already. The loser's order is then
/// rejected for that state, and its terms tell the cause.
pub(super) fn with_lost_race(
    state: &State,
    body: &CommandBody,
    terms: &Terms,
    refused: RequestError,
) -> RequestError {
    let (CommandBody::Provision { node, .. }
    | CommandBody::ProvideAndDeploy { node, .. }
    | CommandBody::StageImage { node, .. }
    | CommandBody::SetPower { node, .. }) = body
    else {
        return refused;
    };
    let is_for_state =
        matches!(refused.kind(), ErrorKind::IllegalTransition { .. } | ErrorKind::Busy { .. });
    let is_malformed = matches!(refused.kind(), ErrorKind::Invalid(_));
    let Some(node) = state.node(*node).filter(|_| !is_malformed) else { return refused };
    let is_previewed = terms.expectation.is_some() || terms.preview_refusal.is_some();
    match state.check_allocation(node, terms) {
        Err(unmet) => refused.because(unmet.cause()),
        Ok(()) if !is_for_state => refused,
        Ok(()) if is_previewed => refused.because(Cause::PreviewOutdated),
        Ok(())
            if terms.allocation == Some(AllocationCondition::Unallocated)
                && node.deployment.is_some() =>
        {
            refused.because(Cause::NodeInUse)
        }
        Ok(()) => refused,
    }
}

pub(super) fn apply(state: &State, terms: &Terms, mut events: Vec<(Subject, Event)>) -> Decision {
    let mut added = Vec::new();
    // Such an adoption describes another system than the one that the node has on record.
    let starts_anew = events.iter().any(|(_, event)| matches!(event, Event::DeploymentCleared {}));
    for (subject, event) in &mut events {
        added.extend(resolved_for_rollout(state, subject, event));
        if matches!(event, Event::RolloutCreated { .. }) {
            let terms = Box::new(Terms { rollout: None, ..terms.clone() });
            if *terms != Terms::default() {
                added.push((subject.clone(), Event::RolloutTermsRecorded { terms }));
            }
        }
        if let Subject::Node(id) = *subject
            && let Event::DeploymentRequested { deployment }
            | Event::StagingRequested { deployment } = event
        {
            let node = known(state, id)?;
            if terms.replaces.is_some()
                && terms.replaces != node.deployment.as_ref().map(|it| it.id)
            {
                let reason = "got another deployment while this request was checked; review it";
                return Err(RequestError::of_node(&node.label(), Cause::DeploymentChanged, reason));
            }
            added.extend(
                pin_content(&terms.content, node, deployment).map(|event| (subject.clone(), event)),
            );
            if let message @ Some(_) = terms.first_boot_warning.clone() {
                added.push((
                    subject.clone(),
                    Event::WarningChanged { topic: Topic::FirstBoot, message },
                ));
            }
            if starts_anew {
                continue;
            }
            if let Some(disk) = state.storage(id).kept_disk(node, terms, deployment) {
                added.push((
                    subject.clone(),
                    Event::RootDiskChosen { disk: Box::new(disk), is_kept: true, left: None },
                ));
            }
        }
    }
    added.extend(super::kexec::requested(state, terms, &events));
    events.extend(added);
    Ok(events)
}

/// The content that the first node of a rollout resolves applies to all of its nodes.
fn resolved_for_rollout(
    state: &State,
    subject: &Subject,
    event: &Event,
) -> Option<(Subject, Event)> {
    let (Subject::Node(id), Event::StepCompleted { result, .. }) = (subject, event) else {
        return None;
    };
    let node = state.node(*id)?;
    let (rollout, known) = state.rollout_of(node)?;
    let mut terms = Box::new(known.clone());
    terms.content.learn(node, result);
    (*terms != known).then_some((Subject::Rollout(rollout), Event::RolloutTermsRecorded { terms }))
}

/// Makes a new deployment one of this content.
fn pin_content(content: &Content, node: &Node, deployment: &mut Deployment) -> Option<Event> {
    let spec = &mut deployment.spec;
    if let (Some(image), Some(checksum)) = (&mut spec.image, &content.checksum) {
        if spec.deploy_interface == DeployInterface::Direct
            && spec.image_download_source == ImageDownloadSource::Http
        {
            // The agent verifies only after the write, so the checksum file is read again
            // before.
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

/// The events for an order that is bound to a preview, if the preview still holds.
pub(super) fn confirm_preview(
    state: &State,
    terms: &Terms,
    events: &[(Subject, Event)],
) -> Result<Vec<(Subject, Event)>, RequestError> {
    if let Some(refusal) = &terms.preview_refusal {
        return Err(RequestError::from_parts(
            ErrorKind::Invalid(refusal.clone()),
            terms.preview_details.clone(),
        ));
    }
    match &terms.expectation {
        Some(expected) => expectation::confirm(state, events, expected),
        None => Ok(Vec::new()),
    }
}
