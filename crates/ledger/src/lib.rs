//! The replicated ledger: Raft log, event store, snapshots, membership, forwarding.
//!
//! Owns how commands become durable and ordered, and how every member comes to the same events and the same state. A
//! command goes into the Raft log ([`Ledger::propose`]); a committed entry is applied by the pure core of
//! `bessemer-domain` on every member; its events are kept and can be read and watched. Knows nothing of what a node is.
//!
//! This crate is internal. Its items of version 0.2.0 stay, and newer ones may change in any
//! release; programs should use `bessemer-client` and `bessemer-proto`.

pub mod backup;
mod catch_up;
mod change;
mod check_quorum;
mod checked_file;
mod config;
#[cfg(test)]
mod conformance;
mod data_dir;
mod entry;
mod error;
mod form;
mod home;
mod ledger;
mod log;
mod machine;
mod member;
mod membership;
mod network;
mod options;
mod propose;
mod raft;
mod read;
mod recovery;
mod removal;
mod route;
mod standing;
mod status;
mod store;
mod upgrade;
mod view;
mod watch;

pub use change::{Change, ChangeError, Changed};
pub use config::Config;
pub use error::{OpenError, ProposeError, ReadError, SnapshotError, StoreError, WatchError};
pub use ledger::{Ledger, Proposed};
pub use member::{MemberAddress, MemberId};
pub use network::{PeerService, RaftServiceServer};
pub use options::Options;
pub use status::{MemberStatus, Status};
pub use store::StoredEvent;
