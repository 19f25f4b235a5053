//! The host manager, and the files of a host that `bessemer init` has set up.
//!
//! [`plan`] decides what the host should do, from the site and a snapshot of its [`files`].
//! [`manager`] carries that out.
//!
//! This crate is internal, and may change in any release; programs should use `bessemer-client`
//! and `bessemer-proto`.

pub mod backup_writer;
pub mod certificates;
pub mod checks;
mod error;
pub mod files;
pub mod manager;
pub mod pki;
pub mod plan;
pub mod systemd;

pub use self::error::Error;
