//! Incoming gRPC and HTTP connections, in plaintext or with TLS.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::connect_info;
use axum::serve::IncomingStream;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use super::config::HTTP_1;
use super::notice::{Notice, is_plain_http};
use super::places::{ConnectionLimit, ConnectionSlot};
use super::{ServerConfigs, Transport};
use crate::contacts::{self, Contact};

/// The timeout for a handshake. A slow machine can need seconds, and some clients do not retry.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(30);

/// The limit on concurrent handshakes, sized for a rack that boots at once. Further clients wait.
const HANDSHAKES_AT_ONCE: usize = 4096;

/// Detects half-open connections, which would otherwise hold their slots forever.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(10))
    .with_retries(3);

/// A gRPC listener may use a quarter of the process's files, and an HTTP listener an eighth. A process has at most three of those.
const GRPC_FILE_PARTS: u64 = 4;
const HTTP_FILE_PARTS: u64 = 8;

/// The delay after `accept` fails for lack of file descriptors or memory.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);

/// The remote end of a connection.
#[derive(Debug, Clone)]
pub struct Peer {
    pub address: SocketAddr,
    /// The URI names in the client's certificate; empty without a certificate.
    pub uris: Arc<[String]>,
}

/// An accepted connection.
#[derive(Debug)]
pub struct Stream {
    peer: Peer,
    io: Io,
    _slot: ConnectionSlot,
}

#[derive(Debug)]
enum Io {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// Accepts connections. A failed handshake is logged, and does not block other clients.
pub struct Listener {
    tcp: TcpListener,
    slots: Arc<ConnectionLimit>,
    acceptor: Option<TlsAcceptor>,
    notice: Option<Notice>,
    handshakes: FuturesUnordered<BoxFuture<'static, Option<Stream>>>,
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Listener").field("tcp", &self.tcp).finish_non_exhaustive()
    }
}

impl Transport {
    /// Accepts gRPC connections from `tcp` with this transport.
    #[must_use]
    pub fn grpc(&self, tcp: TcpListener) -> Listener {
        self.listener(tcp, ConnectionLimit::part_of_files(GRPC_FILE_PARTS), |it| &it.grpc)
    }

    /// Accepts HTTP connections from `tcp` with this transport.
    #[must_use]
    pub fn http(&self, tcp: TcpListener) -> Listener {
        self.listener(tcp, ConnectionLimit::part_of_files(HTTP_FILE_PARTS), |it| &it.http)
    }

    fn listener(
        &self,
        tcp: TcpListener,
        slots: Arc<ConnectionLimit>,
        protocol: fn(&ServerConfigs) -> &Arc<ServerConfig>,
    ) -> Listener {
        let acceptor = self.0.as_ref().map(|secure| {
            let server_configs = secure.server_configs.as_ref();
            let server_configs = server_configs.expect("a TLS listener has a service's transport");
            TlsAcceptor::from(Arc::clone(protocol(server_configs)))
        });
        Listener { tcp, slots, acceptor, notice: None, handshakes: FuturesUnordered::new() }
    }
}

impl Listener {
    /// HTTPS for BMCs and firmware, many of which lack TLS 1.3. The arguments are PEM; clients need no certificate.
    ///
    /// # Errors
    /// When the certificate or the key cannot be used.
    pub fn for_devices(tcp: TcpListener, certificates: &[u8], key: &[u8]) -> io::Result<Self> {
        let chain = super::pem::certificates(certificates).map_err(io::Error::other)?;
        let key = super::pem::key(key).map_err(io::Error::other)?;
        let config = ServerConfig::builder_with_provider(super::provider().into())
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(io::Error::other)?;
        let (slots, acceptor) = (
            ConnectionLimit::part_of_files(HTTP_FILE_PARTS),
            Some(TlsAcceptor::from(Arc::new(config))),
        );
        Ok(Self { tcp, slots, acceptor, notice: None, handshakes: FuturesUnordered::new() })
    }

    /// Makes a gRPC listener respond to HTTP/1 clients, with or without TLS, by status 400 and this
    /// JSON document. They would otherwise see only a TLS alert or a closed connection.
    #[must_use]
    pub fn with_http_notice(self, json: &str) -> Self {
        let acceptor = self.acceptor.map(|acceptor| {
            let mut config = ServerConfig::clone(acceptor.config());
            config.alpn_protocols.push(HTTP_1.to_vec());
            TlsAcceptor::from(Arc::new(config))
        });
        Self { acceptor, notice: Some(Notice::new(json)), ..self }
    }

    /// The next established connection. Cancel-safe.
    pub async fn next(&mut self) -> Stream {
        loop {
            let has_room = self.handshakes.len() < HANDSHAKES_AT_ONCE;
            tokio::select! {
                accepted = self.slots.accept(&self.tcp), if has_room => match accepted {
                    Ok((connection, address, slot)) => {
                        // Best effort: a failure only adds latency.
                        connection.set_nodelay(true).ok();
                        SockRef::from(&connection).set_tcp_keepalive(&KEEPALIVE).ok();
                        let (acceptor, notice) = (self.acceptor.clone(), self.notice.clone());
                        if acceptor.is_none() && notice.is_none() {
                            return Stream::plain(connection, address, slot);
                        }
                        let opened = open(acceptor, notice, (connection, address, slot));
                        self.handshakes.push(Box::pin(opened));
                    }
                    Err(error) if is_client_error(&error) => {}
                    Err(error) => {
                        tracing::warn!(%error, "a connection was not accepted");
                        tokio::time::sleep(REFUSED_PAUSE).await;
                    }
                },
                Some(done) = self.handshakes.next(), if !self.handshakes.is_empty() => {
                    if let Some(stream) = done {
                        return stream;
                    }
                }
            }
        }
    }

