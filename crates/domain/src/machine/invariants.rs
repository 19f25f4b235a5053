//! What holds for every record between two commands. Builds with debug assertions, and so all
//! tests, check it for each subject that a command changes.

use crate::allocation::{Allocation, AllocationOutcome};
use crate::machine::{State, Subject};
use crate::node::Node;
use crate::plan::StepStatus;

impl State {
    pub(super) fn assert_invariants(&self, subject: &Subject) {
        if let Subject::Node(id) = subject
            && let Some(node) = self.node(*id)
        {
            self.assert_node(node);
        }
        if let Subject::Allocation(id) = subject
            && let Some(allocation) = self.allocation(*id)
        {
            self.assert_allocation(allocation);
        }
    }

    fn assert_node(&self, node: &Node) {
        let (name, state) = (node.label(), node.provision.state);
        let steps = node.plan.iter().flat_map(|plan| &plan.steps);
        let running = steps.filter(|step| matches!(step.status, StepStatus::Running { .. }));
        assert!(running.count() <= 1, "node {name} runs several steps");
        if state.is_transient() {
            assert!(node.current_step().is_some(), "node {name} is {state} without a step");
            assert!(node.provision.target.is_some(), "node {name} is {state} without a target");
        }
        if let Some(id) = node.allocation {
            let outcome = self.allocation(id).map(|allocation| &allocation.outcome);
            assert_eq!(outcome, Some(&AllocationOutcome::Active(node.id)), "of node {name}");
        }
    }

    fn assert_allocation(&self, allocation: &Allocation) {
        let id = allocation.id;
        if let AllocationOutcome::Active(node) = allocation.outcome {
            assert_eq!(self.node(node).and_then(|node| node.allocation), Some(id), "of {node}");
            assert_eq!(allocation.failed_condition, None, "allocation {id} has a node");
        }
    }
}
