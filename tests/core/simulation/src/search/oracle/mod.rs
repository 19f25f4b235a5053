//! The invariants of the search.
//!
//! The oracle compares three sources: the commands that were accepted, the machines, and the values
//! that the core shows to a client. It calls no function of the core that holds a rule, so a wrong
//! rule cannot agree with itself.

pub(super) mod fitness;
mod inheritance;
pub(super) mod isolation;
mod operations;
mod previews;
mod systems;

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::model::ids::{CommandId, NodeId};
use bessemer_domain::node::{Node, ProvisionState, Trigger};
use bessemer_domain::order::{Action, Order, Part};
use bessemer_domain::plan::queries::Effect;
use bessemer_domain::plan::{PlanKind, Step};
use bessemer_domain::{CommandBody, Event, SealedEvent, State, Subject};

use self::inheritance::Inheritance;
use self::isolation::Isolation;
use self::previews::Previews;
use self::systems::{Systems, writes};
use super::fleet::{Content, DISKS, Machine, PORTS, machine_of, switch_port};
use super::run::Nodes;
use crate::invariants::allocations_are_whole::AllocationsAreWhole;
use crate::invariants::waiting_is_explained::WaitingIsExplained;
use crate::invariants::{Verdict, Violation};

#[derive(Debug, Default)]
pub(super) struct Oracle {
    pub(super) violation: Option<Violation>,
    /// The nodes with an accepted order that may change disks, until they are at rest again.
    ordered: BTreeSet<NodeId>,
    /// The disk to which each node's rebuild must go.
    rebuild_disks: BTreeMap<NodeId, usize>,
    /// The machine and disk that each node has written last.
    written: BTreeMap<NodeId, (usize, usize)>,
    /// The machine to which each deployment was written.
    written_to: BTreeMap<CommandId, usize>,
    /// The node that has changed each machine's disks last.
    last_writers: BTreeMap<usize, NodeId>,
    /// The disks that were protected at any time during each node's running plan.
    spared: BTreeSet<(NodeId, usize)>,
    pub(super) allocations: AllocationsAreWhole,
    pub(super) systems: Systems,
    pub(super) previews: Previews,
    /// Only for [`super::Mix::Tenants`], in which the links name the real cables.
    pub(super) isolation: Option<Isolation>,
    inheritance: Inheritance,
    /// Whether the invariants on orders must hold.
    judges_orders: bool,
}

impl Oracle {
    pub(super) fn new(judges_orders: bool) -> Self {
        Self { judges_orders, ..Self::default() }
    }

    /// Counts a broken invariant on orders.
    pub(super) fn judge_order(&mut self, verdict: Verdict) {
        if let Some(violation) = verdict.err().filter(|_| self.judges_orders) {
            self.fail(violation);
        }
    }

    /// A conductor is about to work on the node.
    pub(super) fn effect_starts(&mut self, node: &Node, effect: &Effect) {
        let only_reads = matches!(
            effect,
            Effect::Claim
                | Effect::Release { .. }
                | Effect::RunStep { step: Step::VerifyPower | Step::InspectOutOfBand, .. }
        );
        if node.spec.driver_info.get("observe_only").is_some_and(|it| it == true) {
            self.require(only_reads, "observed_nodes_are_only_read", node, &format!("{effect:?}"));
        }
    }

    /// The machine is about to be powered off or reset, by a step or for a power request.
    pub(super) fn machine_stops(&mut self, node: &Node, machine: &Machine, by_step: bool) {
        self.judge_order(self.systems.stops(node, machine, by_step));
    }

    /// The ledger has recorded the start of a step, which may act from now on.
    pub(super) fn step_starts(&mut self, node: &Node, machine: usize, step: &Step) {
        if writes(step) {
            let verdict = self.systems.endangers(node, machine, step);
            let verdict = verdict.and_then(|()| self.previews.step_runs(node, step));
            self.judge_order(verdict);
        }
    }

    /// A switch port has changed, or a machine has started.
    pub(super) fn judge_isolation(&mut self, state: &State, machines: &[Machine]) {
        if let Some(Err(violation)) = self.isolation.as_mut().map(|it| it.check(state, machines)) {
            self.fail(violation);
        }
    }

