//! The core through its public face: commands in, events and effects out.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod allocations;
mod chassis;
mod claims;
mod fields;
mod firmware;
mod frozen;
mod inspection;
mod installer;
mod interruptions;
mod lifecycle;
mod lives;
mod management;
mod plans;
mod portgroups;
mod ports;
mod power_sync;
mod provision_table;
mod random_walks;
mod repeats;
mod rescue_and_service;
mod rollouts;
mod templates;
mod volumes;
mod world;
