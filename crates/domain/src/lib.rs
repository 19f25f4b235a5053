//! The pure core of Bessemer. It has no I/O, clock or randomness: time and ids come with commands.
//!
//! | layer | content |
//! |---|---|
//! | [`model`] | values: ids, specs, deployments, disks, networks and reasons |
//! | [`machine`] | [`State`], commands and events. [`State::apply`] decides a command, and folds its events |
//! | [`queries`] | readiness, previews, lookups, and the effects that a state asks for |
//! | [`process`] | the logic of single processes: leases, workloads, the outbox and agents' tasks |
//! | [`migrate`] | reads the snapshots and events of earlier releases, and converts them |
//!
//! Each layer imports only those above it in this table.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.
#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

pub mod machine;
pub mod migrate;
pub mod model;
pub mod process;
pub mod queries;

pub use self::machine::{
    Accepted, BrokenChain, ChainVerifier, Command, CommandBody, Event, EventRecord, Outcome,
    Restored, SealedEvent, State, Subject, Tip,
};
pub use self::model::{
    Category, Cause, Details, ErrorCode, ErrorKind, EventHash, FeatureLevel, Invalid, Reason,
    Remedy, RequestError, Revision, Timestamp,
};
