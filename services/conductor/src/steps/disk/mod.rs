//! Surveys, erases and configures a machine's disks.
//!
//! Each step takes a view of this boot, from the agent's devices and the BMC's drives, and acts only on
//! that. It records what it has found and done.

pub(crate) mod disks;
pub(crate) mod erase;
pub(crate) mod raid;
mod root_volume;
pub(crate) mod survey;
pub(crate) mod view;
mod volume_requests;
pub(crate) mod volumes;
