//! The pure core of Bessemer. It has no I/O, clock or randomness: time and ids come with commands.
//!
//! Each subject, such as [`node`], [`order`] or [`disk`], has a folder that opens with its model. The
//! folder holds the subject's types, and those of these modules that it needs:
//!
//! | module | content |
//! |---|---|
//! | `rules` | functions of the state, which commands and queries share |
//! | `decide` | the events that a command causes, or its refusal |
//! | `fold` | the subject's part of the state, and how events change it |
//! | `queries` | what members and conductors read from a state |
//!
//! Four folders belong to no subject:
//!
//! | folder | content |
//! |---|---|
//! | [`model`] | ids, errors, times and other values that all subjects use |
//! | [`machine`] | [`State`], commands and events. [`State::apply`] decides a command, and folds its events |
//! | [`process`] | the logic of single processes: leases, workloads, the outbox and agents' tasks |
//! | [`migrate`] | reads the snapshots and events of earlier releases, and converts them |
//!
//! Imports run one way, also between subjects. Types import only types. `machine`, `rules`, `decide`
//! and `fold` form the state machine. After it come `queries`, `process` and `migrate`, in that order.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.
#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

pub mod agent;
pub mod allocation;
pub mod bmc;
pub mod boot;
pub mod conductor;
pub mod deployment;
pub mod disk;
pub mod firmware;
pub mod fitness;
pub mod identity;
pub mod inspection;
pub mod machine;
pub mod migrate;
pub mod model;
pub mod network;
pub mod node;
pub mod order;
pub mod plan;
pub mod process;
pub mod resource;
pub mod rollout;
pub mod selector;
pub mod site;
pub mod tenant;

pub use self::machine::{
    Accepted, BrokenChain, ChainVerifier, Command, CommandBody, Event, EventRecord, Outcome,
    Restored, SealedEvent, State, Subject, Tip,
};
pub use self::model::{
    Category, Cause, Details, ErrorCode, ErrorKind, EventHash, FeatureLevel, Invalid, Reason,
    Remedy, RequestError, Revision, Timestamp,
};
