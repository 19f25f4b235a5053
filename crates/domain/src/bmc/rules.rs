//! The nodes whose power is polled, and the readings that are worth recording.

use crate::bmc::PowerState;
use crate::node::{Fault, Node, ProvisionState};

/// Whether the owning conductor polls the node's power. It skips a node with work in progress,
/// which tracks the power itself, and one in maintenance, unless an unresponsive BMC caused that.
#[must_use]
pub fn needs_power_sync(node: &Node) -> bool {
    if node.power.request.is_some() {
        return false;
    }
    if let Some(maintenance) = &node.maintenance {
        return maintenance.fault == Some(Fault::Power);
    }
    // The BMC's address and credentials have not been verified yet.
    let is_known =
        !matches!(node.provision.state, ProvisionState::Enroll | ProvisionState::AdoptFailed);
    is_known && node.current_step().is_none()
}

/// Whether a poll's result differs from the record. Only then does the conductor send a command.
#[must_use]
pub fn is_power_change(node: &Node, seen: &Result<PowerState, String>) -> bool {
    match seen {
        Ok(state) => node.power.state != Some(*state) || node.maintenance.is_some(),
        Err(_) => node.maintenance.is_none(),
    }
}
