//! The nodes whose power is polled, and the readings that are worth recording.

use crate::model::node::{Fault, Node, PowerState, ProvisionState};

/// Whether the node's owner looks at its power. Whoever works on a machine knows its power better; one in maintenance is left
/// alone, unless that is because its BMC was silent.
#[must_use]
pub fn needs_power_sync(node: &Node) -> bool {
    if node.power.request.is_some() {
        return false;
    }
    if let Some(maintenance) = &node.maintenance {
        return maintenance.fault == Some(Fault::Power);
    }
    // Nobody has vouched for the BMC's address and password yet.
    let is_known =
        !matches!(node.provision.state, ProvisionState::Enroll | ProvisionState::AdoptFailed);
    is_known && node.current_step().is_none()
}

/// Whether a look at a watched node tells what is not recorded: only then is it a command.
#[must_use]
pub fn is_power_change(node: &Node, seen: &Result<PowerState, String>) -> bool {
    match seen {
        Ok(state) => node.power.state != Some(*state) || node.maintenance.is_some(),
        Err(_) => node.maintenance.is_none(),
    }
}
