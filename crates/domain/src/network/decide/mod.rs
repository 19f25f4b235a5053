//! Starts and finishes the moves of a node's ports, within plans and outside of them.

mod edits;
pub(crate) mod invariants;
pub(crate) mod port;
pub(crate) mod portgroup;
mod vif;

use std::collections::BTreeSet;

use crate::bmc::PowerTarget;
use crate::machine::{Event, SealedEvent, State, Subject};
use crate::model::Problem;
use crate::model::ids::{CommandId, NodeId};
use crate::network::rules::isolation::in_effect;
use crate::network::rules::{
    add_network_steps, check_new_system, check_placement, idle_vlan, placement, tenant_bindings,
};
use crate::network::{Backend, Binding, Move, Network, Placement, Reset, Switchport};
use crate::node::{Node, ProvisionState};
use crate::order::Action;
use crate::plan::{Plan, PlanKind};

pub(crate) use self::edits::{check_delete, check_edits, detach_vifs};
pub(crate) use self::vif::{attach, detach};

/// Adds the network steps to each plan that the events start.
pub(crate) fn complete_plans(state: &State, events: &mut [(Subject, Event)]) {
    for (subject, event) in events {
        if let (Subject::Node(id), Event::PlanStarted { plan }) = (subject, event)
            && let Some(node) = state.node(*id).filter(|it| !state.is_observe_only(&it.spec))
        {
            add_network_steps(state, node, plan);
        }
    }
}

/// The event with which a network step starts, unless it has nothing to change.
pub(crate) fn step_started(
    state: &State,
    command: CommandId,
    node: &Node,
    plan: &Plan,
    network: Network,
) -> Result<Option<Event>, Problem> {
    let Some(backend) = node.spec.network_backend() else { return Ok(None) };
    if network == Network::Idle && node.has_idle_agent() {
        return Ok(None);
    }
    let attachment = state.attachment(node.id);
    let target = placement(state, node, backend, network)?;
    check_placement(state, node, backend, &target)?;
    if network == Network::Tenant && plan.kind == PlanKind::Deploy {
        check_new_system(state, node, backend)?;
    }
    let runs_agent = match (&attachment.applied, &attachment.pending) {
        // The operator asserts that a system is running, regardless of the backup.
        _ if attachment.is_stale && plan.kind == PlanKind::Adopt => false,
        _ if state.may_run_agent(node) => true,
        (Some(applied), _) => applied.network.is_service(),
        (None, Some(pending)) => !pending.is_live,
        (None, None) => node.machine.idle.is_some(),
    };
    let only_moves =
        plan.steps.iter().all(|it| it.step.network().is_some() || !it.step.touches_machine());
    // A rescue, adopted or externally deployed system already belongs to the tenant.
    let is_live = network == Network::Tenant
        && (plan.kind == PlanKind::Rescue || (only_moves && !runs_agent));
    let is_resumed =
        attachment.due_move().is_some_and(|it| it.target == target && it.is_live == is_live);
    if is_resumed || is_settled(state, node, &target) {
        return Ok(None);
    }
    start(state, command, node, backend, target, is_live).map(Some)
}

/// The event with which a network step ends, if it has changed anything.
pub(crate) fn step_completed(state: &State, node: &Node) -> Option<Event> {
    let pending = state.attachment(node.id).due_move()?;
    Some(Event::NetworkMoveFinished { placement: Box::new(pending.target.clone()) })
}

/// The end of a move outside of a plan. A report of any other move changes nothing.
pub(crate) fn reported(
    state: &State,
    node: &Node,
    id: CommandId,
    failure: Option<&str>,
) -> Option<Event> {
    state
        .attachment(node.id)
        .due_move()
        .filter(|it| it.id == id && node.current_step().is_none())?;
    match failure {
        Some(message) => Some(Event::NetworkMoveFailed { message: message.to_owned() }),
        None => step_completed(state, node),
    }
}

fn is_settled(state: &State, node: &Node, target: &Placement) -> bool {
    let attachment = state.attachment(node.id);
    attachment.applied.as_ref() == Some(target)
        && attachment.pending.is_none()
        && attachment.failure.is_none()
        && !attachment.is_stale
}

/// Starts a move. One that changes no setting is finished at once.
fn start(
    state: &State,
    id: CommandId,
    node: &Node,
    backend: Backend,
    target: Placement,
    is_live: bool,
) -> Result<Event, Problem> {
    let attachment = state.attachment(node.id);
    let is_known = attachment.latest().is_some() && !attachment.is_stale;
    let has_bindings = attachment.applied.as_ref().is_some_and(|it| it.bindings == target.bindings);
    // The move powers the machine off. Otherwise a later VLAN would be given to the running agent.
    let stops_agent = !is_live
        && target.network == Network::Tenant
        && backend.separates()
        && state.may_run_agent(node);
    if is_known && has_bindings && attachment.pending.is_none() && !stops_agent {
        return Ok(Event::NetworkMoveFinished { placement: Box::new(target) });
    }
    let idle_vlan =
        (backend == Backend::SwitchService).then(|| idle_vlan(state, node)).transpose()?;
    let is_idle = |binding: &Binding| {
        matches!(binding, Binding::Vlans { setting, .. }
            if Some(setting) == idle_vlan.map(Switchport::access).as_ref())
    };
    let assumed = if is_known { Vec::new() } else { tenant_bindings(state, node, backend) };
    let mut resets: Vec<Reset> = Vec::new();
    for (binding, is_confirmed) in attachment.possible().chain(assumed.iter().map(|it| (it, false)))
    {
        let is_listed = resets.iter().any(|it| it.binding == *binding);
        if !is_listed && !is_idle(binding) && !target.bindings.contains(binding) {
            let user = in_effect(state, node).find(|it| it.0 == binding).map(|it| it.1);
            resets.push(Reset { binding: binding.clone(), is_confirmed, user });
        }
    }
    let supersedes = attachment.due_move().is_some();
    let first_epoch = node.epoch() + u64::from(state.claimant(node).is_none());
    let change = Box::new(Move { id, resets, target, idle_vlan, is_live, supersedes, first_epoch });
    Ok(Event::NetworkMoveStarted { change })
}

