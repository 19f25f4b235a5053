//! The machine that the node stands for. Writes `machine.identity`, `model`, `boot_seconds`,
//! `boot_token_digest` and `lookup_conflict`.

use serde::{Deserialize, Serialize};

use crate::identity::{BmcTarget, Duplicate, SystemIdentity};
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::ids::NodeId;
use crate::model::json::is_default;
use crate::node::Node;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Identity {
    /// The identity in the machine's firmware, which can differ from the one that its BMC reports.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) of_agent: Option<SystemIdentity>,
    /// Set while another node holds the machine.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) duplicate: Option<Box<Duplicate>>,
    /// The node to which an operator has moved this node's board.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) moved_to: Option<NodeId>,
    /// The path of the machine at the node's BMC address.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) system: Option<String>,
}

impl Identity {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        if let Event::NodeUpdated { spec, .. } = change.event() {
            self.system.take_if(|_| BmcTarget::of(spec) != BmcTarget::of(&node.spec));
        }
        let machine = &mut node.machine;
        match change.event() {
            Event::SystemChosen { path } => self.system = Some(path.clone()),
            Event::IdentityRecorded { identity } => machine.identity = identity.clone(),
            Event::AgentIdentified { identity } => self.of_agent = Some(identity.clone()),
            Event::ModelRecorded { model } => machine.model = Some(model.clone()),
            Event::BootTimed { seconds } => machine.boot_seconds = Some(*seconds),
            Event::BootTokenRuleChanged { is_required } => {
                machine.requires_boot_token = *is_required
            }
            Event::BootTokenIssued { token_digest } => {
                machine.boot_token_digest = Some(token_digest.clone());
            }
            Event::LookupConflictRecorded { message } => {
                machine.lookup_conflict = Some(message.clone());
            }
            Event::NodeUpdated { .. } | Event::PlanStarted { .. } | Event::AgentBound { .. } => {
                machine.lookup_conflict = None;
            }
            Event::MachineAccepted { identity } => self.replace(node, identity.clone(), None),
            Event::MachineMoved { to } => self.replace(node, SystemIdentity::default(), Some(*to)),
            Event::DuplicateChanged { duplicate } => {
                self.duplicate = duplicate.clone().map(Box::new)
            }
            _ => {}
        }
    }

    fn replace(&mut self, node: &mut Node, identity: SystemIdentity, moved_to: Option<NodeId>) {
        self.of_agent = None;
        self.moved_to = moved_to;
        node.machine.identity = identity;
        node.machine.boot_token_digest = None;
        node.machine.lookup_conflict = None;
    }
}
