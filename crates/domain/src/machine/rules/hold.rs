//! The hold that a restore puts on every node: machines have changed since the backup.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::State;
use crate::model::Timestamp;
use crate::model::ids::NodeId;
use crate::model::node::{Node, ProvisionState};

/// The warning on a held node.
pub const WARNING: &str = "is held since a restore; review `bessemer cluster holds`, then run \
                           `bessemer cluster release`";

/// What is held of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hold {
    /// Whether the backup has a running plan or a pending BMC request.
    pub has_work: bool,
    /// The idle timeout in the backup.
    pub idle_until: Option<Timestamp>,
    /// Whether only the backup says that the machine is unused.
    pub is_unverified: bool,
}

impl State {
    pub(crate) fn hold_all(&mut self) {
        for node in self.nodes.values() {
            let is_unverified = self.is_unverified(node.id)
                || node.provision.state == ProvisionState::Available
                || node.is_staging();
            let hold = Hold {
                has_work: !pending_work(node).is_empty(),
                idle_until: node.machine.idle.as_ref().map(|idle| idle.until),
                is_unverified,
            };
            let facts = Arc::make_mut(self.facts.entry(node.id).or_default());
            facts.hold = Some(hold);
            facts.has_restored_deployment = node.deployment.is_some();
            facts.last_erasure.iter_mut().for_each(|report| report.is_outdated = true);
            facts.network.is_stale = node.spec.network_backend().is_some();
        }
    }

    /// Whether the node has not been released since a restore.
    #[must_use]
    pub fn is_held(&self, node: NodeId) -> bool {
        self.facts(node).hold.is_some()
    }

    /// Whether only a backup says that the node's machine is unused.
    #[must_use]
    pub fn is_unverified(&self, node: NodeId) -> bool {
        self.facts(node).hold.as_ref().is_some_and(|hold| hold.is_unverified)
    }

    /// Whether `adopt` may replace the node's deployment, which the machine may no longer have.
    pub(crate) fn can_adopt_again(&self, node: &Node) -> bool {
        self.facts(node.id).has_restored_deployment && !node.provision.state.is_transient()
    }

    /// What would happen to the node's machine without its hold.
    #[must_use]
    pub fn held_actions(&self, node: &Node) -> Vec<String> {
        let Some(hold) = &self.facts(node.id).hold else { return Vec::new() };
        let mut actions = if hold.has_work { pending_work(node) } else { Vec::new() };
        if node.idle_timeout().is_some_and(|until| Some(until) == hold.idle_until) {
            actions.push("power off at the idle timeout".to_owned());
        }
        let rollouts = self.rollouts().filter(|rollout| rollout.is_pending(node.id));
        actions.extend(rollouts.map(|it| format!("{} by rollout {}", it.spec.verb, it.label())));
        actions.extend(hold.is_unverified.then(|| "offer it as unused".to_owned()));
        actions
    }

    /// Whether the node's plan and BMC requests are those of a backup.
    #[must_use]
    pub fn has_held_work(&self, node: NodeId) -> bool {
        self.facts(node).hold.as_ref().is_some_and(|hold| hold.has_work)
    }
}

fn pending_work(node: &Node) -> Vec<String> {
    let plan =
        node.current_step().map(|(plan, _, it)| format!("{} from step {}", plan.kind, it.step));
    let power = node.power.request.iter().map(|request| format!("power {}", request.target));
    let management = node.management.requests.iter().map(|request| request.change.to_string());
    plan.into_iter().chain(power).chain(management).collect()
}
