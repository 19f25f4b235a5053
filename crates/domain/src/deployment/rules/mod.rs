//! The rules for a deployment's content and sources, and for the system that it leaves.

mod content;
mod inheritance;
pub(crate) mod sources;
pub mod system;
