//! Which of the nodes that a user has selected an action applies to.

use std::str::FromStr;

use crate::machine::State;
use crate::model::{Cause, Invalid};
use crate::node::Node;
use crate::selector::{Field, Selector};

/// What an action can take from the user of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impact {
    /// Nothing: it only reads.
    Reads,
    /// Nothing.
    None,
    /// The node, while the machine is left alone.
    Withdraws,
    /// What runs on the machine, or its data.
    Stops,
    /// The deployment that the owner of an allocation is about to make.
    Deploys,
}

const ACTIONS: [(Impact, &[&str]); 5] = [
    (Impact::Deploys, &["deploy", "provide-and-deploy", "stage"]),
    (
        Impact::Stops,
        &[
            "rebuild",
            "undeploy",
            "provide",
            "inspect",
            "clean",
            "service",
            "rescue",
            "power-off",
            "shut-down",
            "reboot",
        ],
    ),
    (Impact::Withdraws, &["manage", "delete"]),
    (
        Impact::None,
        &[
            "update",
            "adopt",
            "abort",
            "unrescue",
            "unhold",
            "power-on",
            "maintenance",
            "end-maintenance",
        ],
    ),
    (Impact::Reads, &["read"]),
];

impl FromStr for Impact {
    type Err = Invalid;

    fn from_str(action: &str) -> Result<Self, Invalid> {
        ACTIONS.iter().find(|it| it.1.contains(&action)).map(|it| it.0).ok_or_else(|| {
            let known = ACTIONS.map(|it| it.1).concat().join(", ");
            Invalid::new("action", action, format!("is not one of: {known}"))
        })
    }
}

impl Impact {
    /// Whether the action leaves out allocated nodes. `selector` is `None` for nodes that were
    /// picked from a list.
    #[must_use]
    pub fn skips_allocated(self, selector: Option<&Selector>) -> bool {
        let mentions = |field| selector.is_some_and(|it| it.mentions(field));
        match self {
            _ if selector.is_some_and(Selector::asks_for_allocated) => false,
            Self::Reads | Self::None => false,
            Self::Withdraws | Self::Stops => {
                selector.is_none() || mentions(Field::State) || mentions(Field::Allocated)
            }
            Self::Deploys => true,
        }
    }

    /// The cause for which the action leaves out this one among several nodes.
    #[must_use]
    pub fn skips(self, state: &State, node: &Node, selector: Option<&Selector>) -> Option<Cause> {
        let includes_protected = selector.is_some_and(|it| it.asks_for(Field::Protected));
        let is_allocated = self.skips_allocated(selector) && node.allocation.is_some();
        let set_aside = state.set_aside(node, includes_protected).map(|it| it.0);
        if self == Self::Deploys
            && !is_allocated
            && set_aside.is_none()
            && state.unfit_by(node).is_some()
        {
            return Some(Cause::NodeUnfit);
        }
        let stops = [Self::Stops, Self::Deploys].contains(&self);
        set_aside.filter(|_| stops).or_else(|| is_allocated.then_some(Cause::NodeAllocated))
    }
}

/// The word for the nodes that a selection skips for the cause of this name.
#[must_use]
pub fn describe_skip(cause: &str) -> &'static str {
    if cause == Cause::NodeProtected.as_str() {
        "protected"
    } else if cause == Cause::NodeUnfit.as_str() {
        "unfit"
    } else if cause == Cause::SystemNotAdopted.as_str() {
        "not adopted"
    } else {
        "allocated"
    }
}
