//! Transport between processes: TLS 1.3 with optional client certificates, or plaintext on
//! loopback.
//!
//! Certificates are reloaded when their files change. An invalid update is logged and ignored. Open
//! connections are unaffected.

mod alone;
mod config;
mod crypto;
mod dial;
mod files;
mod listen;
mod notice;
mod pem;
mod places;
mod public;
mod trust;

use std::sync::Arc;
use std::time::SystemTime;

use rustls::client::danger::ServerCertVerifier;

pub use self::alone::{pinning, trusting};
pub use self::config::{Config, InvalidTls};
pub use self::crypto::provider;
use self::crypto::tls_1_3;
pub(crate) use self::dial::public_channel;
pub use self::dial::{InvalidUrl, unauthenticated_channel};
use self::files::Files;
pub use self::files::Fingerprint;
pub use self::listen::{Listener, Peer, Stream};
pub use self::places::network_of;
pub use self::public::{client_with, is_certificate_error, public_verifier, trusting_system};
use self::trust::Servers;

/// A process's TLS or plaintext transport. Clones share the certificates.
#[derive(Debug, Clone, Default)]
pub struct Transport(Option<Arc<Secure>>);

#[derive(Debug)]
struct Secure {
    grpc_config: Arc<rustls::ClientConfig>,
    http_config: rustls::ClientConfig,
    files: Arc<Files>,
    servers: Servers,
    /// `None` without a certificate, in which case the process can only be a client.
    server_configs: Option<ServerConfigs>,
}

/// The two differ only in their ALPN protocol.
#[derive(Debug)]
struct ServerConfigs {
    grpc: Arc<rustls::ServerConfig>,
    http: Arc<rustls::ServerConfig>,
}

impl Transport {
    /// A plaintext transport.
    #[must_use]
    pub fn plain() -> Self {
        Self::default()
    }

    /// Whether it is TLS.
    #[must_use]
    pub const fn is_secure(&self) -> bool {
        self.0.is_some()
    }

    /// The URL scheme: `https` or `http`.
    #[must_use]
    pub const fn scheme(&self) -> &'static str {
        if self.is_secure() { "https" } else { "http" }
    }

    /// The expiry of this process's certificate, if it has one.
    #[must_use]
    pub fn certificate_expires_at(&self) -> Option<SystemTime> {
        self.0.as_ref()?.files.now().expires_at()
    }

    /// The fingerprint of the authority that ends this process's certificate chain; none if the chain does not include it.
    #[must_use]
    pub fn authority(&self) -> Option<Fingerprint> {
        let credentials = self.0.as_ref()?.files.now();
        credentials.own.as_ref()?.cert.get(1..)?.last().map(|it| Fingerprint::of(it))
    }

    /// The TLS configuration for HTTP clients; `None` for plaintext.
    #[must_use]
    pub fn http_client(&self) -> Option<rustls::ClientConfig> {
        self.0.as_ref().map(|secure| secure.http_config.clone())
    }

    /// As [`Self::http_client`], with `others` verifying servers outside the cluster.
    #[must_use]
    pub fn http_client_beside(
        &self,
        others: Option<Arc<dyn ServerCertVerifier>>,
    ) -> Option<rustls::ClientConfig> {
        let mut client = self.http_client()?;
        let servers = self.0.as_ref()?.servers.beside(others);
        client.dangerous().set_certificate_verifier(Arc::new(servers));
        Some(client)
    }
}
