//! The conductor: claims nodes, runs the steps that their state requires, and publishes their
//! events.
//!
//! It holds no durable state. It replicates its share of the cluster's state, performs the
//! [`bessemer_domain::plan::queries`] of the nodes that the ring assigns to it, and reports with
//! commands. A conductor that takes over computes the same effects from the same state.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod agent;
mod bmc;
mod boots;
mod cluster;
mod config;
pub mod embedded;
mod http;
mod images;
mod logs;
mod metrics;
mod network;
mod progress;
mod publish;
mod reconcile;
mod retry;
mod start;
mod steps;
mod traces;

pub use bmc::probe::probe_bmc;
pub use config::{
    AgentLimits, AnacondaConfig, AnsibleConfig, Concurrency, Config, FakeConfig, FastTrackConfig,
    HealthChecksConfig, HttpConfig, HttpsConfig, InspectionConfig, IpmiConfig, NatsConfig,
    PowerSyncConfig, RedfishConfig, SensorsConfig, SignedUrlsConfig,
};
pub use http::kickstart::{is_renderer, render_kickstart};

pub use config::{LogsConfig, NeutronConfig, SwitchServiceConfig};
pub use start::{Handle, StartError, check, start};
