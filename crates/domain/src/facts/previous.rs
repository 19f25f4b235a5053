//! The way back to `active` from a rebuild or an undeployment that has not touched the machine.

use serde::{Deserialize, Serialize};

use super::Facts;
use crate::State;
use crate::event::Event;
use crate::node::{Deployment, Disk, ImageChecksum, Node, ProvisionState};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Previous {
    deployment: Option<Box<Deployment>>,
    root_disk: Option<Disk>,
    source_checksum: Option<ImageChecksum>,
}

impl State {
    /// Whether `abort` returns the node to `active`, with the deployment that it had there.
    #[must_use]
    pub fn can_revert(&self, node: &Node) -> bool {
        [ProvisionState::DeployFailed, ProvisionState::Error].contains(&node.provision.state)
            && self.facts(node.id).previous.is_some()
    }
}

impl Facts {
    /// `node` is as it was before the event.
    pub(super) fn fold_previous(&mut self, node: &mut Node, event: &Event) {
        let leaves_active = node.provision.state == ProvisionState::Active
            && matches!(
                event,
                Event::DeploymentRequested { .. }
                    | Event::ProvisionStateChanged { to: ProvisionState::Deleting, .. }
            );
        let touches = matches!(event, Event::StepStarted { .. })
            && node.current_step().is_some_and(|(.., planned)| planned.step.touches_machine());
        // After a restore, the plan may have run further than the backup shows.
        let is_unknown = self.hold.as_ref().is_some_and(|hold| hold.has_work);
        let has_ended = matches!(
            event,
            Event::DeploymentCleared {}
                | Event::ProvisionStateChanged { to: ProvisionState::Active, .. }
        );
        if leaves_active {
            self.previous = Some(Box::new(Previous {
                deployment: node.deployment.clone(),
                root_disk: self.used_root_disk(node),
                source_checksum: self.source_checksum.clone(),
            }));
        } else if touches || is_unknown || has_ended {
            self.previous = None;
        } else if let Some(previous) =
            self.previous.take_if(|_| matches!(event, Event::DeploymentReverted {}))
        {
            node.deployment = previous.deployment;
            node.plan = None;
            node.last_error = None;
            self.keeps_root_disk = previous.root_disk.is_some();
            self.root_disk = previous.root_disk;
            self.source_checksum = previous.source_checksum;
        }
    }
}
