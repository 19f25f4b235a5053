//! Judges from a node's status whether a request has succeeded.

use bessemer_proto::v1::{Node, NodeStatus, Operation, PowerState};

/// The condition to wait for.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Goal {
    /// The node is stable in this provision state.
    State(&'static str),
    /// The node is in any stable state, as after an abort.
    Rest,
    /// A power change has succeeded, and left this state.
    Power(PowerState),
    /// The requested indicator, virtual media and boot settings are applied.
    Managed,
    /// Back in `available` after staging, without an error.
    Staged,
    /// Past the cleaning of a `ProvideAndDeployNode` request, whatever becomes of its deployment.
    Cleaned,
}

/// A power change that fails leaves one of these, one that succeeds clears them.
const POWER_FAULTS: [&str; 2] = ["power failure", "rescue abort failure"];

/// The states in which a cleaning ends that does not lead into its deployment.
const UNCLEANED_STATES: [&str; 3] = ["clean failed", "manageable", "available"];

/// A node's progress towards a [`Goal`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The work is in progress.
    Pending,
    /// The goal is reached.
    Reached,
    /// The work has ended without reaching the goal, with this error.
    Failed(String),
}

impl Goal {
    /// The goal that the node's target state implies, or else [`Self::Rest`].
    #[must_use]
    pub fn of(node: &Node) -> Self {
        match node.status.as_ref().map(|status| status.target_provision_state.as_str()) {
            Some("manageable") => Self::State("manageable"),
            Some("active") => Self::State("active"),
            _ => Self::Rest,
        }
    }

    /// The operation of the node's status, if this goal is about its result.
    pub(crate) fn operation_in<'a>(&self, node: &'a Node) -> Option<&'a Operation> {
        let operation = node.status.as_ref()?.operation.as_deref()?;
        let category = operation.category.as_str();
        let is_about_it = match self {
            Self::State(_) | Self::Staged | Self::Cleaned => category == "provision",
            Self::Power(PowerState::Off) => category == "power_off",
            Self::Power(_) => category == "power_on",
            Self::Managed => category == "setting",
            Self::Rest => operation.kind == "abort",
        };
        is_about_it.then_some(operation)
    }

    /// Judges the result of an operation that has ended.
    fn judge_result(&self, operation: &Operation, status: &NodeStatus) -> Verdict {
        let end = operation.provision_state.as_str();
        let is_failure_wanted = match self {
            Self::State(goal) => {
                *goal == end && (end.ends_with(" failed") || ["error", "enroll"].contains(&end))
            }
            Self::Cleaned => !UNCLEANED_STATES.contains(&end),
            _ => false,
        };
        let is_replaced = !operation.deployment_id.is_empty()
            && status.deployment.as_ref().is_none_or(|it| it.id != operation.deployment_id);
        match self {
            _ if is_failure_wanted && operation.state != "superseded" => Verdict::Reached,
            _ if operation.state != "succeeded" => Verdict::Failed(operation.message.clone()),
            Self::State(goal) if *goal != end => {
                Verdict::Failed(format!("it went to `{end}`, not to `{goal}`"))
            }
            Self::State(_) if is_replaced => Verdict::Failed(format!(
                "operation {} succeeded, but its deployment has been replaced since",
                operation.id
            )),
            _ => Verdict::Reached,
        }
    }

    /// Judges a node that was read after the request was accepted: by the result of
    /// `status.operation` if it has one, and otherwise by its state.
    #[must_use]
    pub fn verdict(&self, node: &Node) -> Verdict {
        let unknown = NodeStatus::default();
        let status = node.status.as_ref().unwrap_or(&unknown);
        match self.operation_in(node) {
            Some(operation) if operation.state != "running" => {
                return self.judge_result(operation, status);
            }
            Some(_) if *self != Self::Cleaned => return Verdict::Pending,
            Some(_) | None => {}
        }
        match self {
            Self::State(_) | Self::Rest | Self::Staged
                if !status.target_provision_state.is_empty() =>
            {
                Verdict::Pending
            }
            Self::Power(_) if status.target_power_state() != PowerState::Unspecified => {
                Verdict::Pending
            }
            Self::State(goal) if status.provision_state != *goal => {
                failed(status, format!("it went to `{}`, not to `{goal}`", status.provision_state))
            }
            Self::Staged if !status.last_error.is_empty() => {
                Verdict::Failed(status.last_error.clone())
            }
            Self::Power(state) if power_failed(status, *state) => {
                let power = match status.power_state() {
                    PowerState::On => "on",
                    PowerState::Off => "off",
                    PowerState::Unspecified => "unknown",
                };
                failed(status, format!("power is {power}"))
            }
            Self::Managed => match &status.management {
                Some(it) if it.is_changing => Verdict::Pending,
                Some(it) if !it.last_error.is_empty() => Verdict::Failed(it.last_error.clone()),
                Some(_) | None => Verdict::Reached,
            },
            Self::Cleaned => match status.provision_state.as_str() {
                "cleaning" | "clean wait" => Verdict::Pending,
                state if UNCLEANED_STATES.contains(&state) => {
                    failed(status, format!("it went to `{state}`, and is not deployed"))
                }
                _ => Verdict::Reached,
            },
            Self::State(_) | Self::Rest | Self::Power(_) | Self::Staged => Verdict::Reached,
        }
    }
}

