//! The hold that a restore puts on every node, because machines may have changed since the backup.

use serde::{Deserialize, Serialize};

use super::NodeChange;
use crate::machine::Event;
use crate::model::Timestamp;
use crate::model::node::{Node, ProvisionState};

/// The hold on a node after a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hold {
    /// Whether the backup has a running plan or a pending BMC request.
    pub has_work: bool,
    /// The idle timeout in the backup.
    pub idle_until: Option<Timestamp>,
    /// Whether the backup is the only evidence that the machine is unused.
    pub is_unverified: bool,
}

impl Hold {
    /// `earlier` is a hold that the backup already has.
    pub(super) fn after_restore(node: &Node, earlier: Option<&Self>) -> Self {
        Self {
            has_work: node.current_step().is_some()
                || node.power.request.is_some()
                || !node.management.requests.is_empty(),
            idle_until: node.machine.idle.as_ref().map(|idle| idle.until),
            is_unverified: earlier.is_some_and(|hold| hold.is_unverified)
                || node.provision.state == ProvisionState::Available
                || node.is_staging(),
        }
    }
}

pub(super) fn fold(hold: &mut Option<Hold>, change: &NodeChange<'_>) {
    match change.event() {
        Event::HoldReleased { .. } => *hold = None,
        Event::VacancyConfirmed {}
        | Event::ProvisionStateChanged {
            from: ProvisionState::Adopting,
            to: ProvisionState::Active,
            ..
        } => hold.iter_mut().for_each(|hold| hold.is_unverified = false),
        _ => {}
    }
}
