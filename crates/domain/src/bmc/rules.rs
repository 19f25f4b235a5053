//! The nodes whose power is polled, and the readings that are worth recording.

use crate::bmc::PowerState;
use crate::bmc::login::Login;
use crate::machine::State;
use crate::model::Timestamp;
use crate::model::ids::NodeId;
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

impl State {
    /// The record of the node's login to its BMC.
    #[must_use]
    pub fn login(&self, node: NodeId) -> &Login {
        &self.parts(node).login
    }

    /// The time at which the log of the node's present system and tenant began, if it has one.
    #[must_use]
    pub fn console_log_since(&self, node: NodeId) -> Option<Timestamp> {
        self.parts(node).console_log_since
    }
}
