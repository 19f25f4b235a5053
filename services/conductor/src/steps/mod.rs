//! The steps of plans. Each is idempotent: it reads the current state, acts if needed, and reports
//! the result.
//!
//! A conductor that takes over runs the same step again, knowing only the replicated state.

mod agent;
mod boot;
pub(crate) mod common;
mod config_drive;
mod deployment;
mod disk;
mod firmware;
mod fitness;
mod inspection;
mod network;
mod password;
mod playbook;
mod plugin;
mod preflight;
mod prepare_agent;
mod restart;
mod run;
#[cfg(test)]
mod tests;
mod universal;
mod verify;

pub(crate) use self::common::context::{Context, Settings};
pub(crate) use self::common::programs::HostPrograms;
pub(crate) use network::run_outside_plan;
pub(crate) use run::run;
