//! Facts about a machine: its identity, its boot settings, and lookups that could not be resolved.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::decision::Decision;
use crate::machine::rules::identity::other_nodes;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{CommandId, NodeId, PortId};
use crate::model::node::{Fault, MachineFact, Node, NodeSpec, SystemIdentity, differs};
use crate::model::port::{MacAddress, PortSpec};
use crate::model::{FeatureLevel, Invalid};

/// Records the facts that are new.
pub(super) fn record(node: &Node, facts: &[MachineFact]) -> Vec<(Subject, Event)> {
    let event = |fact: MachineFact| match fact {
        MachineFact::Identity(identity) => Event::IdentityRecorded { identity },
        MachineFact::BootToken(token_digest) => Event::BootTokenIssued { token_digest },
        MachineFact::BootMode(mode, cause) => Event::BootModeChanged { mode, cause },
        MachineFact::SecureBoot(enabled, cause) => Event::SecureBootChanged { enabled, cause },
        MachineFact::Model(model) => Event::ModelRecorded { model },
        MachineFact::Health(health) => Event::HealthChanged { health },
        MachineFact::EarlyBoot(phase) => Event::EarlyBootAdvanced { phase },
    };
    let new = facts.iter().filter(|fact| fact.is_new_to(&node.machine)).cloned();
    new.map(|fact| (Subject::Node(node.id), event(fact))).collect()
}

/// Records the first report of the system that a deployment waits for. Any other is ignored.
pub(super) fn booted(
    node: &Node,
    deployment: CommandId,
    addresses: &[IpAddr],
) -> Vec<(Subject, Event)> {
    let event =
        || (Subject::Node(node.id), Event::InstanceBooted { addresses: addresses.to_vec() });
    node.expects_boot_report(deployment).then(event).into_iter().collect()
}

/// A node keeps its first conflict: lookups are unauthenticated, and must not be able to fill the
/// history.
pub(super) fn lookup_conflict(
    state: &State,
    nodes: &[NodeId],
    message: &str,
) -> Vec<(Subject, Event)> {
    let nodes = nodes.iter().filter_map(|id| state.node(*id));
    let event = || Event::LookupConflictRecorded { message: message.to_owned() };
    let without = nodes.filter(|node| node.machine.lookup_conflict.is_none());
    without.map(|node| (Subject::Node(node.id), event())).collect()
}

/// Refuses facts that would overwrite the recorded identity with another one.
pub(super) fn check_identity(
    state: &State,
    node: &Node,
    facts: &[MachineFact],
) -> Result<(), Invalid> {
    let recorded = &node.machine.identity;
    let overwrites =
        |fact: &MachineFact| matches!(fact, MachineFact::Identity(it) if differs(recorded, it));
    if state.feature_level >= FeatureLevel::BINDS_ORDERS && facts.iter().any(overwrites) {
        return Err(Invalid::new("identity", "", "differs from the recorded one"));
    }
    Ok(())
}

pub(super) fn accept(
    state: &State,
    node: &Node,
    identity: &SystemIdentity,
    ports: &[(PortId, MacAddress)],
    force: bool,
) -> Decision {
    super::guards::check_idle(node, "accept-machine")?;
    let refuse = |reason: String| Err(Invalid::new("node", &node.label(), reason).into());
    if node.power.request.is_some() || !node.management.requests.is_empty() {
        return refuse("has a pending BMC request for its old machine; wait for it".to_owned());
    }
    if let Some(other) = other_nodes(state, node, identity).first().filter(|_| !force) {
        return refuse(format!(
            "has a BMC that reports the machine of node {} ({identity}); correct the BMC \
             addresses. If the board was moved here, use --force",
            other.label()
        ));
    }
    let mut events = vec![Event::MachineAccepted { identity: identity.clone() }];
    let mut spec = NodeSpec::clone(&node.spec);
    // These describe the old board.
    spec.properties.retain(|key, _| key != "system_uuid" && key != "system_serial");
    if spec != *node.spec && differs(&node.machine.identity, identity) {
        events.push(Event::NodeUpdated { name: node.name.clone(), spec: spec.into() });
    }
    if node.maintenance.as_ref().is_some_and(|it| it.fault == Some(Fault::Power)) {
        events.push(Event::MaintenanceCleared { until: None });
    }
    let events = events.into_iter().map(|event| (Subject::Node(node.id), event));
    Ok(events.chain(replace_ports(state, node, ports)?).collect())
}

fn replace_ports(state: &State, node: &Node, ports: &[(PortId, MacAddress)]) -> Decision {
    let mut missing: BTreeMap<_, _> = ports.iter().map(|(id, address)| (*address, *id)).collect();
    let mut events = Vec::new();
    for port in state.ports.of(node.id) {
        if !ports.is_empty() && missing.remove(&port.spec.address).is_none() {
            events.push((Subject::Port(port.id), Event::PortDeleted {}));
        }
    }
    for (address, id) in missing {
        let spec = PortSpec::new(node.id, address);
        state.ports.check_new(id, &spec)?;
        events.push((Subject::Port(id), Event::PortCreated { spec: Box::new(spec) }));
    }
    Ok(events)
}