    pub(super) fn fail(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    fn require(&mut self, holds: bool, invariant: &'static str, node: &Node, problem: &str) {
        if !holds {
            self.fail(Violation::new(invariant, format!("node {}: {problem}", node.label())));
        }
    }

    /// An agent is about to change a disk on behalf of a node.
    pub(super) fn disk_changes(
        &mut self,
        node: &Node,
        machine: &Machine,
        disk: usize,
        to: Content,
    ) {
        let is_ordered = self.ordered.contains(&node.id);
        self.require(is_ordered, "writes_are_ordered", node, "a disk changes without an order");
        let problem = format!("the protected disk {disk} changes");
        self.require(!is_protected(node, machine, disk), "protected_disks_stay", node, &problem);
        if let Content::System(deployment) = to {
            self.written_to.insert(deployment, machine.index);
            let expected = self.rebuild_disks.get(&node.id).copied().unwrap_or(disk);
            let problem = format!("the system was on disk {expected}, and disk {disk} is written");
            self.require(disk == expected, "rebuild_keeps_its_disk", node, &problem);
            self.written.insert(node.id, (machine.index, disk));
        }
        self.last_writers.insert(machine.index, node.id);

        self.judge_order(self.previews.disk_changes(node, &machine.describe(disk)));
    }

    /// A RAID controller has replaced the node's volumes, so its system has no known disk.
    pub(super) fn volumes_changed(&mut self, node: NodeId) {
        self.written.remove(&node);
    }

    pub(super) fn accepted(
        &mut self,
        body: &CommandBody,
        events: &[SealedEvent],
        before: &Nodes,
        after: &State,
        machines: &[Machine],
    ) {
        for event in events {
            if let Err(violation) = WaitingIsExplained.check(after, &event.record.subject) {
                self.fail(violation);
            }
            let Subject::Node(id) = event.record.subject else { continue };
            let Some((old, new)) = before.node(id).zip(after.node(id)) else { continue };
            self.node_changed(&event.record.event, old, new, after, machines);
        }
        if let Err(violation) = fitness::check_allocated(events, after) {
            self.fail(violation);
        }
        self.isolation.iter_mut().for_each(|it| it.follow(after, body));
        self.judge_isolation(after, machines);
        self.note_order(body, before, after, machines);
        self.systems.accepted(body, events, (before, after), machines);
        let verdicts = [
            self.inheritance.accepted(body, events, (before, after)),
            self.previews.accepted(events, after),
            operations::check(events, after),
        ];
        verdicts.into_iter().for_each(|verdict| self.judge_order(verdict));
        for event in events {
            if let Event::RolloutNodeBegun { node } = event.record.event {
                self.ordered.insert(node);
            }
        }
        let is_working =
            |id: &NodeId| after.node(*id).is_some_and(|it| it.provision.target.is_some());
        self.ordered.retain(is_working);
        self.rebuild_disks.retain(|id, _| is_working(id));
        self.spared.retain(|(id, _)| is_working(id));
        for node in after.nodes().filter(|node| is_working(&node.id)) {
            let Some(machine) = machine_of(node) else { continue };
            let protected = (0..DISKS).filter(|disk| is_protected(node, &machines[machine], *disk));
            self.spared.extend(protected.map(|disk| (node.id, disk)));
        }
    }

    fn note_order(&mut self, body: &CommandBody, before: &Nodes, after: &State, all: &[Machine]) {
        let Some(Order { node: id, action, .. }) = body.order().cloned() else { return };
        let order = match &action {
            Action::Deploy(order)
            | Action::Rebuild(order)
            | Action::ProvideAndDeploy(order)
            | Action::Stage(order) => Some(order),
            Action::Provide | Action::Clean(_) | Action::Undeploy | Action::Service(_) => None,
            _ => return,
        };
        let spec = order.filter(|order| !order.is_repeat).map(|order| &order.spec);
        let resets_disk = order.is_some_and(|order| !order.reset.keeps(Part::RootDisk));
        self.ordered.insert(id);
        self.rebuild_disks.remove(&id);
        let Some((old, new)) = before.node(id).zip(after.node(id)) else { return };
        if let Some(spec) = spec {
            let recorded = new.deployment.as_ref().and_then(|it| source(&it.spec));
            let problem = "the deployment has another image than the order";
            self.require(recorded == source(spec), "deployed_as_asked", new, problem);
        }
        let is_rebuild = matches!(action, Action::Rebuild(_));
        // Steps may make new volumes, and hints may name another disk.
        let is_plain = spec.is_none_or(|it| it.root_device.is_empty())
            && new.deployment.as_ref().is_some_and(|it| it.spec.deploy_steps.is_empty());
        if is_rebuild
            && is_plain
            && !resets_disk
            && old.provision.state == ProvisionState::Active
            && let Some(&(machine, disk)) = self.written.get(&id)
            && machine_of(old) == Some(machine)
            && old.deployment.as_ref().is_some_and(|deployment| {
                all[machine].disks[disk] == Content::System(deployment.id)
            })
        {
            self.rebuild_disks.insert(id, disk);
        }
    }

    fn node_changed(
        &mut self,
        event: &Event,
        old: &Node,
        new: &Node,
        state: &State,
        all: &[Machine],
    ) {
        let Event::ProvisionStateChanged { to, trigger, .. } = event else { return };
        let Some(index) = machine_of(new) else { return };
        let machine = &all[index];
        let finished = old
            .plan
            .as_ref()
            .filter(|_| *trigger == Trigger::Done && old.provision.target.is_some());
        let is_last_writer = self.last_writers.get(&index) == Some(&new.id);

        // After a deployment, and after a return to the previous one.
        if *to == ProvisionState::Active
            && (*trigger == Trigger::Revert
                || finished.is_some_and(|it| it.kind == PlanKind::Deploy))
            && let Some(deployment) = new.deployment.as_ref().filter(|it| it.write.is_some())
        {
            // The operator may have given the node another machine since.
            let target = self.written_to.get(&deployment.id).copied().unwrap_or(index);
            let is_taken = self.last_writers.get(&target).is_some_and(|writer| *writer != new.id);
            let holds = all[target].disks.contains(&Content::System(deployment.id));
            let problem = "is active, and no disk has its system";
            self.require(holds || is_taken, "deployed_as_asked", new, problem);
        }
        if *to == ProvisionState::Active && finished.is_some_and(|it| it.kind == PlanKind::Deploy) {
            self.check_vlans(new, state, index, machine);
        }
        let erases = |step: &Step| matches!(step, Step::EraseDevices | Step::EraseDevicesMetadata);
        if *to == ProvisionState::Available
            && is_last_writer
            && finished.is_some_and(|plan| {
                plan.kind == PlanKind::Clean && plan.steps.iter().any(|it| erases(&it.step))
            })
        {
            let mut unprotected = (0..DISKS).filter(|it| !self.spared.contains(&(new.id, *it)));
            let is_empty = unprotected.all(|disk| machine.disks[disk] == Content::Empty);
            self.require(is_empty, "cleaned_disks_are_empty", new, "is cleaned, and has data");
        }
    }

    /// A new system's ports are on the VLANs that the operator has set.
    fn check_vlans(&mut self, node: &Node, state: &State, index: usize, machine: &Machine) {
        let is_managed =
            node.spec.interfaces.get("network").is_some_and(|it| it == "ironic-networking");
        let is_booted = node
            .deployment
            .as_ref()
            .is_some_and(|it| it.spec.deploy_interface != DeployInterface::Noop);
        for port in state.ports().of(node.id).filter(|_| is_managed && is_booted) {
            let link = port.spec.local_link_connection.get("port_id");
            let cable =
                (0..PORTS).find(|it| link.is_some_and(|link| *link == switch_port(index, *it)));
            let vlan = port.spec.extra.get("switchport").and_then(|it| it["native_vlan"].as_u64());
            if let Some((cable, vlan)) = cable.zip(vlan) {
                let actual = machine.vlans[cable];
                let problem = format!("port {cable} is on VLAN {actual}, and should be on {vlan}");
                self.require(u64::from(actual) == vlan, "ports_are_on_their_vlans", node, &problem);
            }
        }
    }
}

fn source(spec: &DeploymentSpec) -> Option<&str> {
    spec.image.as_ref().map(|image| image.source.as_str())
}

/// Whether an entry of the node's properties describes the disk.
fn is_protected(node: &Node, machine: &Machine, disk: usize) -> bool {
    let entries = node.spec.properties.get("skip_block_devices").and_then(|it| it.as_array());
    let mut hints = entries.into_iter().flatten().filter_map(|entry| entry.as_object()).flatten();
    hints.any(|(name, value)| value.as_str().is_some_and(|value| machine.has(disk, name, value)))
}
