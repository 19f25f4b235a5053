//! Orders that the manual promises to work. Each is given only in a world that meets its
//! conditions, and then must succeed.

use std::sync::Arc;

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::node::{FieldChange, Node, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};

use super::nodes::ports;
use super::orders::{show_preview, with_facts};
use crate::invariants::Violation;
use crate::search::fleet::{Running, SLOTS, bmc_address, machine_of};
use crate::search::run::Run;

const SUCCEEDS: &str = "valid_orders_succeed";
const RETURNS: &str = "unwritten_systems_return";

impl Run {
    fn require(&mut self, holds: bool, invariant: &'static str, problem: &str) {
        let verdict = if holds { Ok(()) } else { Err(Violation::new(invariant, problem)) };
        self.oracle.judge_order(verdict);
    }

    /// Gives a verb, and works until the node is at rest. Returns whether it was accepted.
    fn complete(&mut self, verb: Action) -> bool {
        let node = self.node_id();
        let is_accepted = self.request(CommandBody::from(Order::new(node, verb)));
        self.finish();
        is_accepted
    }

    /// The slot's node after its pending work, if it is controlled, and no hold or switch blocks it.
    fn unhindered_node(&mut self) -> Option<Arc<Node>> {
        self.finish();
        self.node().filter(|node| {
            self.state.owner(node).is_some()
                && !self.state.is_held(node.id)
                && node.maintenance.is_none()
                && !self.state.is_observe_only(&node.spec)
                && node.spec.network_backend().is_none()
        })
    }

    /// Such a node and its machine, if no other node has a better right to that.
    fn healthy_node(&mut self) -> Option<(Arc<Node>, usize)> {
        let node = self.unhindered_node()?;
        let machine = &self.machines[machine_of(&node)?];
        let others =
            || self.state.nodes().filter(|it| it.id != node.id && machine.is_claimed_by(it));
        let is_own = match self.oracle.systems.on(machine.index) {
            Some(system) => {
                system.node == node.id && !others().any(|it| self.state.is_observe_only(&it.spec))
            }
            None => others().next().is_none(),
        };
        (is_own && machine.is_known_to(&node)).then_some((node, machine.index))
    }

    fn is_in(&self, state: ProvisionState) -> bool {
        self.node().is_some_and(|node| node.provision.state == state)
    }
}

/// Takes a node from any state to one in which it can be used, by the verbs that lose nothing.
pub(super) fn recover(run: &mut Run) {
    use ProvisionState::{
        Active, AdoptFailed, CleanFailed, DeployFailed, Error, InspectFailed, Manageable, Rescue,
        RescueFailed, ServiceFailed, UnrescueFailed,
    };
    let Some((node, machine)) = run.healthy_node().filter(|it| !run.machines[it.1].is_bmc_blank)
    else {
        return;
    };
    if node.provision.target.is_some() {
        let is_accepted = run.complete(Action::Abort);
        run.require(is_accepted, SUCCEEDS, "a held plan cannot be aborted");
    }
    let Some(node) = run.node() else { return };
    let system = run.oracle.systems.on(machine).cloned();
    let (verb, goal) = match (node.provision.state, &node.deployment) {
        (DeployFailed | Error, _) if system.is_some() => (Action::Abort, Active),
        (ServiceFailed, _) => (Action::Abort, Active),
        (Rescue | RescueFailed | UnrescueFailed, _) => (Action::Unrescue, Active),
        (AdoptFailed, Some(it)) => (Action::Adopt(it.asked().into()), Active),
        (CleanFailed | InspectFailed, _) => (Action::Manage, Manageable),
        _ => return,
    };
    let is_adoption = matches!(verb, Action::Adopt(_));
    let from = node.provision.state;
    // The node's settings may no longer suit the recorded deployment.
    if !run.complete(verb) && is_adoption {
        return;
    }
    let invariant = if system.is_some() { RETURNS } else { SUCCEEDS };
    run.require(
        run.is_in(goal),
        invariant,
        &format!("no verb leads on from `{from}` without loss"),
    );
    if let Some(system) = system.filter(|_| !is_adoption) {
        let deployment = run.node().and_then(|it| Some(it.deployment.as_ref()?.id));
        run.require(deployment == Some(system.deployment), RETURNS, "another deployment returns");
        let has_its_mode = run.machines[machine].boot_mode == system.boot_mode;
        run.require(has_its_mode, RETURNS, "a system returns in another boot mode");
    }
}