/// The network of a node without a plan. `None` if its ports must not be moved.
fn resting_network(state: &State, node: &Node, has_request: bool) -> Option<Network> {
    let attachment = state.attachment(node.id);
    if [ProvisionState::Active, ProvisionState::Rescue].contains(&node.provision.state) {
        return Some(Network::Tenant);
    }
    // An idle agent keeps its network, but a machine that is powered on may boot anything.
    attachment.latest().filter(|_| node.machine.idle.is_none() || has_request)?;
    // The plan has failed without taking the system off its network.
    let stays = node.deployment.is_some()
        && attachment.applied.as_ref().is_some_and(|it| it.network == Network::Tenant);
    Some(if stays { Network::Tenant } else { Network::Idle })
}

/// Records an edit of the last tenant's settings while an idle agent keeps the ports in place.
fn update_usage(state: &State, node: &Node, backend: Backend) -> Option<Event> {
    let applied = state.attachment(node.id).applied.as_ref();
    let applied = applied.filter(|it| it.network.is_service() && is_settled(state, node, it))?;
    let usage = placement(state, node, backend, applied.network).ok()?.usage;
    (usage != applied.usage).then(|| Event::NetworkMoveFinished {
        placement: Box::new(Placement { usage, ..applied.clone() }),
    })
}

/// Moves the ports of a node at rest to where they belong. Such a move only takes a machine off
/// the network or puts a tenant on its own, so it never needs to stop the machine.
fn correct(state: &State, command: CommandId, node: &Node, has_request: bool) -> Option<Event> {
    let backend = node.spec.network_backend().filter(|_| node.current_step().is_none())?;
    state.check_controlled(node).ok()?;
    let attachment = state.attachment(node.id);
    let Some(network) = resting_network(state, node, has_request) else {
        return update_usage(state, node, backend);
    };
    // After a restore, a machine that the backup has as unused may be running for a tenant.
    let is_deployed_since = network == Network::Tenant && !state.storage(node.id).is_from_backup();
    if (attachment.is_stale || (state.is_held(node.id) && !is_deployed_since)) && !has_request {
        return None;
    }
    let started = placement(state, node, backend, network).and_then(|target| {
        let is_under_way = attachment.pending.as_ref().is_some_and(|it| it.target == target)
            && !(has_request && attachment.due_move().is_none());
        if is_under_way || is_settled(state, node, &target) {
            return Ok(None);
        }
        check_placement(state, node, backend, &target)?;
        if backend == Backend::SwitchService && attachment.latest().is_none() {
            // Otherwise the ports of an adopted system would move to the idle network.
            check_new_system(state, node, backend)?;
        }
        start(state, command, node, backend, target, true).map(Some)
    });
    started.unwrap_or_else(|Problem { message, .. }| {
        (attachment.failure.as_ref() != Some(&message))
            .then_some(Event::NetworkMoveFailed { message })
    })
}

impl State {
    /// The nodes with managed ports that the events, which are not folded yet, may misplace.
    pub(crate) fn nodes_to_place(&self, events: &[(Subject, Event)]) -> BTreeSet<NodeId> {
        let managed = |id| self.node(id).is_some_and(|it| it.spec.network_backend().is_some());
        let node_of = |(subject, event): &(Subject, Event)| {
            if let Event::PortCreated { spec } = event {
                return Some(spec.node).filter(|id| managed(*id));
            }
            let is_enabled = matches!(event, Event::NodeUpdated { spec, .. } if spec.network_backend().is_some());
            self.node_of_part(subject).filter(|id| is_enabled || managed(*id))
        };
        events.iter().filter_map(node_of).collect()
    }

    fn node_of_part(&self, subject: &Subject) -> Option<NodeId> {
        if let Subject::Port(id) = subject {
            self.ports.get(*id).map(|port| port.spec.node)
        } else if let Subject::Portgroup(id) = subject {
            self.portgroups.get(*id).map(|group| group.spec.node)
        } else if let Subject::Node(id) = subject {
            Some(*id)
        } else {
            None
        }
    }

    /// Starts the moves that a command's events require, and appends their events to `events`.
    pub(crate) fn place_nodes(
        &mut self,
        command: &crate::machine::Command,
        nodes: BTreeSet<NodeId>,
        events: &mut Vec<SealedEvent>,
    ) {
        let has_request = matches!(command.body.action(), Some(Action::Power { target, .. }) if *target != PowerTarget::Nmi);
        for id in nodes {
            if let Some(event) =
                self.node(id).and_then(|it| correct(self, command.id, it, has_request))
            {
                events.push(self.seal(&command.actor, command.id, Subject::Node(id), event));
            }
        }
    }
}
