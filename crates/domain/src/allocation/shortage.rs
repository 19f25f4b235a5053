//! The reason for which an allocation finds too few nodes.

use crate::model::{Cause, Details, Invalid, RequestError};

const FIELD: &str = "condition";

/// The start of a failed allocation's error.
pub(crate) const NO_NODE_FITS: &str = "no node fits: ";

/// The first condition that left fewer nodes than a request needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    /// The condition's stable name, such as `traits`.
    pub condition: String,
    /// The number of nodes that meet it and all earlier conditions.
    pub found: usize,
    /// The number of nodes that the request needs.
    pub needed: usize,
    /// The explanation for a person.
    pub details: String,
}

impl From<Shortage> for RequestError {
    fn from(shortage: Shortage) -> Self {
        let details = Details::from(Cause::NotEnoughNodes)
            .with(FIELD, &shortage.condition)
            .with("found", shortage.found.to_string())
            .with("needed", shortage.needed.to_string());
        Self::new(Invalid::from(shortage), details)
    }
}

impl From<Shortage> for Invalid {
    fn from(Shortage { condition, found, needed, details }: Shortage) -> Self {
        Self::new(FIELD, &condition, format!("leaves {found} of the {needed} needed: {details}"))
    }
}