/// A failed reboot can leave the power on as requested, so check the fault too.
fn power_failed(status: &NodeStatus, goal: PowerState) -> bool {
    status.power_state() != goal || POWER_FAULTS.contains(&status.fault.as_str())
}

fn failed(status: &NodeStatus, fallback: String) -> Verdict {
    Verdict::Failed(if status.last_error.is_empty() { fallback } else { status.last_error.clone() })
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::Metadata;

    use super::*;

    fn node(state: &str, target: &str, error: &str) -> Node {
        Node {
            metadata: Some(Metadata { name: "m1".into(), ..Metadata::default() }),
            status: Some(NodeStatus {
                provision_state: state.into(),
                target_provision_state: target.into(),
                last_error: error.into(),
                power_state: PowerState::On.into(),
                ..NodeStatus::default()
            }),
            ..Node::default()
        }
    }

    fn message(verdict: Verdict) -> String {
        match verdict {
            Verdict::Failed(message) => message,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn transition_is_pending_despite_earlier_error() {
        let goal = Goal::State("active");
        assert_eq!(goal.verdict(&node("deploying", "active", "")), Verdict::Pending);
        assert_eq!(goal.verdict(&node("wait call-back", "active", "old")), Verdict::Pending);
        assert_eq!(Goal::Rest.verdict(&node("cleaning", "available", "")), Verdict::Pending);
    }

    #[test]
    fn reaches_goal_in_requested_state() {
        assert_eq!(Goal::State("active").verdict(&node("active", "", "")), Verdict::Reached);
        assert_eq!(Goal::Rest.verdict(&node("deploy failed", "", "stopped")), Verdict::Reached);
    }

    #[test]
    fn cleaned_depends_on_the_cleaning_and_not_on_the_deployment() {
        let verdict = |state, target, error| Goal::Cleaned.verdict(&node(state, target, error));
        assert_eq!(verdict("clean wait", "active", ""), Verdict::Pending);
        assert_eq!(verdict("deploying", "active", ""), Verdict::Reached);
        assert_eq!(verdict("deploy failed", "", "no space"), Verdict::Reached);
        for state in ["clean failed", "manageable", "available"] {
            assert_eq!(message(verdict(state, "", "cause")), "cause");
        }
    }

    #[test]
    fn derives_goal_from_target_state() {
        assert_eq!(Goal::of(&node("servicing", "active", "")), Goal::State("active"));
        assert_eq!(Goal::of(&node("service failed", "", "stopped")), Goal::Rest);
    }

    #[test]
    fn fails_with_reason_in_other_stable_state() {
        let goal = Goal::State("active");
        let verdict = goal.verdict(&node("deploy failed", "", "checksum is wrong"));
        assert_eq!(message(verdict), "checksum is wrong");
        let verdict = goal.verdict(&node("available", "", ""));
        assert_eq!(message(verdict), "it went to `available`, not to `active`");
    }

    #[test]
    fn reaches_power_goal_once_target_is_cleared() {
        let mut node = node("active", "", "old");
        assert_eq!(Goal::Power(PowerState::On).verdict(&node), Verdict::Reached);
        assert_eq!(message(Goal::Power(PowerState::Off).verdict(&node)), "old");
        let status = node.status.as_mut().unwrap();
        status.target_power_state = PowerState::Off.into();
        assert_eq!(Goal::Power(PowerState::Off).verdict(&node), Verdict::Pending);
    }

    #[test]
    fn detects_failed_reboot_by_fault() {
        let mut node = node("active", "", "no answer");
        node.status.as_mut().unwrap().fault = "power failure".into();
        assert_eq!(message(Goal::Power(PowerState::On).verdict(&node)), "no answer");
    }
}
