//! Receives frames from another agent, and verifies each against the manifest.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use bessemer_image::pack::{ChunkIndex, Manifest};
use bessemer_proto::v1::RelayPeer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tokio_util::task::AbortOnDropHandle;

use super::PARENT;
use super::protocol::{self, END, FRAME_TIMEOUT, KEEPALIVE, PeerError, SILENCE_TIMEOUT};
use crate::image::fetch::Arrived;
use crate::image::plan::{self, ChunkSet};
use crate::image::slots::{SLOTS, Slots};
use crate::task::Meter;

type Received = Result<Arrived, PeerError>;

/// The connection to a parent. Dropping it closes the connection.
pub(super) struct Parent {
    received: mpsc::Receiver<Received>,
    _receiving: AbortOnDropHandle<()>,
}

struct Receiver {
    manifest: Arc<Manifest>,
    present: ChunkSet,
    slots: Slots,
    meter: Arc<Meter>,
}

impl Parent {
    /// Requests all chunks that are not `present`.
    pub(super) fn connect(
        peer: &RelayPeer,
        manifest: &Arc<Manifest>,
        present: ChunkSet,
        slots: &Slots,
        meter: &Arc<Meter>,
    ) -> Self {
        let (sender, received) = mpsc::channel(SLOTS);
        let receiver = Receiver {
            manifest: Arc::clone(manifest),
            present,
            slots: slots.clone(),
            meter: Arc::clone(meter),
        };
        let peer = peer.clone();
        let receiving = tokio::spawn(async move {
            let Err(end) = Box::pin(receiver.run(&peer, &sender)).await;
            sender.send(Err(end)).await.ok();
        });
        Self { received, _receiving: AbortOnDropHandle::new(receiving) }
    }

    /// The next verified frame. Cancel-safe.
    pub(super) async fn next(&mut self) -> Received {
        self.received.recv().await.unwrap_or(Err(PeerError::Finished))
    }
}

impl Receiver {
    async fn run(
        mut self,
        peer: &RelayPeer,
        sender: &mpsc::Sender<Received>,
    ) -> Result<Infallible, PeerError> {
        let request = [peer.token.as_slice(), &self.present.encode()].concat();
        let open = async {
            let mut stream = protocol::connect(&peer.address, &peer.certificate).await?;
            stream.write_all(&request).await?;
            stream.flush().await?;
            io::Result::Ok(stream)
        };
        let mut stream = timeout(SILENCE_TIMEOUT, open).await.map_err(|_| PeerError::Silent)??;
        loop {
            // Before the timeout starts, because a slow disk is not the parent's fault.
            let mut slot = self.slots.take().await;
            let frame = timeout(FRAME_TIMEOUT, self.read_frame(&mut stream, &mut slot.frame));
            let index = frame.await.map_err(|_| PeerError::Stalled)??;
            sender.send(Ok(Arrived { slot, index, server: PARENT })).await.ok();
        }
    }

    async fn read_frame(
        &mut self,
        stream: &mut TlsStream<TcpStream>,
        frame: &mut Vec<u8>,
    ) -> Result<ChunkIndex, PeerError> {
        let mut header = KEEPALIVE.to_le_bytes();
        while u64::from_le_bytes(header) == KEEPALIVE {
            read_exact(stream, &mut header).await?;
        }
        let index = ChunkIndex(u64::from_le_bytes(header));
        if index.0 == END {
            return Err(PeerError::Finished);
        }
        let chunk = self.manifest.chunk(index).filter(|it| plan::is_wanted(it, &self.present));
        frame.resize(chunk.ok_or(PeerError::Unrequested(index.0))?.frame_bytes, 0);
        read_exact(stream, frame).await?;
        self.meter.add_wire(frame.len() as u64);
        self.manifest.verify_frame(index, frame)?;
        self.present.insert(index);
        Ok(index)
    }
}

async fn read_exact(
    stream: &mut TlsStream<TcpStream>,
    mut buffer: &mut [u8],
) -> Result<(), PeerError> {
    while !buffer.is_empty() {
        let read = timeout(SILENCE_TIMEOUT, stream.read(buffer)).await;
        // The kind alone, because the TLS library's message is for programmers.
        match read.map_err(|_| PeerError::Silent)?.map_err(|it| io::Error::from(it.kind()))? {
            0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            length => buffer = &mut buffer[length..],
        }
    }
    Ok(())
}