    /// An endless stream of connections, for a gRPC server.
    pub fn incoming(self) -> impl futures::Stream<Item = io::Result<Stream>> + Send {
        futures::stream::unfold(self, |mut listener| async move {
            Some((Ok(listener.next().await), listener))
        })
    }
}

fn is_client_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

/// `None` if the handshake fails, or the client has got the notice.
async fn open(
    acceptor: Option<TlsAcceptor>,
    notice: Option<Notice>,
    (connection, address, slot): (TcpStream, SocketAddr, ConnectionSlot),
) -> Option<Stream> {
    if let Some(notice) = &notice
        && tokio::time::timeout(HANDSHAKE_LIMIT, is_plain_http(&connection)).await.ok()?
    {
        notice.send(connection).await;
        return None;
    }
    let Some(acceptor) = acceptor else { return Some(Stream::plain(connection, address, slot)) };
    let stream = handshake(acceptor, connection, address, slot).await?;
    match (notice, &stream.io) {
        (Some(notice), Io::Tls(tls)) if tls.get_ref().1.alpn_protocol() == Some(HTTP_1) => {
            notice.send(stream).await;
            None
        }
        _ => Some(stream),
    }
}

async fn handshake(
    acceptor: TlsAcceptor,
    connection: TcpStream,
    address: SocketAddr,
    slot: ConnectionSlot,
) -> Option<Stream> {
    let refused = |error: &dyn std::fmt::Display| {
        tracing::info!(peer.address = %address, %error, "TLS handshake refused");
    };
    let local = connection.local_addr();
    match tokio::time::timeout(HANDSHAKE_LIMIT, acceptor.accept(connection)).await {
        Ok(Ok(tls)) => {
            let certificate = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let uris = certificate.map(uris).unwrap_or_default().into();
            let io = Io::Tls(Box::new(tls));
            Some(Stream { peer: Peer { address, uris }, io, _slot: slot })
        }
        Ok(Err(error)) => {
            refused(&error);
            // A connection that is only closed is a health check or a port scan.
            if let (io::ErrorKind::InvalidData, Ok(local)) = (error.kind(), local) {
                let text = format!("to {local} has failed: {error}");
                Contact::new(contacts::TLS, Some(address.ip()), "", &text).record();
            }
            None
        }
        Err(elapsed) => {
            refused(&elapsed);
            None
        }
    }
}

/// The URIs among the names of a certificate that was verified.
fn uris(certificate: &CertificateDer<'_>) -> Vec<String> {
    match webpki::EndEntityCert::try_from(certificate) {
        Ok(parsed) => parsed.valid_uri_names().map(str::to_owned).collect(),
        Err(_) => Vec::new(),
    }
}

impl Stream {
    fn plain(connection: TcpStream, address: SocketAddr, slot: ConnectionSlot) -> Self {
        let peer = Peer { address, uris: Arc::default() };
        Self { peer, io: Io::Plain(connection), _slot: slot }
    }

    pub(crate) const fn peer(&self) -> &Peer {
        &self.peer
    }

    /// The underlying TCP stream.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        match &self.io {
            Io::Plain(connection) => connection,
            Io::Tls(tls) => tls.get_ref().0,
        }
    }

    fn io(self: Pin<&mut Self>) -> Pin<&mut Io> {
        Pin::new(&mut self.get_mut().io)
    }
}

impl Connected for Stream {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl axum::serve::Listener for Listener {
    type Io = Stream;
    type Addr = Peer;

    async fn accept(&mut self) -> (Stream, Peer) {
        let stream = self.next().await;
        let peer = stream.peer.clone();
        (stream, peer)
    }

    /// The local address, as a peer without a certificate.
    fn local_addr(&self) -> io::Result<Peer> {
        Ok(Peer { address: self.tcp.local_addr()?, uris: Arc::default() })
    }
}

impl connect_info::Connected<IncomingStream<'_, Listener>> for Peer {
    fn connect_info(incoming: IncomingStream<'_, Listener>) -> Self {
        incoming.io().peer.clone()
    }
}

macro_rules! either {
    ($self:ident, $io:ident => $call:expr) => {
        match $self.io().get_mut() {
            Io::Plain($io) => $call,
            Io::Tls($io) => $call,
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self, io => Pin::new(io).poll_read(cx, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self, io => Pin::new(io).poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self, io => Pin::new(io).poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.io {
            Io::Plain(io) => io.is_write_vectored(),
            Io::Tls(io) => io.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, io => Pin::new(io).poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, io => Pin::new(io).poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn connection_waits_for_free_slot() {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = tcp.local_addr().unwrap();
        let mut listener =
            Listener { slots: ConnectionLimit::new(1), ..Transport::plain().http(tcp) };
        let _callers = [
            TcpStream::connect(address).await.unwrap(),
            TcpStream::connect(address).await.unwrap(),
        ];
        let first = listener.next().await;
        assert!(SockRef::from(first.tcp()).keepalive().unwrap(), "who vanishes would keep it");
        assert!(listener.next().now_or_never().is_none());
        drop(first);
        tokio::time::timeout(HANDSHAKE_LIMIT, listener.next()).await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_client_has_30_seconds_for_its_handshake() {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(tcp.local_addr().unwrap()).await.unwrap();
        let (connection, address, slot) = ConnectionLimit::new(1).accept(&tcp).await.unwrap();
        let config = crate::tls::tls_1_3(rustls::ServerConfig::builder_with_provider)
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(rustls::server::ResolvesServerCertUsingSni::new()));
        tokio::time::pause();
        let start = tokio::time::Instant::now();
        assert!(handshake(Arc::new(config).into(), connection, address, slot).await.is_none());
        assert_eq!(start.elapsed().as_secs(), 30);
    }
}
