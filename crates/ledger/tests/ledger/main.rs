//! The ledger through its public interface, with one member and with three.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod backup;
mod damage;
mod fixture;
mod kill;
mod latency;
mod members;
mod single;
mod three;