/// The BMC of a machine that is off may have been reset, and report no identity.
pub(super) fn power_on(run: &mut Run) {
    let Some((_, machine)) = run.healthy_node().filter(|it| it.0.provision.target.is_none()) else {
        return;
    };
    if run.machines[machine].running == Running::Off && run.chance(50) {
        run.machines[machine].is_bmc_blank = true;
        return require_power_on(run, machine, "a BMC without an identity blocks `power on`");
    }
    require_power_on(run, machine, "the node that has a machine cannot power it on");
}

fn require_power_on(run: &mut Run, machine: usize, problem: &str) {
    let is_accepted =
        run.request(CommandBody::from(Order::new(run.node_id(), Action::power(PowerTarget::On))));
    run.finish();
    run.require(is_accepted && run.machines[machine].running != Running::Off, SUCCEEDS, problem);
}

/// The raw digest of the deployed image arrives between a preview and its order.
pub(super) fn rebuild_after_digest(run: &mut Run) {
    let Some(node) = run.node().filter(|it| !run.state.is_observe_only(&it.spec)) else { return };
    let image = node.deployment.as_ref().and_then(|it| it.image.clone());
    let Some(image) = image.filter(|image| image.lacks_digest()) else { return };
    let rebuild = |run: &Run| {
        let mut order = DeployOrder::repeat();
        order.content = run.node().map(|node| run.state.content_of(&node)).unwrap_or_default();
        CommandBody::from(Order::new(node.id, Action::Rebuild(order)))
    };
    let facts @ Some(_) = show_preview(run, rebuild(run)) else { return };
    let (digest, algorithm) = (image.id.clone(), image.raw_hash_algo);
    run.report(CommandBody::RecordImageDigest { image: image.id, algorithm, digest });
    let order = with_facts(run, rebuild(run), facts);
    let is_accepted = run.request(order);
    run.require(is_accepted, SUCCEEDS, "a late digest makes a preview invalid");
}

/// The slot's node gets the board of the next slot's, with its BMC.
pub(super) fn move_board(run: &mut Run) {
    let is_idle = |node: &Node| node.provision.target.is_none();
    let own_slot = run.slot;
    run.slot = (own_slot + 1) % SLOTS;
    let donor = run.healthy_node().filter(|it| is_idle(&it.0) && !run.machines[it.1].is_bmc_blank);
    run.slot = own_slot;
    let Some((donor, machine)) = donor else { return };
    let Some(node) = run.unhindered_node().filter(|node| is_idle(node)) else { return };
    // A rollout may have gone on to the donor meanwhile.
    if !run.state.node(donor.id).is_some_and(is_idle) {
        return;
    }
    let is_rival = |it: &Node| {
        ![node.id, donor.id].contains(&it.id) && run.machines[machine].is_claimed_by(it)
    };
    let has_own_ports = run.state.ports().of(donor.id).all(|port| {
        port.spec.address.to_string().starts_with(&format!("52:54:00:00:{machine:02x}"))
    });
    if !has_own_ports
        || run.state.ports().of(donor.id).count() != 2
        || run.state.nodes().any(is_rival)
        || [node.id, donor.id].iter().any(|id| !run.state.attachment(*id).vifs.is_empty())
    {
        return;
    }
    let address = Some(bmc_address(machine).into());
    let changes = vec![FieldChange::DriverInfoKey("redfish_address".to_owned(), address)];
    run.request(CommandBody::UpdateNode { node: node.id, expected_version: None, changes });
    let body = CommandBody::AcceptMachine {
        node: node.id,
        expected_version: None,
        identity: run.machines[machine].identity(),
        ports: ports(run, machine),
        force: true,
    };
    let is_accepted = run.request(body);
    run.require(is_accepted, SUCCEEDS, "a board cannot be moved to another node");
    require_power_on(run, machine, "a moved board stays blocked");
}
