//! The files that users write: manifests, inventories, config drives and contexts.

pub(crate) mod config_drive;
pub(crate) mod context;
pub(crate) mod input;
pub(crate) mod inventory;
pub(crate) mod ironic_config;
pub(crate) mod manifests;
