//! The protocol between two agents, inside TLS. Integers are little endian.
//!
//! ```text
//! child    token [32] | the chunks that it has, one bit each, in words of u64
//! parent   records, each one of:  chunk index u64 | frame, as long as the manifest says
//!                                 KEEPALIVE u64
//!                                 END u64
//! ```
//!
//! The parent's certificate is self-signed and new for each write. It reaches the child through
//! their conductors, as does the token.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bessemer_image::pack::ChunkRefused;
use bessemer_runtime::tls;
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The record of a parent that is waiting for its own source.
pub(crate) const KEEPALIVE: u64 = u64::MAX;
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// The last record: the parent has sent all that it has and will get.
pub(crate) const END: u64 = u64::MAX - 1;

/// The timeout for a connection, and for any byte on it.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for a whole frame. It is a last resort: the tracker repairs a stall well before it,
/// and the first frame needs time to pass through a long chain of slow links.
pub(super) const FRAME_TIMEOUT: Duration = Duration::from_secs(30);

const SERVER_NAME: &str = "relay.invalid";

/// The reason why a parent sends no more frames.
#[derive(Debug, thiserror::Error)]
pub(super) enum PeerError {
    #[error("it has finished")]
    Finished,
    #[error("its connection failed")]
    Connection(#[from] io::Error),
    #[error("it was silent for {} s", SILENCE_TIMEOUT.as_secs())]
    Silent,
    #[error("it sent no chunk for {} s", FRAME_TIMEOUT.as_secs())]
    Stalled,
    #[error("it sent chunk {0}, which was not requested")]
    Unrequested(u64),
    #[error("it sent a damaged chunk")]
    Damaged(#[from] ChunkRefused),
}

/// The secrets of one parent.
pub(crate) struct Credentials {
    pub(crate) acceptor: TlsAcceptor,
    pub(crate) certificate: Vec<u8>,
    pub(crate) token: [u8; 32],
}

impl Credentials {
    pub(crate) fn generate() -> io::Result<Self> {
        let provider = tls::provider();
        let mut token = [0; 32];
        provider
            .secure_random
            .fill(&mut token)
            .map_err(|_| io::Error::other("cannot generate random bytes"))?;
        let own = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()])
            .map_err(io::Error::other)?;
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let chain = vec![own.cert.der().clone()];
        let config = ServerConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key.into()))
            .map_err(io::Error::other)?;
        Ok(Self { acceptor: Arc::new(config).into(), certificate: own.cert.der().to_vec(), token })
    }
}

/// Connects to the holder of `certificate`.
pub(crate) async fn connect(address: &str, certificate: &[u8]) -> io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.into()).map_err(io::Error::other)?;
    let config = ClientConfig::builder_with_provider(tls::provider().into())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}
