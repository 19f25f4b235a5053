//! The steps of plans. Each is idempotent: it reads the current state, acts if needed, and reports
//! the result.
//!
//! A conductor that takes over runs the same step again, knowing only the replicated state.

mod agent_task;
mod before_erase;
mod bmc_media;
mod boot_agent;
mod boot_check;
mod boot_mode;
mod boot_settings;
mod boot_time;
mod boot_wait;
mod cached_file;
mod checkpoint;
mod config_drive;
mod container;
mod context;
mod deadline;
mod disks;
mod erase;
mod firmware;
mod first_boot;
mod hardware;
mod image;
mod image_request;
mod inspection;
mod installer;
mod installer_watch;
mod job;
mod kexec;
mod live_image;
mod machine;
mod network;
mod next_boot;
mod playbook;
mod plugin;
mod preflight;
mod prepare_agent;
mod programs;
mod protection;
mod python_agent;
mod raid;
mod ramdisk;
mod read_back;
mod relay;
mod rescue;
mod restart;
mod root_disk;
mod root_volume;
mod run;
mod stall;
mod standby;
mod step_times;
mod survey;
mod system_boot;
#[cfg(test)]
mod tests;
mod universal;
mod vacancy;
mod verify;
mod view;
mod volume_requests;
mod volumes;

pub(crate) use context::{Context, Settings};
pub(crate) use network::run_outside_plan;
pub(crate) use programs::HostPrograms;
pub(crate) use run::run;
