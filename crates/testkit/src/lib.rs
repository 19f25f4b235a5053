//! Test clusters of real binaries, with fault injection.
//!
//! Tests break real processes, connections and files. Every wait has a deadline and reports the
//! last observed state.

mod cluster;
mod credentials;
mod history;
mod image;
mod ipmi;
mod launch;
mod mime;
mod nats;
mod network;
mod pki;
mod process;
mod proxy;
mod python;
pub mod redfish;
mod wait;

pub use cluster::{Cluster, Options, deployment_of, prost_struct, verb};
pub use history::{assert_stream_complete, settled_history};
pub use image::{
    PartitionedImage, digest_of_file, digest_of_prefix, empty_disk, root_file_system,
    with_partition_table,
};
pub use ipmi::IpmiSimulator;
pub use launch::ImageCache;
pub use mime::mime_parts;
pub use nats::NatsServer;
pub use network::{BRIDGE, Cut, Host, Network, enter_own_network};
pub use pki::Pki;
pub use process::{Agent, Process, binary, free_port, peak_rss_bytes};
pub use proxy::Proxy;
pub use python::{python, run};
pub use wait::wait_for;
