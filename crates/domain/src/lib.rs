//! The pure core of Bessemer.
//!
//! Owns what a node, a port, a conductor and a plan of steps are, and the three functions that move them:
//! [`decide`] turns a command into events or a [`Rejection`], `evolve` folds an event into the [`State`], and
//! [`effects`] says what must be happening in the world for a given state. All three are synchronous, total and
//! deterministic: time, identities and randomness come in with the command. Nothing here does I/O, reads a clock or
//! knows how it is stored or sent. Beside them, as pure, the rules by which processes act on the state: [`lease`],
//! [`workload`], [`power_sync`], [`outbox`], [`task`] and [`rendezvous`]. The simulation runs all of it.

#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

pub mod allocation;
pub mod chain;
pub mod chassis;
pub mod cleaning;
pub mod command;
pub mod conductor;
pub mod decide;
pub mod effects;
pub mod erasure;
pub mod event;
mod evolve;
pub mod facts;
mod feature;
pub mod ids;
mod indexes;
pub mod inspection;
mod invalid;
pub mod json_limits;
pub mod lease;
pub mod lookup;
pub mod network;
pub mod node;
pub mod outbox;
pub mod outcome;
pub mod port;
pub mod portgroup;
pub mod power_sync;
pub mod progress;
pub mod readiness;
mod reason;
mod rejection;
pub mod rendezvous;
pub mod resource;
pub mod ring;
pub mod rollout;
pub mod secret;
pub mod share;
pub mod site;
mod state;
mod stored;
pub mod task;
pub mod template;
mod timestamp;
pub mod turn;
pub mod volume;
pub mod workload;

pub use chain::{BrokenChain, ChainVerifier};
pub use command::{Command, CommandBody};
pub use event::{Event, EventHash, EventRecord, Revision, SealedEvent, Subject};
pub use feature::FeatureLevel;
pub use invalid::Invalid;
pub use outcome::{Accepted, Outcome};
pub use reason::Reason;
pub use rejection::Rejection;
pub use state::{Restored, State, Tip};
pub use timestamp::Timestamp;
