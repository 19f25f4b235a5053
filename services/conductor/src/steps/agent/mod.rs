//! Boots the agent, and gives it tasks.
//!
//! A task has an id that follows from its step, so a successor reattaches to it and does not start it
//! again. Every task carries the node's disk policy.

pub(crate) mod agent_task;
pub(crate) mod boot_agent;
pub(crate) mod protection;
pub(crate) mod rescue;
mod stall;
pub(crate) mod standby;
pub(crate) mod vacancy;
