//! The image cache: prepares images once and serves them to agents.
//!
//! Conductors ask over gRPC for an image to be prepared; concurrent requests for the same image
//! share the work. The source is fetched, verified, decoded and packed in one pass
//! ([`bessemer_image::pack`]); agents then read manifest and pack over HTTP. Nothing is published
//! before the source's digest is verified, nothing damaged is served, and a damaged pack is healed
//! from its source.
//!
//! [`start`] runs a cache within a process; `main` is a thin shell around it. A program that does
//! so must check [`is_decoder`] before anything else.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod access;
mod boot;
mod cache;
mod catalogue;
mod config;
mod decode;
mod digests;
mod durable;
mod error;
mod fetch;
#[cfg(test)]
mod fuzz;
mod glance;
mod head_start;
mod heal;
mod layout;
mod manifests;
mod metrics;
mod prepare;
mod registry;
mod relay;
mod replicas;
mod request;
mod resolve;
mod retention;
mod serve;
mod service;
mod site_sources;
mod slots;
mod space;
mod uploads;

pub use config::{Config, DEFAULT_COMPRESSION_LEVEL, InvalidConfig};
pub use decode::{decode, is_decoder};
pub use error::PrepareError;
pub use fetch::{CredentialsConfig, HttpConfig, S3Config};
pub use glance::{GlanceConfig, SwiftConfig};
pub use retention::NoRoom;
pub use service::{Handle, StartError, check, start};
