//! The core through its public face: commands in, events and effects out.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod allocations;
mod chassis;
mod checkpoints;
mod claims;
mod cleaning;
mod erasure;
mod extended_deployments;
mod facts;
mod fields;
mod firmware;
mod frozen;
mod frozen_rejections;
mod generated;
mod inspection;
mod installer;
mod interruptions;
mod ironic_rules;
mod json_limits;
mod lifecycle;
mod lives;
mod lookup;
mod management;
mod networks;
mod node_keys;
mod occupants;
mod plans;
mod portgroups;
mod ports;
mod power_sync;
mod provide_and_deploy;
mod provision_table;
mod random_walks;
mod readiness;
mod repeats;
mod rescue_and_service;
mod rollouts;
mod shared_bmc;
mod shares;
mod site;
mod standby;
mod templates;
mod url_secrets;
mod volumes;
mod world;
