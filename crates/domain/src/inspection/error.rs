//! The reasons for which an inspection rule fails on a machine.

use super::condition::PatternError;
use crate::model::Invalid;

#[derive(Debug, thiserror::Error)]
pub(super) enum RuleError {
    #[error("there is no {path}")]
    NoValue { path: String },
    #[error("sets a secret, and rules are stored unsealed; set it on the node")]
    SetsSecret,
    #[error("{name} of `{path}`: {reason}")]
    Action { name: String, path: String, reason: Box<Self> },
    #[error("it leads through a value that is not an object")]
    NotAnObject,
    #[error("it is not a list")]
    NotAList,
    #[error(
        "rules can set resource_class, description, shard, owner, lessee, and keys of \
         properties, extra, driver_info and instance_info"
    )]
    ReadOnly,
    #[error("`values` is not a list")]
    ValuesNotAList,
    #[error("`regex` {reason}")]
    Pattern { reason: PatternError },
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The action `fail`, with the message of its rule.
    #[error("{0}")]
    Rejected(String),
}
