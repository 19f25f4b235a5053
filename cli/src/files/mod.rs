//! Users' files: manifests, inventories, config drives, contexts and the sample image.

pub(crate) mod config_drive;
pub(crate) mod context;
pub(crate) mod input;
pub(crate) mod inventory;
pub(crate) mod ironic_config;
pub(crate) mod join_token;
pub(crate) mod manifests;
pub(crate) mod sample;
pub(crate) mod steps;
