//! What every step has: a job under a claim, its context, its deadline and its checkpoints.
//!
//! A step records a checkpoint before an act that a successor could not observe, and reads its result
//! back from the machine.

pub(crate) mod bmc_media;
pub(crate) mod boot_time;
pub(crate) mod checkpoint;
pub(crate) mod context;
pub(crate) mod deadline;
pub(crate) mod job;
pub(crate) mod machine;
pub(crate) mod programs;
pub(crate) mod read_back;
mod step_times;
