//! Binds the deployments that a command requests to their disks and content.

use super::guards::known;
use super::{Decision, level_6_preview};
use crate::machine::{Event, State, Subject};
use crate::model::node::{DeployInterface, Deployment, Disk, DiskHints, ImageDownloadSource, Node};
use crate::model::order::{Content, Part, Terms};
use crate::model::{Invalid, Topic};

pub(super) fn apply(state: &State, terms: &Terms, mut events: Vec<(Subject, Event)>) -> Decision {
    let mut added = Vec::new();
    // Such an adoption describes another system than the one that the node has on record.
    let starts_anew = events.iter().any(|(_, event)| matches!(event, Event::DeploymentCleared {}));
    for (subject, event) in &mut events {
        added.extend(resolved_for_rollout(state, subject, event));
        if matches!(event, Event::RolloutCreated { .. }) && *terms != Terms::default() {
            added.push((
                subject.clone(),
                Event::RolloutTermsRecorded { terms: Box::new(terms.clone()) },
            ));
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
                return Err(Invalid::new("node", &node.label(), reason).into());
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
            if let message @ Some(_) = state.handover_warning(node, deployment) {
                let event = Event::WarningChanged { topic: Topic::Handover, message };
                added.push((subject.clone(), event));
            }
            if let Some(disk) = kept_disk(state, node, deployment, terms)? {
                added.push((
                    subject.clone(),
                    Event::RootDiskChosen { disk: Box::new(disk), is_kept: true },
                ));
            }
        }
    }
    events.extend(added);
    Ok(events)
}

/// The root disk of the node's deployment, unless the new one asks for another.
fn kept_disk(
    state: &State,
    node: &Node,
    new: &Deployment,
    terms: &Terms,
) -> Result<Option<Disk>, Invalid> {
    let kept =
        state.parts(node.id).system.system_disk(node).filter(|_| terms.keeps(Part::RootDisk));
    let Some((disk, old)) = kept else { return Ok(None) };
    let hints = &new.spec.root_device;
    if hints.is_empty() || *hints == old.spec.root_device {
        return Ok(Some(disk));
    }
    let hints = DiskHints::parse("root_device", hints)?;
    if !new.hinted_by_node {
        return Ok((hints.selects(&disk) && !hints.name_one_disk()).then_some(disk));
    }
    if hints.selects(&disk) {
        return Ok(Some(disk));
    }
    let reason = format!(
        "has changed, and does not match the disk that holds the system, {disk}; give root device \
         hints with the request, or move the system with --reset root-disk"
    );
    Err(Invalid::new("properties.root_device", "", reason))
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

/// The event for an order that is bound to a preview, if the preview still holds.
pub(super) fn confirm_preview(
    state: &State,
    terms: &Terms,
    events: &[(Subject, Event)],
) -> Result<Option<(Subject, Event)>, Invalid> {
    let confirm = |expected| level_6_preview::confirm(state, events, expected);
    terms.expected.as_deref().map(confirm).transpose()
}
