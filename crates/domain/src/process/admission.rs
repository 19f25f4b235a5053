//! Admission control: a conductor runs a limited number of deployments and cleanings at once, and
//! other nodes queue for a slot.
//!
//! A plan holds its slot from its first step to its end. Slots are granted round-robin among node
//! owners, so that a request for a thousand machines does not delay another owner's request for
//! one. Each owner's nodes are served in arrival order. A plan that any conductor has already
//! started does not wait again. No request is rejected. A lessee counts as its node's owner.
//! A site can reserve deployment slots, so that no project's slow deployments hold all of them.

use std::collections::{BTreeMap, VecDeque};

use crate::model::ids::{NodeId, PlanId};
use crate::plan::PlanKind;

/// How many plans of a kind a conductor runs at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConcurrencyLimits {
    /// The limit for deployments and staging.
    pub deploys: usize,
    /// The limit for cleanings and inspections.
    pub cleans: usize,
}

impl ConcurrencyLimits {}

/// The position of a waiting node in its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueuePosition {
    /// The waiting node.
    pub node: NodeId,
    /// The queue: `Deploy` or `Clean`.
    pub kind: PlanKind,
    /// The position, where 1 is next.
    pub position: usize,
    /// The number of nodes in this queue.
    pub waiting: usize,
    /// The concurrency limit of this queue.
    pub at_once: usize,
}

/// A request for a slot for a node's plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SlotRequest<'a> {
    pub(crate) plan: PlanId,
    pub(crate) kind: PlanKind,
    pub(crate) owner: &'a str,
    /// Whether a step of the plan has already started.
    pub(crate) is_begun: bool,
}

/// The slots and queues of one conductor's nodes.
#[derive(Debug)]
pub(crate) struct AdmissionQueue {
    deploys: FairQueue,
    cleans: FairQueue,
    /// The plan for which each node holds or awaits a slot.
    plans: BTreeMap<NodeId, (PlanId, PlanKind)>,
}

/// The slot holders and waiting nodes for one kind of work.
#[derive(Debug)]
struct FairQueue {
    at_once: usize,
    /// The slots that one project must leave to the others.
    reserved: usize,
    /// The owner of each node that holds a slot.
    holders: BTreeMap<NodeId, String>,
    /// The waiting nodes by owner and arrival number. No inner map is empty.
    waiting: BTreeMap<String, BTreeMap<u64, NodeId>>,
    /// The owner and arrival number of each waiting node.
    entries: BTreeMap<NodeId, (String, u64)>,
    /// The total number of arrivals in the queue.
    arrivals: u64,
    /// The owner that was last served from the queue. The owners after it come first.
    last_owner: String,
}

impl AdmissionQueue {
    pub(crate) const fn new(at_once: ConcurrencyLimits) -> Self {
        Self {
            deploys: FairQueue::new(at_once.deploys),
            cleans: FairQueue::new(at_once.cleans),
            plans: BTreeMap::new(),
        }
    }

    pub(crate) const fn reserve(&mut self, deploys: usize) {
        self.deploys.reserved = deploys;
    }

    /// Updates the node's slot request; `None` withdraws it. Returns whether the node may proceed,
    /// and the node that is granted the slot that this one released, if any.
    pub(crate) fn request(
        &mut self,
        node: NodeId,
        request: Option<SlotRequest<'_>>,
    ) -> (bool, Option<NodeId>) {
        let next = match self.plans.get(&node) {
            Some((plan, _)) if request.is_some_and(|request| request.plan == *plan) => None,
            Some((_, kind)) => {
                let kind = *kind;
                self.plans.remove(&node);
                self.queue(kind).and_then(|queue| queue.leave(node))
            }
            None => None,
        };
        let Some(request) = request else { return (true, next) };
        let Some(queue) = self.queue(request.kind) else { return (true, next) };
        let has_slot = queue.join(node, request.owner, request.is_begun);
        // A smaller reserve frees slots that no node has released.
        let next = next.or_else(|| queue.grant());
        self.plans.insert(node, (request.plan, request.kind));
        (has_slot, next)
    }

