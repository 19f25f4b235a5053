//! The logic of single processes, without their I/O. No other layer imports it.

pub mod admission;
pub mod clocks;
pub mod firmware_sync;
pub mod flapping;
pub mod lease;
pub mod outbox;
pub mod power_sync;
pub mod rendezvous;
pub mod task;
pub mod workload;
