//! The released effects, in which a move outside of a plan is a step with a reserved index.

use crate::machine::State;
use crate::model::Timestamp;
use crate::model::ids::{ConductorId, Incarnation, NodeId, PlanId};
use crate::model::node::{BootOnce, ManagementRequest, Node, PowerTarget, Step};
use crate::process::admission::{ConcurrencyLimits, QueuePosition};
use crate::process::workload::{self, RunId, UnwantedTask};
use crate::queries::effects;

/// The step index in an [`Effect::RunStep`] that stands for a
/// move outside of a plan. Its `plan` is the id of the move.
pub const OUTSIDE_PLAN: usize = usize::MAX;

/// See [`effects::Effect`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    Claim,
    Release {
        epoch: u64,
    },
    RunStep {
        epoch: u64,
        plan: PlanId,
        index: usize,
        step: Step,
    },
    SetPower {
        epoch: u64,
        target: PowerTarget,
        requested_at: Timestamp,
        until: Timestamp,
        boot_device: Option<BootOnce>,
    },
    SetManagement {
        epoch: u64,
        request: ManagementRequest,
    },
    Idle {
        epoch: u64,
        until: Timestamp,
    },
}

impl From<effects::Effect> for Effect {
    fn from(effect: effects::Effect) -> Self {
        use effects::Effect as New;
        match effect {
            New::Claim => Self::Claim,
            New::Release { epoch } => Self::Release { epoch },
            New::RunStep { epoch, plan, index, step } => Self::RunStep { epoch, plan, index, step },
            New::MoveNetwork { epoch, id, network } => {
                let step = Step::switch_to(network);
                Self::RunStep { epoch, plan: id, index: OUTSIDE_PLAN, step }
            }
            New::SetPower { epoch, target, requested_at, until, boot_device } => {
                Self::SetPower { epoch, target, requested_at, until, boot_device }
            }
            New::SetManagement { epoch, request } => Self::SetManagement { epoch, request },
            New::Idle { epoch, until } => Self::Idle { epoch, until },
        }
    }
}

/// See [`effects::effect`].
#[must_use]
pub fn effect(
    state: &State,
    node: &Node,
    conductor: &ConductorId,
    incarnation: Incarnation,
) -> Option<Effect> {
    effects::effect(state, node, conductor, incarnation).map(Effect::from)
}

/// See [`workload::Difference`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Difference {
    pub stop: Option<RunId>,
    pub cancel: Option<UnwantedTask>,
    pub end_session: bool,
    pub begin: Option<(RunId, Effect)>,
    pub next: Option<NodeId>,
}

/// See [`workload::Workload`].
#[derive(Debug)]
pub struct Workload(workload::Workload);

impl Workload {
    #[must_use]
    pub const fn new(
        conductor: ConductorId,
        incarnation: Incarnation,
        at_once: ConcurrencyLimits,
    ) -> Self {
        Self(workload::Workload::new(conductor, incarnation, at_once))
    }

    pub fn places(&self, limit: usize) -> impl Iterator<Item = QueuePosition> {
        self.0.positions(limit)
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.nodes()
    }

    #[must_use]
    pub fn busy(&self) -> usize {
        self.0.busy()
    }

    pub fn note_lease(&mut self, is_held: bool) -> bool {
        self.0.note_lease(is_held)
    }

    pub fn reconsider(&mut self, state: &State, id: NodeId) -> Difference {
        let workload::Difference { stop, cancel, end_session, begin, next } =
            self.0.reconsider(state, id);
        let begin = begin.map(|(run, effect)| (run, effect.into()));
        Difference { stop, cancel, end_session, begin, next }
    }

    pub fn ended(&mut self, node: NodeId, run: RunId) -> bool {
        self.0.ended(node, run)
    }
}
