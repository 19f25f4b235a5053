//! Jobs that compete for groups of machines, while leaders are deposed in mid-request.

use std::collections::BTreeSet;
use std::rc::Rc;

use bessemer_domain::CommandBody;
use bessemer_domain::allocation::GroupRequest;
use bessemer_domain::model::ids::AllocationId;
use bessemer_domain::node::NodeSpec;

use crate::invariants::allocations_are_whole::require;
use crate::sabotage::Sabotage;
use crate::world::World;

const RACK: &str = "extra.rack";

/// A group that a job wants, and the number of racks that it must then have.
struct Wanted {
    request: GroupRequest,
    racks: usize,
}

impl World {
    /// Enrolls one machine, and then competes. It ends only after it has got a group without
    /// faults, so a group that was abandoned and never expires keeps the run from coming to rest.
    pub(crate) async fn job(self: Rc<Self>, index: usize) {
        let node = self.machines[index].node;
        let spec = Box::new(NodeSpec {
            driver: "fake".to_owned(),
            extra: [("rack".to_owned(), (index % 2).into())].into_iter().collect(),
            ..NodeSpec::default()
        });
        let create = CommandBody::CreateNode {
            node,
            name: None,
            spec,
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        };
        while self.submit(create.clone()).await.is_err() {
            self.exec.pause(500..=2_000).await;
        }
        self.submit(CommandBody::MakeAvailable { node }).await.ok();
        while !self.compete().await || self.faults.get() {
            self.exec.pause(0..=3_000).await;
        }
        self.clients.mark_finished(index);
    }

    fn wanted(&self) -> Wanted {
        let (count, selector, same, spread, racks) = [
            (3, "extra.rack in (0,1)", "", "", 2),
            (2, "extra.rack!=0", "", "", 1),
            (2, RACK, RACK, "", 1),
            (2, RACK, "", RACK, 2),
        ][self.exec.below(4)];
        let mut request = GroupRequest {
            allocations: (0..count).map(|_| self.exec.uuid().into()).collect(),
            ..GroupRequest::default()
        };
        request.placement.selector = selector.parse().expect("it is a valid selector");
        request.placement.same = same.parse().ok();
        request.placement.spread = spread.parse().ok();
        request.ttl_seconds = self.exec.chance(40).then_some(3);
        Wanted { request, racks }
    }

    /// Asks for a group, and releases or abandons it. Returns whether it got one.
    async fn compete(self: &Rc<Self>) -> bool {
        let Wanted { request, racks } = self.wanted();
        let is_granted = self.allocate(&request).await;
        let allocations: BTreeSet<_> = request.allocations.iter().copied().collect();
        if let Some(held) = self.racks_of(&allocations).await {
            let is_placed = held.len() == allocations.len()
                && held.iter().collect::<BTreeSet<_>>().len() == racks;
            let may_be_empty = !is_granted || request.ttl_seconds.is_some();
            let is_right = (is_granted && is_placed) || (may_be_empty && held.is_empty());
            self.check(require(is_right, &format!("{request:?} has nodes in the racks {held:?}")));
        }
        while is_granted && self.exec.chance(50) {
            self.exec.pause(0..=4_000).await;
            let allocations = allocations.clone();
            self.submit(CommandBody::RenewAllocations { allocations, ttl_seconds: None })
                .await
                .ok();
        }
        if is_granted && request.ttl_seconds.is_none() {
            self.submit(CommandBody::DeleteAllocations { allocations }).await.ok();
        }
        is_granted
    }

    async fn allocate(self: &Rc<Self>, request: &GroupRequest) -> bool {
        let size = if self.is_sabotaged(Sabotage::JobAllocatesSingly) { 1 } else { usize::MAX };
        for ids in request.allocations.chunks(size) {
            let mut request = Box::new(request.clone());
            request.allocations = ids.to_vec();
            if self.submit(CommandBody::AllocateNodes { request }).await.is_err() {
                return false;
            }
        }
        true
    }

    async fn racks_of(self: &Rc<Self>, ids: &BTreeSet<AllocationId>) -> Option<Vec<String>> {
        let state = self.read_state().await?;
        let held = state.nodes().filter(|it| it.allocation.is_some_and(|id| ids.contains(&id)));
        Some(held.map(|it| it.spec.extra["rack"].to_string()).collect())
    }

    /// Deposes the leader at moments when it has taken a request for nodes and not committed it.
    pub(crate) async fn interrupt_allocations(self: Rc<Self>) {
        while self.faults.get() {
            self.exec.pause(3..=8).await;
            if self.raft.has_uncommitted("allocate_nodes") && self.exec.chance(20) {
                self.depose();
            }
        }
        self.clients.operator_is_done.set(true);
    }

    /// The leader's task.
    pub(crate) async fn expire_allocations(self: Rc<Self>) {
        let mut term = (None, self.exec.now());
        loop {
            self.exec.pause(200..=300).await;
            let now = self.exec.now();
            if term.0 != self.raft.leader() {
                term = (self.raft.leader(), now);
            }
            let Some(leader) = term.0.map(|index| &self.members[index]) else { continue };
            let at = leader.clock.read(now);
            let allocations = leader.state.borrow().overdue_allocations(at, now - term.1);
            if !allocations.is_empty() {
                self.submit(CommandBody::ExpireAllocations { allocations }).await.ok();
            }
        }
    }
}
