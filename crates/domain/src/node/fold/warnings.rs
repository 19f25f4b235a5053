//! The node's warnings. The one about the idle timeout belongs to the agent's fold.

use std::collections::BTreeMap;

use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::Topic;
use crate::node::{Node, ProvisionState};
use crate::plan::Step;

pub(crate) type Warnings = BTreeMap<Topic, String>;

pub(crate) fn fold(warnings: &mut Warnings, node: &Node, change: &NodeChange<'_>) {
    warnings.retain(|topic, _| !is_ended_by(*topic, node, change));
    if let Event::WarningChanged { topic, message } = change.event() {
        warnings.remove(topic);
        warnings.extend(message.clone().map(|message| (*topic, message)));
    }
}

fn is_ended_by(topic: Topic, node: &Node, change: &NodeChange<'_>) -> bool {
    let event = change.event();
    let is_removed = matches!(event, Event::DeploymentCleared {} | Event::DeploymentReverted {});
    match topic {
        Topic::Machine => {
            matches!(event, Event::MachineAccepted { .. } | Event::MachineMoved { .. })
        }
        Topic::SecureBoot => {
            matches!(event, Event::SecureBootChanged { .. } | Event::MachineAccepted { .. })
        }
        Topic::ConfigDrive => change.ends_root_disk(node),
        Topic::FirstBoot => is_removed || matches!(event, Event::DeploymentRequested { .. }),
        Topic::SystemDisk => {
            is_removed
                || change.step(node).is_some_and(Step::writes_system)
                || change.completes_deployment(node)
                // The disk may have been reconnected, and the next order looks again.
                || matches!(event, Event::ProvisionStateChanged { from: ProvisionState::Active, .. })
        }
        Topic::Handover => is_removed,
        Topic::Boot => matches!(event, Event::DeploymentCleared {}),
        Topic::UncleanedDisks => matches!(event, Event::ErasureRecorded { .. }),
        Topic::IdleTimeout
        | Topic::Login
        | Topic::Drivers
        | Topic::Ramdisk
        | Topic::Flapping
        | Topic::UnerasedDisks => false,
    }
}
