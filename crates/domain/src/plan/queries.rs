//! The side effects that a state requires. Level-triggered: they are derived from the state alone,
//! so a conductor that takes over can compute what its predecessor was doing.

use std::time::Duration;

use crate::bmc::{BootOnce, ManagementRequest, PowerState, PowerTarget};
use crate::machine::{Hold, State};
use crate::model::Timestamp;
use crate::model::ids::{CommandId, ConductorId, Incarnation, NodeId, PlanId};
use crate::network::Network;
use crate::node::Node;
use crate::plan::{Step, StepStatus};

/// Work on a node that its owner must have in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Claim the node before any other work.
    Claim,
    /// Release the node: the ring has assigned it to another conductor, which waits for the
    /// release.
    Release {
        /// Epoch of the claim.
        epoch: u64,
    },
    /// Run a step of the node's plan.
    RunStep {
        /// Epoch of the claim.
        epoch: u64,
        plan: PlanId,
        /// The step's index in the plan.
        index: usize,
        step: Step,
    },
    /// Move the node's ports outside of a plan.
    MoveNetwork {
        /// The epoch of the claim.
        epoch: u64,
        /// The id of the move.
        id: CommandId,
        /// The target network.
        network: Network,
    },
    /// Change the node's power state.
    SetPower {
        /// Epoch of the claim.
        epoch: u64,
        /// The requested power action.
        target: PowerTarget,
        /// The time of the request, which distinguishes two requests.
        requested_at: Timestamp,
        /// The deadline.
        until: Timestamp,
        /// The device to boot from. If unset, the machine uses its normal boot order.
        boot_device: Option<BootOnce>,
    },
    /// Set the node's indicator, or change the medium in its virtual CD drive.
    SetManagement {
        /// Epoch of the claim.
        epoch: u64,
        /// The requested change.
        request: ManagementRequest,
    },
    /// Keep the idle agent's session open, and have the machine powered off at the idle timeout.
    Idle {
        /// Epoch of the claim.
        epoch: u64,
        /// The time at which the idle timeout expires.
        until: Timestamp,
    },
}

/// The work that `conductor` must be doing for `node`. `None` if the node has no work, or it is
/// another conductor's.
#[must_use]
pub fn effect(
    state: &State,
    node: &Node,
    conductor: &ConductorId,
    incarnation: Incarnation,
) -> Option<Effect> {
    let work = work(state, node)?;
    let is_owner = state.owner(node) == Some(conductor);
    let held = node.claim.as_ref().filter(|claim| claim.is_held_by(conductor, incarnation));
    match held {
        Some(_) if is_owner => Some(work),
        // An offline conductor need not release the node.
        Some(claim) => state.claimant(node).map(|_| Effect::Release { epoch: claim.epoch }),
        None => (is_owner && state.claimant(node).is_none()).then_some(Effect::Claim),
    }
}

/// The node's required work, regardless of the conductor. In maintenance, this is limited to an
/// operator's BMC requests and a port move that precedes a power request.
fn work(state: &State, node: &Node) -> Option<Effect> {
    let hold = state.hold(node.id);
    wanted(state, node)
        .filter(|work| !is_held_up(node, work) && !hold.is_some_and(|it| blocks(it, work)))
}

fn is_held_up(node: &Node, work: &Effect) -> bool {
    let precedes_power = matches!(work, Effect::MoveNetwork { .. }) && node.power.request.is_some();
    node.maintenance.is_some()
        && !precedes_power
        && !matches!(work, Effect::SetPower { .. } | Effect::SetManagement { .. })
}

/// The node's next work. BMC requests run in request order, and before the plan's next step. The
/// ports are moved after a request to power off, and before any other power request.
fn wanted(state: &State, node: &Node) -> Option<Effect> {
    let epoch = node.epoch();
    let power = node.power.request.as_ref();
    if let Some(request) = node.management.requests.first()
        && power.is_none_or(|power| request.since <= power.since)
    {
        return Some(Effect::SetManagement { epoch, request: request.clone() });
    }
    if let Some(due) = state.attachment(node.id).due_move()
        && node.current_step().is_none()
        && power.is_none_or(|request| request.target.state() != PowerState::Off)
    {
        return Some(Effect::MoveNetwork { epoch, id: due.id, network: due.target.network });
    }
    if let Some(request) = power {
        return Some(Effect::SetPower {
            epoch,
            target: request.target,
            requested_at: request.since,
            until: request.until,
            boot_device: request.boot_device,
        });
    }
    let Some((plan, index, planned)) = node.current_step() else {
        return node.machine.idle.as_ref().map(|idle| Effect::Idle { epoch, until: idle.until });
    };
    Some(Effect::RunStep { epoch, plan: plan.id, index, step: planned.step.clone() })
}

/// Whether the node has work, even if maintenance holds it up.
pub(crate) fn has_work(state: &State, node: &Node) -> bool {
    wanted(state, node).is_some()
}

/// The conductor, if any, that must release the node because the ring no longer assigns it the
/// node's work.
#[must_use]
pub fn must_release<'a>(state: &'a State, node: &Node) -> Option<&'a ConductorId> {
    work(state, node)?;
    state.claimant(node).filter(|claimant| state.owner(node) != Some(claimant))
}

