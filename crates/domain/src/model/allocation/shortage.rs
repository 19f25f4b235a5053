//! The reason for which an allocation finds too few nodes.
//!
//! `Rejection` and `AllocationOutcome` are released types that cannot gain a variant, so both hold
//! a shortage as text. This file writes and reads that text, which is stored format.

use super::AllocationOutcome;
use crate::model::Invalid;

const FIELD: &str = "condition";

/// The start of a failed allocation's error.
pub(crate) const NO_NODE_FITS: &str = "no node fits: ";

/// The first condition that left fewer nodes than a request needs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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

impl Shortage {
    /// The shortage for which a request was refused, if that was the reason.
    #[must_use]
    pub fn of_refusal(invalid: &Invalid) -> Option<Self> {
        Self::parse(&(invalid.field == FIELD).then(|| invalid.to_string())?)
    }

    /// The shortage for which an allocation has failed, from feature level 7.
    #[must_use]
    pub fn of_outcome(outcome: &AllocationOutcome) -> Option<Self> {
        let AllocationOutcome::Error(text) = outcome else { return None };
        Self::parse(text.strip_prefix(NO_NODE_FITS)?)
    }

    fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix(FIELD)?.strip_prefix(" `")?;
        let (condition, rest) = text.split_once("` leaves ")?;
        let (found, rest) = rest.split_once(" of the ")?;
        let (needed, details) = rest.split_once(" needed: ")?;
        Some(Self {
            condition: condition.to_owned(),
            found: found.parse().ok()?,
            needed: needed.parse().ok()?,
            details: details.to_owned(),
        })
    }
}

impl From<Shortage> for Invalid {
    fn from(Shortage { condition, found, needed, details }: Shortage) -> Self {
        Self::new(FIELD, &condition, format!("leaves {found} of the {needed} needed: {details}"))
    }
}