    /// The nodes that hold or await a slot.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.plans.keys().copied()
    }

    /// The first `limit` nodes of each queue, in order.
    pub(crate) fn positions(&self, limit: usize) -> impl Iterator<Item = QueuePosition> {
        [(PlanKind::Deploy, &self.deploys), (PlanKind::Clean, &self.cleans)].into_iter().flat_map(
            move |(kind, queue)| {
                let (waiting, at_once) = (queue.entries.len(), queue.at_once);
                queue.in_order().take(limit).enumerate().map(move |(index, node)| QueuePosition {
                    node,
                    kind,
                    position: index + 1,
                    waiting,
                    at_once,
                })
            },
        )
    }

    /// The queue for a kind of plan, if it needs a slot. Verification and teardown take seconds and
    /// no image, and a person is waiting for a rescue or servicing, so these need none.
    const fn queue(&mut self, kind: PlanKind) -> Option<&mut FairQueue> {
        match kind {
            PlanKind::Deploy | PlanKind::Stage => Some(&mut self.deploys),
            PlanKind::Clean | PlanKind::ManualClean | PlanKind::Inspect => Some(&mut self.cleans),
            PlanKind::Verify
            | PlanKind::Undeploy
            | PlanKind::Adopt
            | PlanKind::Rescue
            | PlanKind::Unrescue
            | PlanKind::Service
            | PlanKind::AbortService => None,
        }
    }
}

impl FairQueue {
    const fn new(at_once: usize) -> Self {
        Self {
            at_once,
            reserved: 0,
            holders: BTreeMap::new(),
            waiting: BTreeMap::new(),
            entries: BTreeMap::new(),
            arrivals: 0,
            last_owner: String::new(),
        }
    }

    /// Returns whether the node holds a slot. Otherwise it is queued.
    fn join(&mut self, node: NodeId, owner: &str, is_begun: bool) -> bool {
        if self.holders.contains_key(&node) {
            return true;
        }
        let waits = self.entries.get(&node).is_some_and(|(of, _)| of == owner);
        let is_first =
            || self.has_slot_for(owner) && !self.owners().any(|it| self.has_slot_for(it));
        if is_begun || (!waits && is_first()) {
            self.stop_waiting(node);
            self.holders.insert(node, owner.to_owned());
            return true;
        }
        if !waits {
            // Its owner may have changed while it waited.
            self.stop_waiting(node);
            self.arrivals += 1;
            self.waiting.entry(owner.to_owned()).or_default().insert(self.arrivals, node);
            self.entries.insert(node, (owner.to_owned(), self.arrivals));
        }
        false
    }

    /// Removes the node. Returns the node that is granted its slot, if any.
    fn leave(&mut self, node: NodeId) -> Option<NodeId> {
        self.holders.remove(&node);
        self.stop_waiting(node);
        self.grant()
    }

    /// Each project can have one slot, and the nodes without a project all of them.
    fn has_slot_for(&self, owner: &str) -> bool {
        let share = self.at_once.saturating_sub(self.reserved).max(1);
        let held = || self.holders.values().filter(|it| *it == owner).count();
        self.holders.len() < self.at_once
            && (self.reserved == 0 || owner.is_empty() || held() < share)
    }

    /// Gives a free slot to the next node that may have it.
    fn grant(&mut self) -> Option<NodeId> {
        let owner = self.owners().find(|it| self.has_slot_for(it))?.clone();
        let next = *self.waiting.get(&owner)?.values().next()?;
        self.stop_waiting(next);
        self.last_owner.clone_from(&owner);
        self.holders.insert(next, owner);
        Some(next)
    }

