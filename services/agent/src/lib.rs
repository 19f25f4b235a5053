//! The agent: runs on the machine, finds its conductor, and performs in-band tasks: erasing disks,
//! and writing images and config drives.
//!
//! It listens on a port only while it relays an image. Tasks outlive the sessions that asked for
//! them.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod boot_loader;
mod bootc;
mod config;
mod config_drive;
mod disk;

mod erase;
mod filesystem;
#[cfg(test)]
mod fuzz;
mod identity;
mod image;
mod inject_files;
mod inventory;
mod kexec;
mod machine;
mod memory;
mod nvme;
mod partition;
mod playbook;
mod plugin;
mod program;
mod raid;
mod rescue;

mod session;
mod survey;
mod task;
mod tpm;
mod wait_for_disks;

use std::sync::Arc;

use bessemer_runtime::proxy::Proxy;
use bessemer_runtime::tls::{InvalidTls, InvalidUrl};
use tokio_util::sync::CancellationToken;

pub use config::{Config, HostConfig};
pub use identity::StateError;

/// An agent that cannot start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The state directory is unusable.
    #[error(transparent)]
    State(#[from] StateError),
    /// The TLS settings are invalid.
    #[error(transparent)]
    Tls(#[from] InvalidTls),
    /// An API URL is invalid.
    #[error("--api-url {0}")]
    Url(#[from] InvalidUrl),
}

/// Serves the machine until `stop` is cancelled. A task in progress is then stopped, too: between
/// two chunks, with nothing on the disk that a machine would boot.
///
/// # Errors
/// When the state directory or the authority's certificate cannot be used.
pub async fn run(config: Config, stop: CancellationToken) -> Result<(), RunError> {
    run_on_host(config, HostConfig::default(), stop).await
}

/// [`run`], for an agent that has the machine to itself.
///
/// # Errors
/// See [`run`].
pub async fn run_on_host(
    config: Config,
    host: HostConfig,
    stop: CancellationToken,
) -> Result<(), RunError> {
    let neighbours =
        inventory::Neighbours::listen(std::time::Duration::from_secs(host.lldp_wait_seconds));
    let transport = config.transport()?;
    for url in &config.api_urls {
        transport.endpoint(url)?;
    }
    let identity = identity::Identity::load_or_generate(&config.state_dir)?;
    let plugins = plugin::Plugins::ask(&config.steps_dir).await;
    let machine = Arc::new(
        machine::Machine::new(&config)
            .with_transport(transport)
            .with_plugins(plugins)
            .with_neighbours(neighbours)
            .with_proxy(Proxy::new(host.proxy.as_deref(), &host.no_proxy)),
    );
    // The greeting's inventory has an array in place of its disks.
    let surveyed = Arc::clone(&machine);
    tokio::task::spawn_blocking(move || raid::assemble::complete_arrays(&surveyed)).await.ok();
    stop.run_until_cancelled(session::serve(machine, identity, &config.api_urls)).await;
    Ok(())
}
