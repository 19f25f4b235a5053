//! Decides which node a machine is, from the evidence that its agent presents.
//!
//! From strongest to weakest: the token in the machine's virtual media, the system UUID and serial
//! numbers, MAC addresses. A serial number confirms or contradicts but never identifies by itself:
//! the machines of one chassis can share it.

use std::collections::BTreeMap;

use crate::boot::BootInterface;
use crate::identity::rules::describe_change;
use crate::identity::{Likeness, SystemIdentity, differs, likeness};
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::network::port::{LinkKey, MacAddress, identifies};
use crate::node::Node;
use crate::plan::Step;

/// The evidence of an agent.
#[derive(Debug, Clone, Default)]
pub struct Evidence {
    /// The node that the token in its virtual media names, and the token's SHA-256 in hexadecimal.
    pub boot_token: Option<(NodeId, String)>,
    /// The SHA-256 of the agent token that it holds from an earlier lookup.
    pub held_token: Option<String>,
    /// The identity in its firmware.
    pub identity: SystemIdentity,
    /// The machine's MAC addresses.
    pub addresses: Vec<MacAddress>,
}

/// The result of a lookup.
#[derive(Debug, Clone, PartialEq)]
pub enum Lookup<'a> {
    /// The machine belongs to this node.
    Found(&'a Node),
    /// Nothing points to a node.
    Unknown,
    /// The evidence points to nodes, but does not establish any of them.
    Conflict {
        /// The nodes concerned.
        nodes: Vec<&'a Node>,
        /// The conflict and its remedy.
        message: String,
    },
}

/// Finds the node that the evidence establishes.
#[must_use]
pub fn find<'a>(state: &'a State, evidence: &Evidence) -> Lookup<'a> {
    let by_hardware = by_hardware(state, evidence);
    let node = match (by_boot_token(state, evidence), by_hardware) {
        // A token only proves that the BMC at the node's address got the ISO.
        (Some(node), Lookup::Found(other))
            if other.id != node.id && !is_confirmed(state, node, evidence) =>
        {
            let message = format!(
                "the machine that booted has a MAC address or the UUID of node {}; correct the \
                 BMC addresses, or that node's ports",
                other.label_for(node)
            );
            return Lookup::Conflict { nodes: vec![node], message };
        }
        (None, Lookup::Found(node)) if lacks_boot_token(node, evidence) => {
            let message = "an agent has a MAC address or the UUID of this node, but not the token in \
                           its ISO, so it was refused. If the machine boots its agent from elsewhere, \
                           use the boot interface `ipxe` with driver_info.external_boot_server=true";
            return Lookup::Conflict { nodes: vec![node], message: message.to_owned() };
        }
        (Some(node), _) | (None, Lookup::Found(node)) => node,
        (None, other) => return other,
    };
    let seen = &evidence.identity;
    match &state.agent_identity(node.id) {
        // ironic-python-agent reports no identity.
        Some(recorded)
            if *seen != SystemIdentity::default() && likeness(recorded, seen) != Likeness::Same =>
        {
            let message = describe_change(state, node, "agent", recorded, seen);
            Lookup::Conflict { nodes: vec![node], message }
        }
        Some(_) | None => Lookup::Found(node),
    }
}

/// The node whose current virtual media the machine has booted.
#[must_use]
pub fn by_boot_token<'a>(state: &'a State, evidence: &Evidence) -> Option<&'a Node> {
    let (id, digest) = evidence.boot_token.as_ref()?;
    state.node(*id).filter(|node| node.machine.boot_token_digest.as_ref() == Some(digest))
}

/// Whether the node waits for the agent of an ISO with a token, and this is not its bound agent.
fn lacks_boot_token(node: &Node, evidence: &Evidence) -> bool {
    let bound = node.agent.as_ref().map(|it| &it.token_digest);
    node.machine.requires_boot_token
        && node.machine.boot_token_digest.is_some()
        && node.expects_agent()
        && node.spec.boot_interface() == BootInterface::RedfishVirtualMedia
        && bound.is_none_or(|it| Some(it) != evidence.held_token.as_ref())
}

fn is_confirmed(state: &State, node: &Node, evidence: &Evidence) -> bool {
    let known = state.agent_identity(node.id).cloned().unwrap_or_else(|| node.identity());
    known != SystemIdentity::default() && !differs(&known, &evidence.identity)
}

