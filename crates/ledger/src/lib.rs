//! The replicated ledger: Raft log, event store, snapshots, membership, forwarding.
//!
//! The ledger makes commands durable and ordered, so that every member derives the same events and
//! state. [`Ledger::propose`] appends commands to the Raft log. Every member applies committed
//! entries with the pure core of `bessemer-domain`, and stores the events for reads and watches.
//! The ledger has no logic about nodes.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

pub mod backup;
mod catch_up;
mod change;
mod check_quorum;
mod checked_file;
mod config;
#[cfg(test)]
mod conformance;
mod conversion;
mod data_dir;
mod entry;
mod error;
mod form;
#[cfg(test)]
mod fuzz;
mod home;
mod ledger;
mod log;
mod machine;
mod member;
mod membership;
mod network;

mod propose;
mod raft;
mod read;
mod recovery;
mod removal;
mod route;
mod standing;
mod status;
mod store;

mod view;
mod watch;

pub use change::{Change, ChangeError, Changed};
pub use config::Config;
pub use conversion::UNAPPLIED_FILE;
pub use error::{OpenError, ProposeError, ReadError, SnapshotError, StoreError, WatchError};
pub use ledger::{Ledger, Proposed};
pub use member::{MemberAddress, MemberId};
pub use network::{PeerService, RaftServiceServer};
pub use status::{MemberStatus, PendingConversion, Status};
pub use store::StoredEvent;
