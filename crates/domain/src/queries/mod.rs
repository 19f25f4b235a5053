//! Read-only queries on a state. Imports the model and the state machine.

pub mod access;
mod added_disks;
pub mod boot_mode;
pub mod comparison;
pub mod disks;
pub mod effects;
pub mod firmware;
pub mod inspection;
mod installer_disk;
pub mod kexec;
pub mod lookup;
mod loss;
pub mod mistakes;
pub mod network;

pub mod preview;
pub mod readiness;
pub mod resolve;
pub mod rollout;
pub mod selection;
pub mod share;
pub mod shutdown;
mod unsurveyed;
pub mod warnings;
