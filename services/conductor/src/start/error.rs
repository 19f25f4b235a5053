//! The errors of start-up.

use std::net::SocketAddr;
use std::path::PathBuf;

use bessemer_image::permit::WeakSecret;
use bessemer_runtime::monitor;
use bessemer_runtime::tls::{InvalidTls, InvalidUrl};
use bessemer_secrets::InvalidKeyRing;

/// A conductor that cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A value of the configuration.
    #[error(transparent)]
    Invalid(#[from] bessemer_domain::Invalid),
    /// An address of the configuration.
    #[error("{field}: {source}")]
    Address {
        /// The field.
        field: &'static str,
        /// Why.
        source: InvalidUrl,
    },
    /// It listens on all addresses of its host, and nothing says by which of them others reach it.
    #[error("{field} is missing: {listen} is all addresses of this host, and others need one")]
    Unadvertised {
        /// The field that would say it.
        field: &'static str,
        /// Where it listens.
        listen: SocketAddr,
    },
    /// The keys of secrets cannot be used.
    #[error(transparent)]
    Keys(#[from] InvalidKeyRing),
    /// The certificates cannot be used, or there are none where there must be.
    #[error(transparent)]
    Tls(#[from] InvalidTls),
    /// The deploy ramdisk for network boot cannot be used.
    #[error("configuration: {0}")]
    Ramdisk(String),
    /// Another setting that cannot be used.
    #[error("configuration: {0}")]
    Setting(String),
    /// The address to listen on.
    #[error("cannot listen on {address}")]
    Listen {
        /// As configured.
        address: SocketAddr,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// A file that the configuration names.
    #[error(transparent)]
    File(#[from] bessemer_runtime::config::ConfigError),
    /// A secret that is none.
    #[error("signed_urls.key_file {path} cannot be used")]
    WeakSecret {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: WeakSecret,
    },
    /// The address for metrics.
    #[error(transparent)]
    Metrics(#[from] monitor::ListenError),
}
