//! The hold that a restore puts on every node, because machines may have changed since the backup.
//! An upgrade holds the work of an order that the earlier version may have refused.

use serde::{Deserialize, Serialize};

use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::Timestamp;
use crate::node::{Node, ProvisionState};

/// The hold on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    pub(crate) fn after_restore(node: &Node, earlier: Option<&Self>) -> Self {
        Self {
            has_work: has_work(node),
            idle_until: node.machine.idle.as_ref().map(|idle| idle.until),
            is_unverified: earlier.is_some_and(|hold| hold.is_unverified)
                || node.provision.state == ProvisionState::Available
                || node.is_staging(),
        }
    }
}

/// Whether the node has a running plan or a pending BMC request.
pub(crate) fn has_work(node: &Node) -> bool {
    node.current_step().is_some()
        || node.power.request.is_some()
        || !node.management.requests.is_empty()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
pub(crate) fn fold(hold: &mut Option<Hold>, change: &NodeChange<'_>) {
    match change.event() {
        Event::NodeHeld {} => {
            let new = Hold { has_work: true, idle_until: None, is_unverified: false };
            hold.get_or_insert(new).has_work = true;
        }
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
