//! The systems that run on the machines, and the orders that may stop or destroy them.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::model::ids::{CommandId, NodeId};
use bessemer_domain::node::{Node, ProvisionState, Trigger, Verb};
use bessemer_domain::order::Action;
use bessemer_domain::plan::{PlanKind, Step};
use bessemer_domain::{CommandBody, Event, SealedEvent, State, Subject};

use crate::invariants::{Verdict, Violation};
use crate::search::fleet::{Machine, Running, machine_of};
use crate::search::run::Nodes;

const ORDERED: &str = "systems_end_by_their_orders";
const RESTORED: &str = "unwritten_systems_return";

/// A system that no step has begun to overwrite.
#[derive(Debug, Clone)]
pub(in crate::search) struct System {
    pub(in crate::search) node: NodeId,
    pub(in crate::search) deployment: CommandId,
    pub(in crate::search) boot_mode: BootMode,
    /// Whether a step has acted on the machine since the node was last `active`.
    is_disturbed: bool,
}

#[derive(Debug, Clone, Copy)]
struct Order {
    verb: Verb,
    names_raid_step: bool,
}

#[derive(Debug, Default)]
pub(in crate::search) struct Systems {
    by_machine: BTreeMap<usize, System>,
    /// Each node's last provision verb.
    orders: BTreeMap<NodeId, Order>,
    /// The nodes whose pending power request is a caller's, or that of forced power sync.
    power_orders: BTreeSet<NodeId>,
    /// The node to which an operator has last given each machine by force.
    given: BTreeMap<usize, NodeId>,
}

/// Whether the step can change the contents of a disk.
pub(in crate::search) fn writes(step: &Step) -> bool {
    step.interface() == "raid"
        || matches!(
            step,
            Step::WriteImage
                | Step::RunPlaybook
                | Step::ExecuteBootcInstall
                | Step::RunInstaller
                | Step::WriteConfigdrive
                | Step::EraseDevices
                | Step::EraseDevicesMetadata
                | Step::Plugin(_)
        )
}

fn names_raid_step(spec: &DeploymentSpec) -> bool {
    spec.deploy_steps.iter().any(|step| step.step.starts_with("raid."))
}

impl Systems {
    pub(in crate::search) fn on(&self, machine: usize) -> Option<&System> {
        self.by_machine.get(&machine)
    }

    /// After a restore, a plan may have run further than the backup shows.
    pub(in crate::search) fn restored(&mut self, state: &State) {
        let is_idle = |node: &Node| node.provision.target.is_none();
        self.by_machine.retain(|_, system| state.node(system.node).is_some_and(is_idle));
    }

    pub(in crate::search) fn boot_mode_requested(&mut self, machine: &Machine) {
        let system = self.by_machine.get_mut(&machine.index);
        system.into_iter().for_each(|it| it.boot_mode = machine.boot_mode);
    }

    /// A step is about to act on the machine.
    pub(in crate::search) fn disturbed(&mut self, node: &Node) {
        let own = self.by_machine.values_mut().filter(|it| it.node == node.id);
        own.for_each(|it| it.is_disturbed = true);
    }

    /// The machine is about to be powered off or reset, by a step or for a power request.
    pub(super) fn stops(&self, node: &Node, machine: &Machine, by_step: bool) -> Verdict {
        let Some(system) = self.on(machine.index).filter(|_| machine.running == Running::System)
        else {
            return Ok(());
        };
        let verb = self.orders.get(&node.id).map(|order| order.verb);
        let cause = if by_step { "a step" } else { "a power request" };
        match verb {
            _ if system.node != node.id => {
                let error = if node.machine.identity == machine.identity() { "" } else { "wrong " };
                let problem = format!("{cause} stops another node's system on the {error}machine");
                Err(Violation::new(ORDERED, problem))
            }
            _ if !by_step && (self.power_orders.contains(&node.id) || system.is_disturbed) => {
                Ok(())
            }
            _ if !by_step => Err(Violation::new(
                RESTORED,
                "a failed order stops a system that it had not touched",
            )),
            Some(Verb::Rebuild | Verb::Undeploy | Verb::Service | Verb::Rescue) => Ok(()),
            Some(Verb::Abort | Verb::Unrescue | Verb::Adopt) if system.is_disturbed => Ok(()),
            Some(Verb::Abort | Verb::Unrescue) => {
                Err(Violation::new(RESTORED, "the way back resets a system that was not touched"))
            }
            verb => Err(Violation::new(ORDERED, format!("{} stops a system", describe(verb)))),
        }
    }

    /// A step that can write is about to start on the machine.
    pub(super) fn endangers(&mut self, node: &Node, machine: usize, step: &Step) -> Verdict {
        let Some(system) = self.on(machine) else { return Ok(()) };
        let order = self.orders.get(&node.id).copied();
        let problem = match order {
            _ if system.node != node.id => "a step overwrites another node's system".to_owned(),
            Some(Order { verb: Verb::Service, .. }) => return Ok(()),
            Some(Order { verb: Verb::Rebuild, names_raid_step: false })
                if step.interface() == "raid" =>
            {
                "a rebuild deletes volumes, and its request has no such step".to_owned()
            }
            Some(Order { verb: Verb::Rebuild | Verb::Undeploy, .. }) => {
                self.by_machine.remove(&machine);
                return Ok(());
            }
            order => format!("{} overwrites a system", describe(order.map(|it| it.verb))),
        };
        Err(Violation::new(ORDERED, problem))
    }

