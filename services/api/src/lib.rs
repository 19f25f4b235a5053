//! The API service: gRPC over the replicated ledger, Ironic's REST API, and a dashboard.
//!
//! The front ends `grpc`, `rest` and `dashboard` call `operations`, which turns a request into a
//! command and reads the response from the state. Heartbeats and progress are kept in memory only.
//! `upstream` relays to image caches and conductors; a member never connects to a machine.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod background;
mod config;
mod dashboard;
mod grpc;
mod handlers;
mod http;
mod rest;
mod service;
mod upstream;

pub use bessemer_ledger::{MemberId, backup};
pub use config::{AgentConfig, CleaningConfig, Config, DeployConfig, Member, RaftConfig};
pub use dashboard::dashboard_routes;
pub use rest::{AuthStrategy, KeystoneConfig, rest_routes};
pub use service::{Handle, ServeError, StartError, check, start, start_on};
