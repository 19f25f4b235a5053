//! Reads a node's hold.

use crate::machine::State;
use crate::model::ids::NodeId;
use crate::node::Node;

/// The warning on a held node.
pub const WARNING: &str = "is held since a restore or an upgrade; review `bessemer cluster holds`, \
                           then run `bessemer cluster release`";

impl State {
    /// Whether the node waits for an operator to release it.
    #[must_use]
    pub fn is_held(&self, node: NodeId) -> bool {
        self.hold(node).is_some()
    }

    /// Whether a backup is the only evidence that the node's machine is unused.
    #[must_use]
    pub fn is_unverified(&self, node: NodeId) -> bool {
        self.hold(node).is_some_and(|hold| hold.is_unverified)
    }

    /// Whether `adopt` may replace the node's deployment, which the machine may no longer have.
    pub(crate) fn can_adopt_again(&self, node: &Node) -> bool {
        // Only the operator knows that the system's disk is back.
        let lacked_disk = self.has_failed_before_writing(node) && self.lost_system(node).is_some();
        lacked_disk
            || (self.storage(node.id).is_from_backup() && !node.provision.state.is_transient())
    }

    /// The actions that the hold keeps from the node's machine.
    #[must_use]
    pub fn held_actions(&self, node: &Node) -> Vec<String> {
        let Some(hold) = self.hold(node.id) else { return Vec::new() };
        let mut actions = if hold.has_work { pending_work(node) } else { Vec::new() };
        if node.idle_timeout().is_some_and(|until| Some(until) == hold.idle_until) {
            actions.push("power off at the idle timeout".to_owned());
        }
        let rollouts = self.pending_rollout(node.id).into_iter();
        actions.extend(rollouts.map(|it| format!("{} by rollout {}", it.spec.verb(), it.label())));
        actions.extend(hold.is_unverified.then(|| "offer it as unused".to_owned()));
        actions
    }

    /// Whether the node's plan and BMC requests are those of a backup.
    #[must_use]
    pub fn has_held_work(&self, node: NodeId) -> bool {
        self.hold(node).is_some_and(|hold| hold.has_work)
    }
}

fn pending_work(node: &Node) -> Vec<String> {
    let plan =
        node.current_step().map(|(plan, _, it)| format!("{} from step {}", plan.kind, it.step));
    let power = node.power.request.iter().map(|request| format!("power {}", request.target));
    let management = node.management.requests.iter().map(|request| request.change.to_string());
    plan.into_iter().chain(power).chain(management).collect()
}