    pub(super) fn accepted(
        &mut self,
        body: &CommandBody,
        events: &[SealedEvent],
        (before, after): (&Nodes, &State),
        machines: &[Machine],
    ) {
        self.note_order(body, events, after);
        for event in events {
            let Subject::Node(id) = event.record.subject else { continue };
            let Some((old, new)) = before.node(id).zip(after.node(id)) else { continue };
            match &event.record.event {
                Event::DeploymentCleared {} => self.by_machine.retain(|_, it| it.node != id),
                Event::StepStarted { index, .. } => self.step_started(old, *index),
                Event::AgentBound { .. } => self.disturbed(old),
                Event::ProvisionStateChanged { to: ProvisionState::Adopting, .. } => {
                    self.by_machine.retain(|_, it| it.node != id);
                    // An earlier order has left this request.
                    self.power_orders.extend(new.power.request.as_ref().map(|_| id));
                    self.install(new, after, machines);
                    // After a restore, an adoption moves back the ports of a failed order.
                    if old.deployment.is_some()
                        && old.provision.state != ProvisionState::AdoptFailed
                        && old.spec.network_backend().is_some()
                    {
                        self.disturbed(old);
                    }
                }
                Event::ProvisionStateChanged {
                    to: ProvisionState::Active,
                    trigger: Trigger::Done,
                    ..
                } if old.plan.as_ref().is_some_and(|it| it.kind == PlanKind::Deploy) => {
                    self.by_machine.retain(|_, it| it.node != id);
                    self.install(old, after, machines);
                }
                Event::ProvisionStateChanged { to: ProvisionState::Active, trigger, .. }
                    if *trigger == Trigger::Done =>
                {
                    let own = self.by_machine.values_mut().filter(|it| it.node == id);
                    own.for_each(|it| it.is_disturbed = false);
                }
                _ => {}
            }
        }
        self.power_orders.retain(|id| after.node(*id).is_some_and(|it| it.power.request.is_some()));
        self.by_machine.retain(|index, system| {
            after.node(system.node).is_some_and(|node| machines[*index].is_known_to(node))
        });
    }

    /// A move of the ports can cut a system off, even if the step fails at once.
    fn step_started(&mut self, node: &Node, index: usize) {
        let step = node.plan.as_ref().and_then(|plan| plan.steps.get(index));
        if step.is_some_and(|it| it.step.network().is_some()) {
            self.disturbed(node);
        }
    }

    /// The first node with a deployment on a machine keeps it.
    fn install(&mut self, node: &Node, state: &State, machines: &[Machine]) {
        let Some(machine) = machine_of(node).map(|index| &machines[index]) else { return };
        let mut others = state.nodes().filter(|it| it.id != node.id);
        let is_given = |it: &Node| self.given.get(&machine.index) == Some(&it.id);
        let is_contested =
            others.any(|it| (it.deployment.is_some() || is_given(it)) && machine.is_claimed_by(it));
        if let Some(deployment) = node.deployment.as_ref().filter(|_| !is_contested) {
            self.by_machine.entry(machine.index).or_insert(System {
                node: node.id,
                deployment: deployment.id,
                boot_mode: machine.boot_mode,
                is_disturbed: false,
            });
        }
    }

    fn note_order(&mut self, body: &CommandBody, events: &[SealedEvent], state: &State) {
        let mut note = |node: NodeId, verb, spec: Option<&DeploymentSpec>| {
            let names_raid_step = spec.is_some_and(names_raid_step);
            self.orders.insert(node, Order { verb, names_raid_step });
        };
        for event in events {
            if let (Subject::Rollout(id), Event::RolloutNodeBegun { node }) =
                (&event.record.subject, &event.record.event)
                && let Some(rollout) = state.rollout(*id)
                && state.node(*node).and_then(|it| it.plan.as_ref()).map(|plan| plan.id)
                    == Some(rollout.deployment_of(*node))
            {
                note(*node, rollout.spec.verb(), rollout.spec.order().map(|it| &it.spec));
            }
        }
        match body {
            CommandBody::Order(order) => match &order.action {
                Action::Rebuild(it) => {
                    note(order.node, Verb::Rebuild, (!it.is_repeat).then_some(&it.spec))
                }
                Action::ProvideAndDeploy(_) | Action::Stage(_) => {
                    note(order.node, Verb::Deploy, None)
                }
                Action::Power { .. } => drop(self.power_orders.insert(order.node)),
                Action::Management(_) => {}
                Action::Undeploy => note(order.node, Verb::Undeploy, None),
                Action::Service(_) => note(order.node, Verb::Service, None),
                Action::Rescue { .. } => note(order.node, Verb::Rescue, None),
                Action::Unrescue => note(order.node, Verb::Unrescue, None),
                Action::Abort => note(order.node, Verb::Abort, None),
                Action::Deploy(_) => note(order.node, Verb::Deploy, None),
                Action::Adopt(_) => note(order.node, Verb::Adopt, None),
                Action::Unhold => {}
                _ => note(order.node, Verb::Manage, None),
            },
            CommandBody::SyncPower { node, .. } => {
                self.power_orders.insert(*node);
            }
            CommandBody::AcceptMachine { node, force: true, .. } => {
                let machine = state.node(*node).and_then(machine_of);
                self.given.extend(machine.map(|index| (index, *node)));
                self.by_machine.retain(|index, it| it.node == *node || Some(*index) != machine);
            }
            _ => {}
        }
    }
}

const fn describe(verb: Option<Verb>) -> &'static str {
    if matches!(verb, Some(Verb::Deploy)) { "`deploy`" } else { "an order for a free machine" }
}
