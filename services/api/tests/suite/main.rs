//! Tests of a real member and ledger, over gRPC and HTTP on loopback.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod agents;
mod allocations;
mod conductors;
mod dashboard;
mod enroll;
mod errors;
mod events;
mod frames;
mod inspection_rules;
mod limits;
mod member;
mod members;
mod metrics;
mod node_watch;
mod nodes;
mod orders;
mod portgroups;
mod rest;
mod restart;
mod rollouts;
mod staging;
mod templates;
mod upstream;
