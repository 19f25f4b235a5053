//! Serves the frames of a window to the agents that have its token.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::v1::RelayStatus;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;
use tokio_util::task::AbortOnDropHandle;

use super::protocol::{
    Credentials, END, FRAME_TIMEOUT, KEEPALIVE, KEEPALIVE_INTERVAL, SILENCE_TIMEOUT,
};
use super::window::{Cursor, Window};
use crate::image::plan::ChunkSet;

/// If it is taken, as on a host with simulated machines, any free port is used.
const PORT: u16 = 6392;

/// There is one child, but a former one may not have noticed its replacement yet.
const CONNECTIONS_MAX: u32 = 8;

/// The time that a finished write waits for its child.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Dropping it closes the port and all connections.
pub(super) struct Server {
    port: u16,
    shared: Arc<Shared>,
    _accepting: AbortOnDropHandle<()>,
}

struct Shared {
    credentials: Credentials,
    window: Window,
    chunk_count: u64,
    connections: Arc<Semaphore>,
}

impl Server {
    pub(super) async fn start(
        address: IpAddr,
        window: &Window,
        chunk_count: u64,
    ) -> io::Result<Self> {
        let listener = match TcpListener::bind((address, PORT)).await {
            Ok(listener) => listener,
            Err(_) => TcpListener::bind((address, 0)).await?,
        };
        let shared = Arc::new(Shared {
            credentials: Credentials::generate()?,
            window: window.clone(),
            chunk_count,
            connections: Arc::new(Semaphore::new(CONNECTIONS_MAX as usize)),
        });
        let port = listener.local_addr()?.port();
        let accepting = tokio::spawn(accept(listener, Arc::clone(&shared)));
        Ok(Self { port, shared, _accepting: AbortOnDropHandle::new(accepting) })
    }

    /// Adds what a child needs to connect.
    pub(super) fn describe(&self, status: &mut RelayStatus) {
        status.port = self.port.into();
        status.certificate.clone_from(&self.shared.credentials.certificate);
        status.token = self.shared.credentials.token.into();
    }

    /// Waits briefly for all connections to end.
    pub(super) async fn drain(self) {
        drop(timeout(DRAIN_TIMEOUT, self.shared.connections.acquire_many(CONNECTIONS_MAX)).await);
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let Ok(permit) = Arc::clone(&shared.connections).try_acquire_owned() else { continue };
        let shared = Arc::clone(&shared);
        connections.spawn(async move {
            if let Err(error) = Box::pin(shared.serve(stream)).await {
                tracing::info!(%peer, %error, "relay connection ended");
            }
            drop(permit);
        });
    }
}

impl Shared {
    async fn serve(&self, stream: TcpStream) -> io::Result<()> {
        let (mut stream, present) = timeout(SILENCE_TIMEOUT, self.admit(stream)).await??;
        let mut cursor = self.window.cursor();
        while timeout(FRAME_TIMEOUT, send_next(&mut stream, &mut cursor, &present)).await?? {}
        // The child closes the connection once it has read everything.
        drop(timeout(FRAME_TIMEOUT, stream.read_u8()).await);
        Ok(())
    }

    /// Returns the connection, and the chunks that the child has already.
    async fn admit(&self, stream: TcpStream) -> io::Result<(TlsStream<TcpStream>, ChunkSet)> {
        stream.set_nodelay(true)?;
        let mut stream = self.credentials.acceptor.accept(stream).await?;
        let mut token = [0; 32];
        stream.read_exact(&mut token).await?;
        // `Hash` compares in constant time.
        if blake3::Hash::from(token) != self.credentials.token {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "wrong token"));
        }
        let mut present = ChunkSet::new(self.chunk_count).encode();
        stream.read_exact(&mut present).await?;
        Ok((stream, ChunkSet::decode(&present)))
    }
}

/// Sends one record. Returns whether more follow.
async fn send_next(
    stream: &mut TlsStream<TcpStream>,
    cursor: &mut Cursor,
    present: &ChunkSet,
) -> io::Result<bool> {
    let wanted = async {
        loop {
            let (index, frame) = cursor.next().await?;
            if !present.contains(index) {
                return Some((index.0, frame));
            }
        }
    };
    let record = timeout(KEEPALIVE_INTERVAL, wanted).await;
    let record = record.unwrap_or_else(|_| Some((KEEPALIVE, bytes::Bytes::new())));
    let (header, frame) = record.unwrap_or_else(|| (END, bytes::Bytes::new()));
    stream.write_u64_le(header).await?;
    stream.write_all(&frame).await?;
    stream.flush().await?;
    Ok(header != END)
}
