//! Compares the ports' links with the LLDP neighbours that an agent reports.

use crate::inspection::Inventory;
use crate::machine::State;
use crate::model::{Problem, Reason};
use crate::network::port::PortSpec;
use crate::network::{Link, neighbour_of};
use crate::node::Node;

pub(crate) fn checked_link(port: &PortSpec) -> Option<Link> {
    Link::of(port).filter(|_| port.extra.get("check_lldp").is_none_or(|it| it != false))
}

/// Checks each port's link against the agent's LLDP neighbour. Events store the text.
pub(crate) fn check_cables(
    state: &State,
    node: &Node,
    inventory: &Inventory,
) -> Result<(), Problem> {
    if !node.spec.separates_tenants() {
        return Ok(());
    }
    for port in state.ports().of(node.id).map(|port| &port.spec) {
        if let Some(link) = checked_link(port)
            && let Some(heard) = neighbour_of(inventory, port.address)
            && !link.is_heard_as(heard)
        {
            // Text from the switch is untrusted, and goes into a suggested shell command.
            let quoted = |text: &str| format!("'{}'", text.replace('\'', ""));
            let message = format!(
                "port {address} names {link}, but the agent heard {} of switch {}. Put the cable \
                 back and inspect the node, or accept the change: bessemer port set {address} \
                 --local-link-connection switch_id={} --local-link-connection port_id={}",
                heard.port_id,
                heard.chassis_id,
                quoted(&heard.chassis_id),
                quoted(&heard.port_id),
                address = port.address,
            );
            return Err(Problem { reason: Reason::CableMoved, message });
        }
    }
    Ok(())
}
