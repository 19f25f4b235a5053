//! The commands that send requests and print the responses.

pub(crate) mod allocation;
pub(crate) mod apply;
pub(crate) mod bmc;
pub(crate) mod chassis;
pub(crate) mod cluster;
pub(crate) mod conductor;
pub(crate) mod disk_argument;
pub(crate) mod doctor;
pub(crate) mod event;
pub(crate) mod firmware;
pub(crate) mod hosts;
pub(crate) mod image;
pub(crate) mod image_argument;
pub(crate) mod import;
pub(crate) mod inspection_rule;
pub(crate) mod node;

pub(crate) mod operation;
pub(crate) mod partition_arguments;
pub(crate) mod port;
pub(crate) mod portgroup;
pub(crate) mod rollout;
pub(crate) mod secrets;
pub(crate) mod step_argument;
pub(crate) mod support_bundle;
pub(crate) mod template;
pub(crate) mod token;
pub(crate) mod upload;
pub(crate) mod version;
pub(crate) mod volume;
