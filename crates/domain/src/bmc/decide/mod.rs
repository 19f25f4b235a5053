//! Requests to a BMC, and their results.

pub(crate) mod login;
pub(crate) mod management;
pub(crate) mod power;
