//! A request gets all of its nodes or none, no node has two allocations, and an allocation expires
//! only after its last renewal has run out, and never once its node was deployed.
//!
//! Two jobs that each hold half of what they need wait for each other for ever, and a machine
//! that is handed out twice loses the first job's data.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_domain::model::ids::{AllocationId, NodeId};
use bessemer_domain::{Command, CommandBody, Event, SealedEvent, Subject, Timestamp};

use super::{Verdict, Violation};

pub(crate) fn require(holds: bool, problem: &str) -> Verdict {
    if holds { Ok(()) } else { Err(Violation::new("allocations_are_whole", problem)) }
}

#[derive(Debug, Default)]
pub(crate) struct AllocationsAreWhole {
    holders: BTreeMap<NodeId, AllocationId>,
    /// The last renewal and the period of each allocation that may expire, as clients sent them.
    leases: BTreeMap<AllocationId, (Timestamp, u32)>,
}

impl AllocationsAreWhole {
    /// Checks a command that has caused events.
    pub(crate) fn applied(&mut self, command: &Command, events: &[SealedEvent]) -> Verdict {
        if events.is_empty() {
            return Ok(());
        }
        events.iter().try_for_each(|event| self.happened(command, event))?;
        match &command.body {
            CommandBody::AllocateNodes { request } => {
                for id in &request.allocations {
                    require(self.holders.values().any(|it| it == id), "a group is incomplete")?;
                    self.leases.extend(request.ttl_seconds.map(|ttl| (*id, (command.at, ttl))));
                }
            }
            CommandBody::RenewAllocations { allocations, ttl_seconds } => {
                for (_, lease) in self.leases.iter_mut().filter(|it| allocations.contains(it.0)) {
                    *lease = (command.at, ttl_seconds.unwrap_or(lease.1));
                }
            }
            CommandBody::CorrectClock {} => {
                self.leases.values_mut().for_each(|lease| lease.0 = lease.0.min(command.at));
            }
            _ => {}
        }
        Ok(())
    }

    fn happened(&mut self, command: &Command, event: &SealedEvent) -> Verdict {
        match (&event.record.subject, &event.record.event) {
            (Subject::Node(node), Event::NodeAllocated { allocation }) => {
                let earlier = self.holders.insert(*node, *allocation);
                require(earlier.is_none(), "a node has two allocations")?;
            }
            (Subject::Node(node), Event::DeploymentRequested { .. }) => {
                self.leases.retain(|id, _| Some(id) != self.holders.get(node));
            }
            (Subject::Node(node), Event::NodeReturned {}) => _ = self.holders.remove(node),
            (Subject::Allocation(id), Event::AllocationDeleted {}) => {
                self.holders.retain(|_, it| it != id);
            }
            (Subject::Allocation(id), Event::AllocationExpired {}) => {
                let is_due = self.leases.remove(id).is_some_and(|(renewed, ttl)| {
                    renewed + Duration::from_secs(ttl.into()) <= command.at
                });
                require(is_due, "an allocation expired early, or after a deployment")?;
            }
            (_, Event::PlanStarted { .. } | Event::PowerRequested { .. }) => {
                let is_expiry = matches!(command.body, CommandBody::ExpireAllocations { .. });
                // A rollout, which has its own actor, may go on to its next node.
                require(!is_expiry || event.record.actor != command.actor, "expiry started work")?;
            }
            _ => {}
        }
        Ok(())
    }
}
