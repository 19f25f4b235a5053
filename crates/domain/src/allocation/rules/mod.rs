//! Groups of allocations, their expiry, and the condition of an order on its node's allocation.

mod member;

use std::collections::BTreeSet;
use std::time::Duration;

use crate::allocation::{Allocation, Expiry, GROUP_SIZE_MAX, Membership};
use crate::machine::State;
use crate::model::ids::AllocationId;
use crate::model::{Cause, Timestamp};
use crate::node::{Node, ProvisionState};
use crate::order::AllocationCondition;

/// The longest time that a new leader gives clients to renew.
const GRACE_MAX: Duration = Duration::from_secs(300);

/// Whether a node in this state holds no user workload.
pub(crate) const fn is_idle(state: ProvisionState) -> bool {
    matches!(
        state,
        ProvisionState::Enroll
            | ProvisionState::Manageable
            | ProvisionState::Available
            | ProvisionState::InspectFailed
            | ProvisionState::AdoptFailed
            | ProvisionState::CleanFailed
    )
}

/// The way in which a node fails the condition on its allocation, with the allocation's name or
/// id. Events store these texts.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unmet {
    #[error("is allocated to {0}")]
    Allocated(String),
    #[error("is not the node of the order's allocation, which does not exist")]
    Ended,
    #[error("is not the node of allocation {0}")]
    OtherNode(String),
    #[error("has gone to another project than that of allocation {0}; delete the allocation")]
    OtherProject(String),
}

impl Unmet {
    pub(crate) const fn cause(&self) -> Cause {
        match self {
            Self::Allocated(_) => Cause::NodeAllocated,
            Self::Ended => Cause::AllocationEnded,
            Self::OtherNode(_) | Self::OtherProject(_) => Cause::AllocationMismatch,
        }
    }
}

impl State {
    /// The group of an allocation, if it was created with one.
    #[must_use]
    pub fn membership(&self, id: AllocationId) -> Option<&Membership> {
        self.allocation(id)?.membership.as_ref()
    }

    /// The remaining allocations of a group, in order.
    #[must_use]
    pub fn allocation_group(&self, group: &str) -> Vec<&Allocation> {
        let members = self.indexes.allocations_by_group.get(group).into_iter().flatten();
        members.filter_map(|(_, id)| self.allocation(*id)).collect()
    }

    /// The expiry of an allocation that has one, and whose node was never deployed for it.
    #[must_use]
    pub fn expiry(&self, id: AllocationId) -> Option<Expiry> {
        self.allocation(id)?.expiry
    }

    /// Whether any allocation has an expiry.
    #[must_use]
    pub fn has_expiring_allocations(&self) -> bool {
        !self.indexes.expiring_allocations.is_empty()
    }

    /// The allocations that a member should expire after it has led for `leading_for`. No client
    /// can renew without a leader, so a new one first waits for the allocation's own period.
    #[must_use]
    pub fn overdue_allocations(
        &self,
        now: Timestamp,
        leading_for: Duration,
    ) -> BTreeSet<AllocationId> {
        let expiring = self.indexes.expiring_allocations.iter();
        let expiries = expiring.filter_map(|id| Some((id, self.expiry(*id)?)));
        let due = expiries.filter(|(_, it)| it.at <= now && it.ttl().min(GRACE_MAX) <= leading_for);
        let mut due: Vec<_> = due.filter(|it| self.node_to_free(*it.0, now).is_some()).collect();
        // A command is bounded, but does not split a group, whose allocations share a deadline.
        due.sort_by_key(|(_, it)| it.at);
        let last = due.get(GROUP_SIZE_MAX).map_or(now, |(_, it)| it.at);
        due.into_iter().take_while(|(_, it)| it.at <= last).map(|(id, _)| *id).collect()
    }

    /// The node of an overdue allocation, unless it is busy, waits in a rollout, or may hold a
    /// system. After a restore, the record of a held node may lack a deployment.
    pub(crate) fn node_to_free(&self, id: AllocationId, now: Timestamp) -> Option<&Node> {
        let node = self.node(self.allocation(id)?.outcome.node()?)?;
        let is_unused = is_idle(node.provision.state)
            && !self.is_held(node.id)
            && self.pending_rollout(node.id).is_none();
        (self.expiry(id)?.at <= now && is_unused).then_some(node)
    }

    /// The name of an allocation, or else its id.
    #[must_use]
    pub fn allocation_label(&self, id: AllocationId) -> String {
        let name = self.allocations.get(&id).and_then(|it| it.spec.name.as_ref());
        name.map_or_else(|| id.to_string(), ToString::to_string)
    }

    /// Checks the node against the condition of an order.
    pub(crate) fn check_allocation(
        &self,
        node: &Node,
        condition: Option<AllocationCondition>,
    ) -> Result<(), Unmet> {
        match (condition, node.allocation) {
            (Some(AllocationCondition::Unallocated), Some(own)) => {
                Err(Unmet::Allocated(self.allocation_label(own)))
            }
            (Some(AllocationCondition::Is(wanted)), _)
                if !self.allocations.contains_key(&wanted) =>
            {
                Err(Unmet::Ended)
            }
            (Some(AllocationCondition::Is(wanted)), own) if own != Some(wanted) => {
                Err(Unmet::OtherNode(self.allocation_label(wanted)))
            }
            (Some(AllocationCondition::Is(wanted)), _) if self.has_stale_allocation(node) => {
                Err(Unmet::OtherProject(self.allocation_label(wanted)))
            }
            _ => Ok(()),
        }
    }
}
