//! The HTTP server for boot files, kickstarts and the reports of deployed systems.

pub(crate) mod boot_media;
pub(crate) mod boot_part;
pub(crate) mod boot_report;
pub(crate) mod config_drives;
pub(crate) mod drive_error;
pub(crate) mod kexec_call;
pub(crate) mod kickstart;
pub(crate) mod network_boot;
pub(crate) mod origin;
pub(crate) mod ranges;
mod vendor_data;
