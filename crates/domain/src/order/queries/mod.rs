//! Resolves a request into an order, and tells what that would do.

mod loss;
pub mod preview;
pub mod readiness;
pub mod resolve;
pub mod warnings;
