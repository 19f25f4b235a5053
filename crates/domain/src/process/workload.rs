//! Reconciles a conductor's running work with the work that the state requires.
//!
//! Level-triggered: whenever a node, the ring or the lease changes, the two are compared, and the
//! difference is started or stopped. This module only decides; the conductor executes the actions.

use std::collections::BTreeMap;

use crate::bmc::PowerTarget;
use crate::machine::State;
use crate::model::ids::{ConductorId, Incarnation, NodeId, PlanId};
use crate::node::Node;
use crate::plan::queries::{Effect, effect};
use crate::plan::{Step, StepStatus};
use crate::process::admission::{AdmissionQueue, ConcurrencyLimits, QueuePosition, SlotRequest};
use crate::site::settings::RESERVED_SLOTS;

/// Identifies a run of work. Two runs of the same effect have different ids.
pub type RunId = u64;

/// The work in progress on a conductor's nodes.
#[derive(Debug)]
pub struct Workload {
    conductor: ConductorId,
    incarnation: Incarnation,
    running: BTreeMap<NodeId, (RunId, Effect)>,
    admission: AdmissionQueue,
    next: RunId,
    /// The lease status at the last call of `note_lease`.
    holds_lease: bool,
}

/// The actions to perform for a node, in this order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Stop this run.
    pub stop: Option<RunId>,
    /// Cancel this task on the agent: no conductor needs it any more.
    pub cancel: Option<UnwantedTask>,
    /// End the agent's session: another conductor drives the node.
    pub end_session: bool,
    /// Begin this run.
    pub begin: Option<(RunId, Effect)>,
    /// Reconsider this other node: it has been granted a slot.
    pub next: Option<NodeId>,
}

/// The task of a step that the node's plan no longer requires.
#[derive(Debug, PartialEq, Eq)]
pub struct UnwantedTask {
    /// The epoch of the claim under which the task was started.
    pub epoch: u64,
    pub plan: PlanId,
    /// The step's index in the plan.
    pub index: usize,
}

impl Workload {
    /// An empty workload for one incarnation of a conductor.
    #[must_use]
    pub const fn new(
        conductor: ConductorId,
        incarnation: Incarnation,
        at_once: ConcurrencyLimits,
    ) -> Self {
        Self {
            conductor,
            incarnation,
            running: BTreeMap::new(),
            admission: AdmissionQueue::new(at_once),
            next: 0,
            holds_lease: false,
        }
    }

    /// The nodes that wait for a slot: the first `limit` of each queue, in order.
    pub fn positions(&self, limit: usize) -> impl Iterator<Item = QueuePosition> {
        self.admission.positions(limit)
    }

    /// The nodes with work in progress or waiting for a slot. A node may appear twice.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.running.keys().copied().chain(self.admission.nodes())
    }

    /// The number of nodes with work in progress, without those whose agent is idle.
    #[must_use]
    pub fn busy(&self) -> usize {
        self.running.values().filter(|(_, effect)| !matches!(effect, Effect::Idle { .. })).count()
    }

    /// Records whether the lease is held. Call it before reconsidering nodes for any reason.
    /// Returns whether all nodes must be reconsidered: a lease that was lost and regained between
    /// two heartbeats may have affected some of them.
    pub fn note_lease(&mut self, is_held: bool) -> bool {
        std::mem::replace(&mut self.holds_lease, is_held) != is_held
    }

    /// Compares the required work with the running work, and returns the difference, which it
    /// records as applied. Without the lease nothing may run, because another conductor may be
    /// working on the same node.
    pub fn reconsider(&mut self, state: &State, id: NodeId) -> Difference {
        let node = state.node(id);
        let wanted = node
            .filter(|_| self.holds_lease)
            .and_then(|node| effect(state, node, &self.conductor, self.incarnation));
        self.admission.reserve(state.site().setting(RESERVED_SLOTS).unwrap_or(0));
        let (has_slot, next) = self.admission.request(id, slot_request(node, wanted.as_ref()));
        let running = self.running.get(&id).map(|(_, effect)| effect);
        let waits = running.zip(wanted.as_ref()).is_some_and(|(old, new)| must_finish(old, new));
        let wanted = wanted.filter(|effect| has_slot || !matches!(effect, Effect::RunStep { .. }));
        let mut difference = Difference { next, ..Difference::default() };
        if waits || running == wanted.as_ref() {
            return difference;
        }
        if let Some((run, stopped)) = self.running.remove(&id) {
            difference.stop = Some(run);
            if let Effect::RunStep { epoch, plan, index, .. } = stopped
                && node.and_then(|node| node.current_step()).is_none_or(|(now, ..)| now.id != plan)
            {
                difference.cancel = Some(UnwantedTask { epoch, plan, index });
            }
        }
        difference.end_session = node.is_none_or(|node| state.owner(node) != Some(&self.conductor));
        difference.begin = wanted.map(|effect| {
            self.next += 1;
            self.running.insert(id, (self.next, effect.clone()));
            (self.next, effect)
        });
        difference
    }

    /// Records that a run ended on its own. Returns whether the node must be reconsidered. The
    /// run's report is in the state by now, so if the state still requires the same work, the
    /// report failed and the work is restarted.
    pub fn ended(&mut self, node: NodeId, run: RunId) -> bool {
        let is_current = self.running.get(&node).is_some_and(|(current, _)| *current == run);
        if is_current {
            self.running.remove(&node);
        }
        is_current
    }
}

/// Whether a replaced request must end before the next work under the same claim starts. A BMC
/// completes a change after its client has gone, and shows the old state until then. A soft request
/// mostly waits for the operating system, and a hard one has to interrupt that.
fn must_finish(running: &Effect, wanted: &Effect) -> bool {
    let is_soft = |target| {
        [PowerTarget::SoftOff, PowerTarget::SoftReboot, PowerTarget::ShutDown].contains(target)
    };
    let is_request = matches!(running, Effect::SetManagement { .. })
        || matches!(running, Effect::SetPower { target, .. } if !is_soft(target));
    is_request && epoch_of_work(running) == epoch_of_work(wanted)
}

const fn epoch_of_work(effect: &Effect) -> Option<u64> {
    match effect {
        Effect::RunStep { epoch, .. }
        | Effect::SetPower { epoch, .. }
        | Effect::SetManagement { epoch, .. }
        | Effect::MoveNetwork { epoch, .. } => Some(*epoch),
        Effect::Claim | Effect::Release { .. } | Effect::Idle { .. } => None,
    }
}

/// The node's slot request, if it needs one. A power change in the middle of a plan does not
/// release the slot.
fn slot_request<'a>(node: Option<&'a Node>, wanted: Option<&Effect>) -> Option<SlotRequest<'a>> {
    let node = node?;
    match wanted? {
        Effect::RunStep { .. } | Effect::SetPower { .. } | Effect::SetManagement { .. } => {}
        Effect::Claim
        | Effect::Release { .. }
        | Effect::MoveNetwork { .. }
        | Effect::Idle { .. } => return None,
    }
    let (plan, index, planned) = node.current_step()?;
    // These steps only wait: for a person, for the deployed system, or for up to a day for the disks.
    if (planned.step.awaits_system() || matches!(planned.step, Step::Hold(_) | Step::EraseDevices))
        && planned.status != StepStatus::Pending
    {
        return None;
    }
    let is_begun = index > 0 || planned.status != StepStatus::Pending;
    Some(SlotRequest { plan: plan.id, kind: plan.kind, owner: node.spec.tenant(), is_begun })
}
