//! Installs a system, and starts it.
//!
//! The root disk is chosen first. Then the deploy interface writes an image, installs a container, runs
//! an installer or boots a ramdisk, and the last step waits for the system.

pub(crate) mod before_erase;
pub(crate) mod cached_file;
pub(crate) mod container;
pub(crate) mod first_boot;
pub(crate) mod image;
pub(crate) mod installer;
mod installer_watch;
pub(crate) mod kexec;
mod live_image;
mod python_agent;
pub(crate) mod ramdisk;
mod relay;
pub(crate) mod root_disk;