/// The reason why a node is not progressing, worded for an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingOn {
    /// The awaited event.
    pub what: String,
    /// The start of the wait.
    pub since: Timestamp,
    /// The deadline; `None` if the wait is unbounded.
    pub until: Option<Timestamp>,
}

/// The event that a node waits for; `None` if it has no work or only an idle agent.
#[must_use]
pub fn waiting_on(state: &State, node: &Node) -> Option<WaitingOn> {
    let work = wanted(state, node).filter(|work| !matches!(work, Effect::Idle { .. }))?;
    let since = node.provision.since;
    if let Some(maintenance) = node.maintenance.as_ref().filter(|_| is_held_up(node, &work)) {
        let what = format!("the end of maintenance ({})", maintenance.reason);
        return Some(WaitingOn { what, since: maintenance.since, until: None });
    }
    let Some(owner) = state.owner(node) else {
        let what = format!(
            "a conductor of {} with hardware type `{}` to be online and not draining",
            crate::model::describe_group(&node.spec.conductor_group),
            node.spec.driver
        );
        return Some(WaitingOn { what, since, until: None });
    };
    if state.hold(node.id).is_some_and(|hold| blocks(hold, &work)) {
        let what = "`bessemer cluster release`: it is held since a restore".to_owned();
        return Some(WaitingOn { what, since, until: None });
    }
    let claimant = state.claimant(node);
    if claimant != Some(owner) {
        let what = claimant.map_or_else(
            || format!("conductor {owner} to claim it"),
            |holder| format!("conductor {holder} to hand it over to {owner}"),
        );
        return Some(WaitingOn { what, since, until: None });
    }
    Some(match work {
        Effect::SetPower { target, requested_at, until, .. } => WaitingOn {
            what: format!("the BMC to carry out power {target}"),
            since: requested_at,
            until: Some(until),
        },
        Effect::SetManagement { request, .. } => WaitingOn {
            what: format!("the BMC to {}", request.change),
            since: request.since,
            until: Some(request.until),
        },
        Effect::MoveNetwork { network, .. } => WaitingOn {
            what: Step::MoveNetwork(network).waits_for().to_owned(),
            since: node.updated_at,
            until: None,
        },
        Effect::RunStep { .. } | Effect::Claim | Effect::Release { .. } | Effect::Idle { .. } => {
            waiting_on_step(node, owner)?
        }
    })
}

fn waiting_on_step(node: &Node, owner: &ConductorId) -> Option<WaitingOn> {
    let (_, _, planned) = node.current_step()?;
    Some(match planned.status {
        StepStatus::Running { started_at, until, .. } => WaitingOn {
            what: planned.step.waits_for().to_owned(),
            since: started_at,
            until: Some(until),
        },
        StepStatus::Pending | StepStatus::Done { .. } | StepStatus::Failed { .. } => WaitingOn {
            what: format!("conductor {owner} to begin {}", planned.step),
            since: node.updated_at,
            until: None,
        },
    })
}

/// The status of a step that a conductor has just started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Begun {
    /// Whether an earlier attempt may have partly run the step.
    pub resume: bool,
    /// The time left until the step's deadline.
    pub left: Duration,
}

/// The status of the node's running step; `None` if no step is running.
#[must_use]
pub fn begun(node: &Node, now: Timestamp) -> Option<Begun> {
    let (_, _, planned) = node.current_step()?;
    match planned.status {
        StepStatus::Running { attempt, started_at, until } => {
            // A ledger whose time is ahead must not lengthen the step.
            Some(Begun { resume: attempt > 1, left: until.since(now.max(started_at)) })
        }
        StepStatus::Pending | StepStatus::Done { .. } | StepStatus::Failed { .. } => None,
    }
}

/// The nodes whose work or owner an event may have changed: the event's node, or all nodes if the
/// ring may have changed.
#[must_use]
pub fn touched(subject: &crate::machine::Subject) -> Touched {
    match subject {
        crate::machine::Subject::Node(id) => Touched::Node(*id),
        crate::machine::Subject::Conductor(_) => Touched::Every,
        crate::machine::Subject::Cluster
        | crate::machine::Subject::Port(_)
        | crate::machine::Subject::Portgroup(_)
        | crate::machine::Subject::Chassis(_)
        | crate::machine::Subject::VolumeConnector(_)
        | crate::machine::Subject::VolumeTarget(_)
        | crate::machine::Subject::Allocation(_)
        | crate::machine::Subject::Template(_)
        | crate::machine::Subject::InspectionRule(_)
        | crate::machine::Subject::Rollout(_) => Touched::None,
    }
}

/// The nodes whose effects must be recomputed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Touched {
    /// No node.
    None,
    /// One node.
    Node(NodeId),
    /// All nodes.
    Every,
}

fn blocks(hold: &Hold, effect: &Effect) -> bool {
    hold.has_work || matches!(effect, Effect::Idle { until, .. } if Some(*until) == hold.idle_until)
}
