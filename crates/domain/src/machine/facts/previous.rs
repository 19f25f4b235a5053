//! The way back to `active` from a rebuild or an undeployment that has destroyed nothing.

use serde::{Deserialize, Serialize};

use crate::machine::{Event, Facts, State};
use crate::model::node::{Deployment, Disk, ImageChecksum, Node, ProvisionState, Step};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Previous {
    deployment: Option<Box<Deployment>>,
    root_disk: Option<Disk>,
    source_checksum: Option<ImageChecksum>,
    /// Whether the machine was booted into the agent since.
    was_stopped: bool,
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
    pub(crate) fn fold_previous(&mut self, node: &mut Node, event: &Event) {
        let leaves_active = node.provision.state == ProvisionState::Active
            && matches!(
                event,
                Event::DeploymentRequested { .. }
                    | Event::ProvisionStateChanged { to: ProvisionState::Deleting, .. }
            );
        let started = node
            .current_step()
            .map(|(.., planned)| &planned.step)
            .filter(|_| matches!(event, Event::StepStarted { .. }));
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
                was_stopped: false,
            }));
        } else if started.is_some_and(|step| *step == Step::Deploy || step.network().is_some()) {
            self.previous.iter_mut().for_each(|it| it.was_stopped = true);
        } else if started.is_some_and(Step::touches_machine) || is_unknown || has_ended {
            // From here on, the system's place is the disk that the rebuild has chosen.
            self.keeps_root_disk |= self.previous.take().is_some() && self.root_disk.is_some();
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

    /// The disk that holds the node's system, and the deployment that put it there.
    pub(crate) fn system_disk<'a>(&'a self, node: &'a Node) -> Option<(Disk, &'a Deployment)> {
        let previous = || {
            self.previous.as_ref().and_then(|it| it.root_disk.clone().zip(it.deployment.as_deref()))
        };
        self.used_root_disk(node).zip(node.deployment.as_deref()).or_else(previous)
    }

    pub(crate) fn previous_deployment(&self) -> Option<&Deployment> {
        self.previous.as_ref()?.deployment.as_deref()
    }

    /// The previous deployment, if a return to it needs a boot.
    pub(crate) fn stopped_deployment(&self) -> Option<&Deployment> {
        self.previous.as_ref().filter(|it| it.was_stopped)?.deployment.as_deref()
    }
}
