//! Handles `accept-machine`: gives a node the board that its BMC reports.

use std::collections::BTreeMap;

use crate::identity::rules::other_nodes;
use crate::identity::{Likeness, SystemIdentity, likeness};
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::{check_idle, known};
use crate::machine::{Event, State, Subject};
use crate::model::ids::PortId;
use crate::model::{Cause, Details, Invalid, RequestError};
use crate::network::port::{LinkKey, MacAddress, PortSpec};
use crate::node::{Fault, Node, NodeSpec};

pub(crate) fn decide(
    state: &State,
    node: &Node,
    identity: &SystemIdentity,
    ports: &[(PortId, MacAddress)],
    force: bool,
) -> Decision {
    check_at_rest(node)?;
    if let Some(other) = owners(state, node, identity).first().filter(|_| !force) {
        let reason = format!(
            "has a BMC that reports the machine of node {} ({identity}); correct the BMC \
             addresses. If the board was moved here, use --force",
            other.label()
        );
        let details = Details::from(Cause::MachineTaken).with("holder", other.label());
        return Err(RequestError::of_node(&node.label(), details, reason));
    }
    let mut events = vec![Event::MachineAccepted { identity: identity.clone() }];
    if likeness(&node.machine.identity, identity) != Likeness::Same {
        events.extend(without_board_properties(node));
    }
    if node.maintenance.as_ref().is_some_and(|it| it.fault == Some(Fault::Power)) {
        events.push(Event::MaintenanceCleared { until: None });
    }
    let mut events: Vec<_> = events.into_iter().map(|it| (Subject::Node(node.id), it)).collect();
    if force {
        events.extend(take_from_donors(state, node, identity)?);
    }
    events.extend(replace_ports(state, node, ports, force)?);
    Ok(events)
}

/// The other nodes that have this machine.
///
/// Machines can share a serial number, so one counts only if a single other node has it, and this
/// node does not.
fn owners<'a>(state: &'a State, node: &Node, seen: &SystemIdentity) -> Vec<&'a Node> {
    let mut found = other_nodes(state, node, seen);
    for serial in seen.serials.iter().filter(|it| !node.machine.identity.serials.contains(it)) {
        let holders = state.nodes().filter(|it| it.machine.identity.serials.contains(serial));
        if let [holder] = Vec::from_iter(holders)[..]
            && holder.machine.identity.same_uuid(seen).is_none()
            && likeness(&holder.machine.identity, seen) == Likeness::Same
        {
            found.push(holder);
        }
    }
    found
}

fn check_at_rest(node: &Node) -> Result<(), RequestError> {
    check_idle(node, "accept-machine")?;
    if node.power.request.is_some() || !node.management.requests.is_empty() {
        let reason = "has a pending BMC request for its old machine; wait for it";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    Ok(())
}

/// Removes the properties that describe the board that the node had.
fn without_board_properties(node: &Node) -> Option<Event> {
    let mut spec = NodeSpec::clone(&node.spec);
    spec.properties.retain(|key, _| key != "system_uuid" && key != "system_serial");
    (spec != *node.spec).then(|| Event::NodeUpdated { name: node.name.clone(), spec: spec.into() })
}

/// Takes the machine from the other nodes that have its identity, or reach it at the same address.
fn take_from_donors(state: &State, node: &Node, identity: &SystemIdentity) -> Decision {
    let on_bmc = state.nodes_on_bmc_of(&node.spec).into_iter().filter(|other| {
        other.id != node.id && likeness(&other.machine.identity, identity) != Likeness::Other
    });
    let donors = owners(state, node, identity).into_iter().chain(on_bmc);
    let donors: BTreeMap<_, _> = donors.map(|donor| (donor.id, donor)).collect();
    let mut events = Vec::new();
    for donor in donors.into_values() {
        check_at_rest(donor)?;
        let own = [Event::MachineMoved { to: node.id }].into_iter();
        let own = own.chain(without_board_properties(donor));
        events.extend(own.map(|event| (Subject::Node(donor.id), event)));
    }
    Ok(events)
}

/// With `takes`, an address that another node has moves to this one.
fn replace_ports(
    state: &State,
    node: &Node,
    ports: &[(PortId, MacAddress)],
    takes: bool,
) -> Decision {
    let mut missing: BTreeMap<_, _> = ports.iter().map(|(id, address)| (*address, *id)).collect();
    let mut events = Vec::new();
    for port in state.ports.of(node.id) {
        if !ports.is_empty() && missing.remove(&port.spec.address).is_none() {
            events.push((Subject::Port(port.id), Event::PortDeleted {}));
        }
    }
    for (address, id) in missing {
        let spec = PortSpec::new(node.id, address);
        let is_unused = state.ports.version_of(id) == 0;
        match state.ports.find(&LinkKey::Address(address)).filter(|_| takes && is_unused) {
            Some(taken) => {
                check_at_rest(known(state, taken.spec.node)?)?;
                events.push((Subject::Port(taken.id), Event::PortDeleted {}));
            }
            None => state.ports.check_new(id, &spec)?,
        }
        events.push((Subject::Port(id), Event::PortCreated { spec: Box::new(spec) }));
    }
    Ok(events)
}
