//! Conversions between protocol buffers and domain types, and from errors to gRPC statuses.
//!
//! Each module covers one family of messages. Input becomes a domain value, or an `Invalid` that
//! names the request's field. Output has its secrets masked.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

pub mod allocation;
pub mod boot_report;
pub mod chassis;
pub mod conductor;
pub mod console;
pub mod container;
pub mod deployment;
pub mod erasure;
pub mod event;
pub mod filter;
pub mod firmware;
pub mod fitness;
pub mod format_version;
pub mod inspection_rule;
pub mod installation;
pub mod inventory;
pub mod json;
pub mod logs;
pub mod machine;
pub mod mask;
pub mod network;
pub mod node;
pub mod operation;
pub mod plan;
pub mod plugin_secrets;
pub mod port;
pub mod portgroup;
pub mod preview;
pub mod python_agent;
pub mod quantity;
pub mod redact;
mod resource;
pub mod rollout;
pub mod source_access;
pub mod spec;
pub mod ssh_key;
mod status;
pub mod step;
pub mod step_list;
pub mod survey;
pub mod template;
mod text;
pub mod time;
pub mod user_data;
pub mod volume;
pub mod words;

// For the crates that may not depend on the core.
pub use bessemer_domain::{ErrorKind, RequestError};

pub use self::status::{
    ERROR_DOMAIN, from_status, http_status, invalid_field, retry_after_seconds, to_status,
};
