//! The errors of start-up.

use std::net::SocketAddr;
use std::path::PathBuf;

use bessemer_image::permit::WeakSecret;
use bessemer_runtime::monitor;
use bessemer_runtime::tls::{InvalidTls, InvalidUrl};
use bessemer_secrets::InvalidKeyRing;

/// An error that prevents a conductor from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A configuration value is invalid.
    #[error(transparent)]
    Invalid(#[from] bessemer_domain::Invalid),
    /// A configured address is invalid.
    #[error("{field}: {source}")]
    Address { field: &'static str, source: InvalidUrl },
    /// A listener has a wildcard address, and no advertised address is configured.
    #[error("{field} is missing: {listen} is a wildcard address, which clients cannot connect to")]
    Unadvertised {
        /// The missing field.
        field: &'static str,
        /// The listen address.
        listen: SocketAddr,
    },
    /// The sealing keys are invalid.
    #[error(transparent)]
    Keys(#[from] InvalidKeyRing),
    /// The certificates are invalid, or required and missing.
    #[error(transparent)]
    Tls(#[from] InvalidTls),
    /// The deploy ramdisk for network boot cannot be used.
    #[error("configuration: {0}")]
    Ramdisk(String),
    /// Another setting that cannot be used.
    #[error("configuration: {0}")]
    Setting(String),
    /// A listen address cannot be bound.
    #[error("cannot listen on {address}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    /// A file that the configuration names cannot be read.
    #[error(transparent)]
    File(#[from] bessemer_runtime::config::ConfigError),
    /// The URL signing key is too weak.
    #[error("signed_urls.key_file {path} cannot be used")]
    WeakSecret {
        path: PathBuf,
        #[source]
        source: WeakSecret,
    },
    /// The metrics address cannot be bound.
    #[error(transparent)]
    Metrics(#[from] monitor::ListenError),
}
