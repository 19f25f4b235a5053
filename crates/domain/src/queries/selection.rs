//! Which of the nodes that a user has selected an action applies to.

use std::str::FromStr;

use crate::model::Invalid;
use crate::model::selector::{Field, Selector};

/// What an action can take from the owner of a node's allocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impact {
    /// Nothing.
    None,
    /// The node, or what runs on it.
    Disturbs,
    /// The deployment that the owner is about to make.
    Deploys,
}

const ACTIONS: [(Impact, &[&str]); 3] = [
    (Impact::Deploys, &["deploy", "provide-and-deploy", "stage"]),
    (
        Impact::Disturbs,
        &[
            "rebuild",
            "undeploy",
            "provide",
            "manage",
            "inspect",
            "clean",
            "service",
            "rescue",
            "delete",
            "power-off",
            "shut-down",
            "reboot",
        ],
    ),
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
            _ if mentions(Field::Allocated) => false,
            Self::None => false,
            Self::Disturbs => selector.is_none() || mentions(Field::State),
            Self::Deploys => true,
        }
    }
}
