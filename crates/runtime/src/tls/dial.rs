//! Outgoing connections.

use std::io;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use super::Transport;

/// A URL that cannot be dialled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{url}` {reason}")]
pub struct InvalidUrl {
    pub url: String,
    /// The problem and its fix, as the rest of the message after the URL.
    pub reason: &'static str,
}

impl Transport {
    /// A gRPC endpoint. The URL's scheme must match the transport, so TLS is never downgraded.
    ///
    /// # Errors
    /// [`InvalidUrl`] if the URL is malformed or has another scheme.
    pub fn endpoint(&self, url: &str) -> Result<Endpoint, InvalidUrl> {
        let refuse = |reason| InvalidUrl { url: url.to_owned(), reason };
        match (self.is_secure(), url.split_once("://").map(|(scheme, _)| scheme)) {
            (true, Some("https")) | (false, Some("http")) => {}
            (true, Some("http")) => {
                return Err(refuse("is unencrypted, but TLS is configured: use https://"));
            }
            (false, Some("https")) => {
                return Err(refuse("needs TLS: set ca_file to the site's CA certificate"));
            }
            (true, _) => return Err(refuse("does not begin with https://")),
            (false, _) => return Err(refuse("does not begin with http://")),
        }
        Endpoint::from_shared(url.to_owned())
            .map_err(|_| refuse("is not a URL such as http://127.0.0.1:6385"))
    }

    /// A channel that connects when it is first used, and again whenever the connection was lost.
    #[must_use]
    pub fn channel(&self, endpoint: &Endpoint) -> Channel {
        match &self.0 {
            None => endpoint.connect_lazy(),
            Some(secure) => lazy_channel(endpoint, Arc::clone(&secure.grpc_config)),
        }
    }

    /// Connects immediately.
    ///
    /// # Errors
    /// If the connection fails, or the server's certificate is not trusted.
    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, tonic::transport::Error> {
        match &self.0 {
            None => endpoint.connect().await,
            Some(secure) => {
                let config = Arc::clone(&secure.grpc_config);
                let connector = service_fn(move |uri: Uri| {
                    let config = Arc::clone(&config);
                    async move { Ok::<_, io::Error>(TokioIo::new(dial(config, &uri).await?)) }
                });
                endpoint.connect_with_connector(connector).await
            }
        }
    }
}

/// A gRPC channel to a server outside the cluster, verified by the system's authorities or by those in `ca_file`.
pub(crate) fn public_channel(
    url: &str,
    ca_file: Option<&std::path::Path>,
) -> Result<Channel, String> {
    let mut config = match ca_file {
        Some(path) => {
            let unusable = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
            super::trusting(&std::fs::read(path).map_err(|error| unusable(&error))?)
                .map_err(|error| unusable(&error))?
        }
        None => ClientConfig::builder_with_provider(super::provider().into())
            .with_safe_default_protocol_versions()
            .and_then(rustls_platform_verifier::BuilderVerifierExt::with_platform_verifier)
            .map_err(|error| error.to_string())?
            .with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    let config = Arc::new(config);
    let endpoint =
        Endpoint::from_shared(url.to_owned()).map_err(|_| "it is not a URL".to_owned())?;
    Ok(lazy_channel(&endpoint.timeout(std::time::Duration::from_secs(10)), config))
}

/// A gRPC channel on which neither side is authenticated, to a host with a wrong clock or a former
/// authority. A request must hold no secret, and a response may only be reported.
#[must_use]
pub fn unauthenticated_channel(address: std::net::SocketAddr) -> Channel {
    let mut config = super::tls_1_3(ClientConfig::builder_with_provider)
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(super::trust::AnyServer))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let endpoint = Endpoint::from_shared(format!("https://{address}"));
    lazy_channel(&endpoint.expect("an IP address and a port form a URL"), Arc::new(config))
}

fn lazy_channel(endpoint: &Endpoint, config: Arc<ClientConfig>) -> Channel {
    endpoint.connect_with_connector_lazy(service_fn(move |uri: Uri| {
        let config = Arc::clone(&config);
        async move { Ok::<_, io::Error>(TokioIo::new(dial(config, &uri).await?)) }
    }))
}

async fn dial(config: Arc<ClientConfig>, uri: &Uri) -> io::Result<TlsStream<TcpStream>> {
    let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
    let port = uri.port_u16().unwrap_or(443);
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    let connection = TcpStream::connect((host, port)).await?;
    connection.set_nodelay(true)?;
    let connector = TlsConnector::from(config);
    connector.connect(name, connection).await.map_err(|error| {
        io::Error::new(error.kind(), format!("TLS handshake with {host}:{port} failed: {error}"))
    })
}
