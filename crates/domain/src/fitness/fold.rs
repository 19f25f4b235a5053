//! A node's fitness. Writes `machine.alerts`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::PartCounts;
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::Timestamp;
use crate::model::json::is_default;
use crate::node::{Node, ProvisionState, Trigger, Verb};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Fitness {
    /// The parts of the last inspection, or of the first agent if there was none.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) expected: Option<Arc<PartCounts>>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) checked_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_withdrawn: bool,
}

impl Fitness {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events say nothing of fitness")]
    pub(crate) fn fold(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        match change.event() {
            Event::AlertRaised { source, alert } => {
                node.machine.alerts.insert(source.clone(), (**alert).clone());
            }
            Event::AlertCleared { source } => drop(node.machine.alerts.remove(source)),
            Event::PartsExpected { parts } => self.expected.clone_from(parts),
            Event::FitnessChecked { .. } => self.checked_at = Some(change.at()),
            Event::NodeWithdrawn {} => self.is_withdrawn = true,
            Event::ProvisionStateChanged { trigger: Trigger::Verb(Verb::Provide), .. }
            | Event::ProvisionStateChanged { to: ProvisionState::Active, .. } => {
                self.is_withdrawn = false;
            }
            _ => {}
        }
    }
}
