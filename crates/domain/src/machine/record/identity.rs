//! The machine that the node stands for. Writes `machine.identity`, `model`, `boot_token_digest`
//! and `lookup_conflict`.

use super::NodeChange;
use crate::machine::Event;
use crate::model::node::{Node, SystemIdentity};

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Identity {
    /// The identity in the machine's firmware, which can differ from the one that its BMC reports.
    pub(crate) of_agent: Option<SystemIdentity>,
}

impl Identity {
    pub(super) fn fold(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        let machine = &mut node.machine;
        match change.event() {
            Event::IdentityRecorded { identity } => machine.identity = identity.clone(),
            Event::AgentIdentified { identity } => self.of_agent = Some(identity.clone()),
            Event::ModelRecorded { model } => machine.model = Some(model.clone()),
            Event::BootTokenIssued { token_digest } => {
                machine.boot_token_digest = Some(token_digest.clone());
            }
            Event::LookupConflictRecorded { message } => {
                machine.lookup_conflict = Some(message.clone());
            }
            Event::NodeUpdated { .. } | Event::PlanStarted { .. } | Event::AgentBound { .. } => {
                machine.lookup_conflict = None;
            }
            Event::MachineAccepted { identity } => {
                self.of_agent = None;
                machine.identity = identity.clone();
                machine.boot_token_digest = None;
                machine.lookup_conflict = None;
            }
            _ => {}
        }
    }
}
