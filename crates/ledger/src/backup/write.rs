//! Makes a backup as a stream of bytes, without a copy on this member's disk.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use bessemer_domain::{EventHash, Revision, SealedEvent, State, Tip};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{FORMAT, Header, Trailer, VERSION};
use crate::store::Store;
use crate::{MemberAddress, MemberId, StoreError};

/// The size of each item of the stream.
const SLICE_BYTES: usize = 256 << 10;

/// The channel's capacity: enough to keep the network busy, while bounding memory.
const SLICES_WAITING_MAX: usize = 8;

/// Events read at a time.
const EVENTS_AT_ONCE_MAX: usize = 1024;

/// Streams a backup of `state` and the retained events up to it; `None` until the cluster has an
/// id. `unstored` are its last events, if the store lacks them.
pub(crate) fn write(
    store: Arc<Store>,
    state: State,
    unstored: Vec<SealedEvent>,
    member_id: MemberId,
    members: Vec<(MemberId, MemberAddress)>,
) -> Option<BoxStream<'static, Result<Bytes, StoreError>>> {
    let dropped = store.dropped();
    let header = Header {
        format: FORMAT.to_owned(),
        version: VERSION,
        cluster_id: state.cluster_id()?,
        restoration: state.restored().map(|restored| restored.id),
        after: (dropped != Tip::default()).then_some(dropped),
        revision: state.tip().revision,
        hash: state.tip().hash,
        at: state.now(),
        member_id,
        members,
        software: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let (slices, written) = mpsc::channel(SLICES_WAITING_MAX);
    let writing = tokio::task::spawn_blocking(move || {
        let sink = Sink { slices, sha256: Context::new(&SHA256) };
        write_all(&store, &state, &unstored, &header, BufWriter::with_capacity(SLICE_BYTES, sink))
    });
    // End the stream with any error, so that a partial backup is not mistaken for a complete one.
    let end = writing.map(|ended| match ended {
        Ok(Ok(())) => None,
        Ok(Err(Failed::Store(error))) => Some(Err(error)),
        Ok(Err(Failed::ReaderGone)) => None,
        Err(panicked) => Some(Err(StoreError::Io {
            action: "cannot write a backup",
            path: std::path::PathBuf::new(),
            reason: panicked.to_string(),
        })),
    });
    let end = futures::stream::once(end).filter_map(std::future::ready);
    Some(ReceiverStream::new(written).map(Ok).chain(end).boxed())
}

enum Failed {
    Store(StoreError),
    ReaderGone,
}

impl From<io::Error> for Failed {
    /// A write to the sink fails only if the receiver was dropped.
    fn from(_: io::Error) -> Self {
        Self::ReaderGone
    }
}

fn write_all(
    store: &Store,
    state: &State,
    unstored: &[SealedEvent],
    header: &Header,
    mut out: BufWriter<Sink>,
) -> Result<(), Failed> {
    serde_json::to_writer(&mut out, header).map_err(io::Error::from)?;
    out.write_all(b"\n")?;
    let mut after = header.after.unwrap_or_default().revision;
    let stored = Revision(header.revision.0 - unstored.len() as u64);
    while after < stored {
        let events = store.events(after, stored, EVENTS_AT_ONCE_MAX);
        let events = events.map_err(Failed::Store)?;
        let Some(last) = events.last() else {
            return Err(Failed::Store(StoreError::Corrupt {
                path: store.dir().to_owned(),
                record: format!("the event after {after}"),
                reason: "it is missing".to_owned(),
            }));
        };
        after = last.revision;
        for event in &events {
            write_event(&mut out, event.hash, &event.record)?;
        }
    }
    unstored.iter().try_for_each(|event| write_event(&mut out, event.hash, &event.bytes))?;
    serde_json::to_writer(&mut out, state).map_err(io::Error::from)?;
    out.write_all(b"\n")?;
    let sink = out.into_inner().map_err(io::IntoInnerError::into_error)?;
    let sha256 = hex::encode(sink.sha256.clone().finish());
    let mut trailer = serde_json::to_vec(&Trailer { sha256 }).map_err(io::Error::from)?;
    trailer.push(b'\n');
    sink.send(trailer.into())?;
    Ok(())
}

fn write_event(out: &mut impl Write, hash: EventHash, record: &[u8]) -> io::Result<()> {
    write!(out, "{hash} ")?;
    out.write_all(record)?;
    out.write_all(b"\n")
}

/// Hashes the written bytes, and sends them to the stream.
struct Sink {
    slices: mpsc::Sender<Bytes>,
    sha256: Context,
}

impl Sink {
    fn send(&self, slice: Bytes) -> io::Result<()> {
        let sent = self.slices.blocking_send(slice);
        sent.map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the reader disconnected"))
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.sha256.update(bytes);
        self.send(Bytes::copy_from_slice(bytes))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
