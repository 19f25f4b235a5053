//! Staging: an image is written to an `available` machine ahead of its deployment.
//!
//! The node holds the request as its deployment while the plan runs, so that the steps are those of
//! a deployment.

use crate::deployment::{DeployInterface, DeploymentSpec, ImageDownloadSource};
use crate::identity::StagedImage;
use crate::machine::decide::decision::Decision;
use crate::machine::{Command, Event, State, Subject};
use crate::model::{ErrorKind, Invalid};
use crate::node::{Node, ProvisionState, Trigger};
use crate::order::decide::provision::deployment_for;
use crate::plan::Plan;

const VERB: &str = "stage";

pub(crate) fn request(
    state: &State,
    command: &Command,
    node: &Node,
    spec: &DeploymentSpec,
) -> Decision {
    let from = node.provision.state;
    let Some(to) = from.after(Trigger::Stage) else {
        let (node, verb) = (node.label(), VERB.to_owned());
        return Err(ErrorKind::IllegalTransition {
            node,
            state: from,
            verb,
            allowed: from.verbs(),
        }
        .into());
    };
    if let Some(maintenance) = &node.maintenance {
        let (node, reason) = (node.label(), maintenance.reason.clone());
        return Err(ErrorKind::InMaintenance { node, reason, verb: VERB.to_owned() }.into());
    }
    check(node, spec)?;
    let events = [
        Event::StagingRequested { deployment: deployment_for(state, command.id, node, spec)? },
        Event::ProvisionStateChanged { from, to, trigger: Trigger::Stage, target: to.target() },
        Event::PlanStarted { plan: Box::new(Plan::stage(command.id)) },
    ];
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}

/// Only a `direct` deployment through the image cache uses a staged image.
fn check(node: &Node, spec: &DeploymentSpec) -> Result<(), Invalid> {
    let interface = node.spec.deploy_interface();
    if ![DeployInterface::Direct, DeployInterface::Autodetect].contains(&interface) {
        let reason = "does not use a staged image; set it to `direct`";
        return Err(Invalid::new("spec.deploy_interface", interface.into_str(), reason));
    }
    if spec.image_download_source != ImageDownloadSource::Local {
        let reason = "does not use a staged image; set the node's driver_info.image_download_source to `local`";
        return Err(Invalid::new(
            "image_download_source",
            spec.image_download_source.into_str(),
            reason,
        ));
    }
    if spec
        .partitions
        .as_ref()
        .and_then(|layout| layout.ephemeral.as_ref())
        .is_some_and(|it| it.preserve)
    {
        let reason = "applies only to a rebuild; leave it out";
        return Err(Invalid::new("partitions.preserve_ephemeral", "true", reason));
    }
    Ok(())
}

/// Records the image of a plan that has succeeded.
pub(crate) fn succeeded(node: &Node) -> Event {
    let image = node.deployment.as_deref().and_then(|staged| {
        Some(Box::new(StagedImage {
            source: staged.spec.image.as_ref()?.source.clone(),
            image_id: staged.image.as_ref()?.id.clone(),
            device: staged.write.as_ref()?.device.clone(),
        }))
    });
    Event::StagingEnded { image }
}

/// Returns the node to `available` after a failure or an abort. Its disk holds at most part of the
/// image, and no partition table.
pub(crate) fn reverted(node: &Node) -> [Event; 2] {
    let (from, to) = (node.provision.state, ProvisionState::Available);
    [
        Event::StagingEnded { image: None },
        Event::ProvisionStateChanged { from, to, trigger: Trigger::Revert, target: None },
    ]
}