    fn stop_waiting(&mut self, node: NodeId) {
        let Some((owner, arrival)) = self.entries.remove(&node) else { return };
        if let Some(queue) = self.waiting.get_mut(&owner) {
            queue.remove(&arrival);
            if queue.is_empty() {
                self.waiting.remove(&owner);
            }
        }
    }

    /// The owners with waiting nodes, starting with the next to be served.
    fn owners(&self) -> impl Iterator<Item = &String> {
        use std::ops::Bound::{Excluded, Unbounded};
        let after = (Excluded(self.last_owner.clone()), Unbounded);
        let rest = self.waiting.range(..=self.last_owner.clone());
        self.waiting.range(after).chain(rest).map(|(owner, _)| owner)
    }

    /// The waiting nodes, in the order in which they are granted slots.
    fn in_order(&self) -> impl Iterator<Item = NodeId> {
        let mut queues: VecDeque<_> =
            self.owners().filter_map(|owner| Some(self.waiting.get(owner)?.values())).collect();
        std::iter::from_fn(move || {
            while let Some(mut queue) = queues.pop_front() {
                if let Some(node) = queue.next() {
                    queues.push_back(queue);
                    return Some(*node);
                }
            }
            None
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn node(n: u128) -> NodeId {
        NodeId::new(Uuid::from_u128(n))
    }

    fn deploy(n: u128, owner: &str) -> SlotRequest<'_> {
        let plan = PlanId::new(Uuid::from_u128(n));
        SlotRequest { plan, kind: PlanKind::Deploy, owner, is_begun: false }
    }

    fn admission(deploys: usize) -> AdmissionQueue {
        AdmissionQueue::new(ConcurrencyLimits { deploys, cleans: 1 })
    }

    fn queued_nodes(admission: &AdmissionQueue) -> Vec<NodeId> {
        admission.positions(usize::MAX).map(|place| place.node).collect()
    }

    #[test]
    fn slots_are_granted_in_request_order_and_held_until_plan_ends() {
        let mut admission = admission(2);
        assert_eq!(admission.request(node(1), Some(deploy(1, ""))), (true, None));
        assert_eq!(admission.request(node(2), Some(deploy(2, ""))), (true, None));
        for n in [3, 4] {
            assert_eq!(admission.request(node(n), Some(deploy(n, ""))), (false, None));
            assert_eq!(
                admission.request(node(n), Some(deploy(n, ""))),
                (false, None),
                "repeated request"
            );
        }
        assert_eq!(admission.request(node(1), Some(deploy(1, ""))), (true, None));
        let places: Vec<_> = admission.positions(9).collect();
        let (kind, waiting, at_once) = (PlanKind::Deploy, 2, 2);
        let place = |n, position| QueuePosition { node: node(n), kind, position, waiting, at_once };
        assert_eq!(places, [place(3, 1), place(4, 2)]);
        assert_eq!(admission.request(node(1), None), (true, Some(node(3))));
        assert_eq!(admission.request(node(3), Some(deploy(3, ""))), (true, None));
        assert_eq!(queued_nodes(&admission), [node(4)]);
        // A node that withdrew its request is skipped.
        assert_eq!(admission.request(node(4), None), (true, None));
        assert_eq!(admission.request(node(2), None), (true, None));
    }

    #[test]
    fn slots_are_granted_round_robin_among_owners() {
        let mut admission = admission(1);
        assert!(admission.request(node(1), Some(deploy(1, "ada"))).0);
        for n in 2..=5 {
            admission.request(node(n), Some(deploy(n, "ada")));
        }
        for n in 6..=7 {
            admission.request(node(n), Some(deploy(n, "bob")));
        }
        assert_eq!(queued_nodes(&admission), [2, 6, 3, 7, 4, 5].map(node));
        let mut served = vec![node(1)];
        while let (_, Some(next)) = admission.request(*served.last().unwrap(), None) {
            served.push(next);
        }
        assert_eq!(served, [1, 2, 6, 3, 7, 4, 5].map(node));
    }

    #[test]
    fn project_leaves_the_reserved_slots_to_others() {
        let mut admission = admission(3);
        admission.reserve(1);
        let granted = [1, 2, 3, 4].map(|n| admission.request(node(n), Some(deploy(n, "red"))).0);
        assert_eq!(granted, [true, true, false, false]);
        assert_eq!(admission.request(node(5), Some(deploy(5, "blue"))), (true, None));
        assert_eq!(admission.request(node(5), None), (true, None));
        assert_eq!(admission.request(node(1), None), (true, Some(node(3))));
        admission.reserve(0);
        assert_eq!(admission.request(node(3), Some(deploy(3, "red"))), (true, Some(node(4))));
    }

    #[test]
    fn reserve_leaves_a_project_one_slot_and_the_site_all() {
        for (owner, expected) in [("red", [true, false]), ("", [true, true])] {
            let mut admission = admission(2);
            admission.reserve(5);
            let granted = [1, 2].map(|n| admission.request(node(n), Some(deploy(n, owner))).0);
            assert_eq!(granted, expected, "{owner}");
        }
    }

    #[test]
    fn started_plan_bypasses_queue_but_counts_towards_limit() {
        let mut admission = admission(1);
        let begun = |n| Some(SlotRequest { is_begun: true, ..deploy(n, "") });
        assert_eq!(admission.request(node(1), begun(1)), (true, None));
        assert_eq!(admission.request(node(2), begun(2)), (true, None));
        assert_eq!(admission.request(node(3), Some(deploy(3, ""))), (false, None));
        assert_eq!(admission.request(node(1), None), (true, None), "still at the limit");
        assert_eq!(admission.request(node(2), None), (true, Some(node(3))));
    }

    #[test]
    fn queues_are_independent_and_each_plan_needs_its_own_slot() {
        let mut admission = admission(1);
        let clean = |n: u128| SlotRequest {
            plan: PlanId::new(Uuid::from_u128(100 + n)),
            kind: PlanKind::Clean,
            ..deploy(n, "")
        };
        let verify = |n: u128| SlotRequest { kind: PlanKind::Verify, ..deploy(n, "") };
        assert!(admission.request(node(1), Some(deploy(1, ""))).0);
        assert!(admission.request(node(2), Some(clean(2))).0);
        assert!(!admission.request(node(3), Some(deploy(3, ""))).0);
        assert!(admission.request(node(4), Some(verify(4))).0);
        // The end of a cleaning frees no deployment slot.
        assert_eq!(admission.request(node(2), Some(deploy(2, ""))), (false, None));
        assert_eq!(admission.request(node(1), Some(clean(1))), (true, Some(node(3))));
    }

    proptest! {
        /// For any sequence of requests: the limit is never exceeded, no node waits while a slot is
        /// free, and every waiting node has a reported position.
        #[test]
        fn request_never_leaks_or_overcommits_slots(
            at_once in 1_usize..4,
            asked in prop::collection::vec((0_u128..12, 0_u8..3, prop::bool::ANY), 0..200),
        ) {
            let mut admission = admission(at_once);
            let mut holders = BTreeSet::new();
            for (n, owner, wants) in asked {
                let owner = owner.to_string();
                let (may, next) = admission.request(node(n), wants.then(|| deploy(n, &owner)));
                holders.remove(&node(n));
                holders.extend((wants && may).then_some(node(n)));
                holders.extend(next);
                prop_assert!(holders.len() <= at_once);
                let waiting = queued_nodes(&admission);
                prop_assert!(waiting.is_empty() || holders.len() == at_once);
                prop_assert_eq!(waiting.len(), admission.deploys.entries.len());
                prop_assert!(waiting.iter().all(|node| !holders.contains(node)));
                let everyone: BTreeSet<_> = holders.iter().chain(&waiting).copied().collect();
                prop_assert!(everyone.iter().eq(admission.plans.keys()));
            }
        }
    }
}
