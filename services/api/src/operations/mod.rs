//! The API's core: authorization within a project, validation and commit. An operation takes a [`caller::Requester`] and a typed
//! request, and knows nothing of gRPC, HTTP or HTML. The front ends call it, and never each other.

pub(crate) mod allocation;
pub(crate) mod api;
mod bmc;
pub(crate) mod caller;
pub(crate) mod chassis;
pub(crate) mod cluster;
pub(crate) mod command_metrics;
pub(crate) mod commit;
pub(crate) mod conductor;
pub(crate) mod console;
pub(crate) mod deployment;
pub(crate) mod discovery;
pub(crate) mod event;
pub(crate) mod heard;
pub(crate) mod image;
pub(crate) mod inspection_rule;
pub(crate) mod instance_info;
pub(crate) mod ledger_error;
pub(crate) mod lookup;
pub(crate) mod node;
pub(crate) mod page;
pub(crate) mod port;
pub(crate) mod portgroup;
pub(crate) mod progress;
pub(crate) mod project;
pub(crate) mod python_agent;
pub(crate) mod reader;
pub(crate) mod reference;
pub(crate) mod rescue;
pub(crate) mod resource;
pub(crate) mod rollout;
pub(crate) mod share;
pub(crate) mod template;
pub(crate) mod validation;
pub(crate) mod volume;
pub(crate) mod wait;
