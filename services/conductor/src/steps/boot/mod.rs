//! Starts a machine through its BMC.
//!
//! The boot mode is chosen and set before the machine is powered on. A wait lasts for as long as the
//! boot makes progress.

pub(crate) mod boot_check;
pub(crate) mod boot_mode;
pub(crate) mod boot_settings;
pub(crate) mod boot_wait;
pub(crate) mod hardware;
pub(crate) mod image_request;
pub(crate) mod next_boot;
pub(crate) mod system_boot;
