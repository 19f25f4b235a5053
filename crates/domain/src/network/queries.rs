//! Checks of a node's ports that conductors and the API make.

use crate::inspection::Inventory;
use crate::machine::State;
use crate::model::Problem;
use crate::network::rules::{check_cables, check_placement, checked_link, placement};
use crate::network::{Network, neighbour_of};
use crate::node::{Node, ProvisionState};
use crate::plan::Step;

/// Checks that a machine which is started now cannot run a tenant's system on the wrong network.
///
/// # Errors
/// The network on which the ports are, and the remedy.
pub fn check_start(state: &State, node: &Node) -> Result<(), String> {
    let attachment = state.attachment(node.id);
    let Some(latest) = attachment.latest().filter(|_| node.spec.separates_tenants()) else {
        return Ok(());
    };
    let network = latest.network;
    let boots_agent = node.current_step().is_some_and(|(plan, _, planned)| {
        plan.service_network().is_some()
            && !matches!(planned.step, Step::BootInstance | Step::BootRamdisk)
    });
    let finding = match &attachment.applied {
        None => format!("the move of its ports to the {network} network has not finished"),
        Some(_) if attachment.is_stale && attachment.failure.is_some() => {
            "the settings of its ports are unknown since a restore".to_owned()
        }
        Some(_) if network.is_service() && !boots_agent => {
            format!("its ports are on the {network} network")
        }
        Some(_) => return Ok(()),
    };
    let remedy = attachment.failure.as_deref().unwrap_or("power it off first, which moves them");
    Err(format!("the machine is not started, because {finding}: {remedy}"))
}

/// Whether the next start may boot the agent outside of a service network, so that the disk must be
/// selected first.
#[must_use]
pub fn may_start_agent(state: &State, node: &Node) -> bool {
    // An attached medium has taken the place of the agent's ISO, and selecting the disk ejects it.
    let is_replaced = node.management.virtual_media.is_some()
        && node.management.failure.is_none()
        && node.spec.boot_interface().is_virtual_media();
    node.spec.separates_tenants()
        && !node.expects_agent()
        && state.parts(node.id).agent.boot.is_some()
        && !is_replaced
}

/// Whether the node has a running system whose networks no move has recorded.
#[must_use]
pub fn is_unplaced(state: &State, node: &Node) -> bool {
    node.spec.separates_tenants()
        && [ProvisionState::Active, ProvisionState::Rescue].contains(&node.provision.state)
        && state.attachment(node.id).latest().is_none()
}

/// Whether a linked port has announced its switch port before, and has not yet in `inventory`.
#[must_use]
pub fn awaits_lldp(state: &State, node: &Node, inventory: &Inventory) -> bool {
    let Some(earlier) = node.inventory.as_deref().filter(|_| node.spec.separates_tenants()) else {
        return false;
    };
    state.ports().of(node.id).any(|port| {
        checked_link(&port.spec).is_some()
            && neighbour_of(earlier, port.spec.address).is_some()
            && neighbour_of(inventory, port.spec.address).is_none()
    })
}

/// Checks the node's network settings and links. A missing tenant's network is no fault: Nova
/// validates a node before it attaches a VIF.
///
/// # Errors
/// The first [`Problem`].
pub fn check_node(state: &State, node: &Node) -> Result<(), Problem> {
    let Some(backend) = node.spec.network_backend() else { return Ok(()) };
    for network in [Network::Cleaning, Network::Tenant] {
        check_placement(state, node, backend, &placement(state, node, backend, network)?)?;
    }
    Network::SERVICES
        .into_iter()
        .try_for_each(|it| placement(state, node, backend, it).map(drop))?;
    node.inventory.as_deref().map_or(Ok(()), |seen| check_cables(state, node, seen))
}