fn by_hardware<'a>(state: &'a State, evidence: &Evidence) -> Lookup<'a> {
    let addresses = evidence.addresses.iter().filter(|address| identifies(address));
    let ports = addresses.filter_map(|address| state.ports().find(&LinkKey::Address(*address)));
    let by_address = distinct(state, ports.filter_map(|port| state.node(port.spec.node)));
    let forms = evidence.identity.uuid_forms();
    let by_uuid = distinct(state, forms.iter().flat_map(|uuid| state.nodes_by_system_uuid(uuid)));

    let (mut candidates, mut contradicted): (Vec<_>, Vec<_>) =
        by_address.into_iter().partition(|node| !contradicts(node, &evidence.identity));
    if !by_uuid.is_empty() {
        // Addresses only decide between nodes with the same UUID.
        candidates.retain(|node| by_uuid.iter().any(|other| other.id == node.id));
        if candidates.is_empty() {
            // Some boards share a UUID, so a UUID match does not outweigh a mismatch of both the
            // addresses and the serial number.
            let is_plausible =
                |node: &&Node| node.identity().same_serial(&evidence.identity) != Some(false);
            (candidates, contradicted) = by_uuid.into_iter().partition(is_plausible);
        }
    }
    let confirmed = |node: &Node| node.identity().same_serial(&evidence.identity) == Some(true);
    if candidates.iter().any(|node| confirmed(node)) {
        candidates.retain(|node| confirmed(node));
    }
    match (candidates.as_slice(), contradicted.as_slice()) {
        ([node], _) => Lookup::Found(node),
        ([], []) => Lookup::Unknown,
        ([], [node, ..]) => Lookup::Conflict {
            message: format!(
                "a machine with {} has a MAC address or the system UUID of node {}, which has {}. If it is this node's \
                 machine, set properties.system_uuid or properties.system_serial to its value; otherwise delete the \
                 port, if the node has one with its address",
                evidence.identity,
                node.label(),
                node.identity(),
            ),
            nodes: contradicted,
        },
        (_, _) => Lookup::Conflict {
            message: format!(
                "the MAC addresses or the system UUID of one machine belong to several nodes: {}. Delete the ports or \
                 the node that are not its own",
                candidates.iter().map(|node| node.label()).collect::<Vec<_>>().join(" and ")
            ),
            nodes: candidates,
        },
    }
}

/// Whether a lookup could establish this node without a token in its virtual media.
#[must_use]
pub fn is_identifiable(state: &State, node: &Node) -> bool {
    let has_port = state.ports().of(node.id).any(|port| identifies(&port.spec.address));
    // iPXE asks for its boot script by MAC address.
    has_port || (node.system_uuid().is_some() && node.spec.boot_interface() != BootInterface::Ipxe)
}

/// Whether the machine is certainly not the node's. Some BMCs report a UUID that the firmware does
/// not have, so a matching serial number outweighs the BMC's UUID, though not the operator's.
fn contradicts(node: &Node, machine: &SystemIdentity) -> bool {
    let known = node.identity();
    match (known.same_uuid(machine), known.same_serial(machine)) {
        (Some(false), Some(true)) => node.spec.system_uuid().is_some(),
        (Some(same), _) | (None, Some(same)) => !same,
        (None, None) => false,
    }
}

/// Leaves out duplicates, which boot no agent.
fn distinct<'a>(state: &State, nodes: impl Iterator<Item = &'a Node>) -> Vec<&'a Node> {
    let nodes = nodes.filter(|node| state.duplicate(node.id).is_none());
    nodes.map(|node| (node.id, node)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// The node that has a port with one of the addresses, trying them in order. Text that is no MAC
/// address is skipped.
#[must_use]
pub fn by_address<'a>(state: &'a State, addresses: &[String]) -> Option<&'a Node> {
    let addresses = addresses.iter().filter_map(|address| address.parse().ok()).filter(identifies);
    let mut ports = addresses.filter_map(|address| state.ports().find(&LinkKey::Address(address)));
    ports.find_map(|port| state.node(port.spec.node))
}

/// Whether a machine that boots over the network gets the deploy ramdisk.
#[must_use]
pub fn awaits_ramdisk(node: &Node) -> bool {
    // The plan that needed an agent ends only after the machine was started to boot its system.
    let boots_instance = node.current_step().is_some_and(|(.., planned)| {
        matches!(planned.step, Step::BootInstance | Step::BootRamdisk)
    });
    node.expects_agent() && !boots_instance
}

/// Whether a UEFI HTTP client that no port identifies may be the machine of a waiting node. If its
/// MAC address is known, only a node without ports qualifies.
#[must_use]
pub fn awaits_http_client(state: &State, is_address_known: bool) -> bool {
    state.nodes().any(|node| {
        node.spec.boot_interface() == BootInterface::Http
            && awaits_ramdisk(node)
            && !state.has_held_work(node.id)
            && !(is_address_known && state.ports().of(node.id).next().is_some())
    })
}
