//! Holds an order to what its preview has shown.

pub(crate) mod expectation;
pub(crate) mod previewed_work;
