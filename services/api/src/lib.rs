//! The API service: gRPC over the replicated ledger, Ironic's REST API, and a dashboard for people.
//!
//! A request becomes a command, the command an outcome, and the answer is read from the state that holds it. What the
//! ledger need not know, heartbeats and progress, is kept here in memory. Knows nothing of hardware or images.

mod allocation;
mod api;
mod caller;
mod chassis;
mod cleaning;
mod cluster;
mod commit;
mod conductor;
mod config;
mod console;
mod dashboard;
mod deployment;
mod discovery;
mod event;
mod expiry;
mod health;
mod heard;
mod image;
mod inspection_rule;
mod ironic_agent;
mod ledger_error;
mod lookup;
mod metrics;
mod node;
mod origin;
mod page;
mod port;
mod portgroup;
mod progress;
mod project;
mod reader;
mod reference;
mod rescue;
mod resource;
mod rest;
mod retention;
mod rollout;
mod service;
mod template;
mod validation;
mod volume;
mod wait;

pub use bessemer_ledger::{MemberId, backup};
pub use config::{AgentConfig, Config, DeployConfig, Member};
pub use rest::{AuthStrategy, KeystoneConfig};
pub use service::{Handle, ServeError, StartError, check, start, start_on};
