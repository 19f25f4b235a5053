//! Chooses how a machine is started.

pub mod boot_mode;
pub mod kexec;
