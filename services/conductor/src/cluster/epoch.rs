//! The fencing token.

/// The number of a claim on a node. It grows with each claim, so that the ledger, agents and BMC
/// calls can refuse a former conductor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Epoch(pub(crate) u64);
