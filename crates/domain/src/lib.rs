//! The pure core of Bessemer. It has no I/O, clock or randomness: time and ids come with commands.
//!
//! | layer | content |
//! |---|---|
//! | [`model`] | values: ids, specs, deployments, disks, networks and reasons |
//! | [`machine`] | [`State`], commands and events. [`State::apply`] decides a command, and folds its events |
//! | [`queries`] | readiness, previews, lookups, and the effects that a state asks for |
//! | [`process`] | the logic of single processes: leases, workloads, the outbox and agents' tasks |
//!
//! Each layer imports only those above it in this table. The other modules are the paths of
//! versions 0.1.0 and 0.2.0, and are kept for programs that were written against them.
//!
//! This crate is internal. Its items of version 0.2.0 stay, and newer ones may change in any
//! release; programs should use `bessemer-client` and `bessemer-proto`.
#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

pub mod machine;
pub mod model;
pub mod process;
pub mod queries;
// The unit tests are built without it, which proves that no layer calls one of its methods.
#[cfg(not(test))]
mod released;

pub use self::machine::{
    Accepted, BrokenChain, ChainVerifier, Command, CommandBody, Event, EventRecord, Outcome,
    Restored, SealedEvent, State, Subject, Tip,
};
pub use self::model::{
    Cause, Details, EventHash, FeatureLevel, Invalid, Reason, Refused, Rejection, Remedy, Revision,
    Timestamp,
};
#[cfg(not(test))]
pub use self::released::*;
