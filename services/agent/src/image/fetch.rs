//! Fetches a pack's chunks from all servers in parallel. Each server's task takes a new piece after
//! finishing the last, so a slow or dead server delays only its current piece.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bessemer_image::pack::{ChunkIndex, Manifest};
use bessemer_image::permit::masked;
use bessemer_runtime::Backoff;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::plan::{self, ChunkSet};
use super::server::{FetchError, HttpClient};
use super::slots::{SLOTS, Slot, Slots};
use super::source::{
    MISSING_PACK_PATIENCE, PAUSE_FIRST, PAUSE_LONGEST, REFUSAL_PATIENCE, urls_changed,
};
use super::work::{Piece, Work};
use crate::task::TaskError;

/// A parallel download of a pack.
pub(super) struct Fetch {
    shared: Shared,
    urls: watch::Receiver<Vec<String>>,
    /// The URLs of all known servers, by server number.
    servers: Vec<String>,
    /// One task per usable server. Each returns the error that made its server unusable.
    fetching: JoinSet<TaskError>,
    arrived: mpsc::Receiver<Arrived>,
}

/// A frame.
pub(super) struct Arrived {
    pub(super) slot: Slot,
    pub(super) index: ChunkIndex,
    /// Number of the server that sent it.
    pub(super) server: usize,
}

/// State shared by the servers' tasks.
#[derive(Clone)]
struct Shared {
    client: HttpClient,
    manifest: Arc<Manifest>,
    present: Arc<ChunkSet>,
    slots: Slots,
    work: Arc<Work>,
    arrived: mpsc::Sender<Arrived>,
}

impl Fetch {
    /// Begins to fetch all chunks of an image that are neither zero nor present.
    pub(super) fn start(
        client: HttpClient,
        urls: watch::Receiver<Vec<String>>,
        manifest: &Arc<Manifest>,
        present: ChunkSet,
        slots: &Slots,
    ) -> Self {
        let work = Work::new(plan::requests(manifest, &present));
        let (arrived_in, arrived) = mpsc::channel(SLOTS);
        let shared = Shared {
            client,
            manifest: Arc::clone(manifest),
            present: Arc::new(present),
            slots: slots.clone(),
            work: Arc::new(work),
            arrived: arrived_in,
        };
        let (servers, fetching) = (Vec::new(), JoinSet::new());
        let mut fetch = Self { shared, urls, servers, fetching, arrived };
        fetch.add_servers();
        fetch
    }

    /// Includes servers that have failed.
    pub(super) fn server_count(&self) -> usize {
        self.servers.len()
    }

    /// The URL of a server.
    pub(super) fn url(&self, server: usize) -> &str {
        self.servers.get(server).map_or("", String::as_str)
    }

    /// The next frame, retrying as needed. Fails when no usable server is left. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Arrived, TaskError> {
        loop {
            tokio::select! {
                Some(arrived) = self.arrived.recv() => return Ok(arrived),
                () = urls_changed(&mut self.urls) => self.add_servers(),
                Some(ended) = self.fetching.join_next() => {
                    let error = ended.unwrap_or_else(|abnormal| TaskError::Internal {
                        message: format!("a download task failed: {abnormal}"),
                    });
                    tracing::warn!(%error, left = self.fetching.len(), "server abandoned");
                    let is_its_own = matches!(
                        error,
                        TaskError::SourceCorrupt { .. } | TaskError::SourceUnavailable { .. }
                    );
                    if self.fetching.is_empty() || !is_its_own {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// Whether a chunk was missing when this fetch started.
    pub(super) fn wants(&self, index: ChunkIndex) -> bool {
        !self.shared.present.contains(index)
    }

    /// Requeues a corrupt chunk, preferably for another server.
    pub(super) fn again(&self, ChunkIndex(index): ChunkIndex, server: usize) {
        let piece = Piece { chunks: index..index + 1, last_asked: Some(server) };
        self.shared.work.add(piece);
    }

    /// Starts tasks for newly announced servers.
    fn add_servers(&mut self) {
        let urls = self.urls.borrow_and_update().clone();
        self.shared.work.share_among(urls.len());
        for url in urls {
            if !self.servers.contains(&url) {
                let server = Server {
                    number: self.servers.len(),
                    url: url.clone(),
                    shared: self.shared.clone(),
                    backoff: Backoff::new(PAUSE_FIRST, PAUSE_LONGEST),
                    refused_since: None,
                };
                self.servers.push(url);
                self.fetching.spawn(server.fetch());
            }
        }
    }
}

/// The download state of one server.
struct Server {
    number: usize,
    url: String,
    shared: Shared,
    backoff: Backoff,
    refused_since: Option<Instant>,
}

impl Server {
    /// Fetches pieces until the server fails permanently, and returns that error.
    async fn fetch(mut self) -> TaskError {
        let work = Arc::clone(&self.shared.work);
        loop {
            let mut piece = work.take(self.number, PAUSE_FIRST).await;
            if let Err(trouble) = self.stream(&mut piece.chunks).await {
                work.add(piece);
                if let Err(error) = self.recover(trouble).await {
                    return error;
                }
            }
        }
    }

    /// Fetches a piece, removing delivered chunks from `missing`.
    async fn stream(&mut self, missing: &mut Range<u64>) -> Result<(), FetchError> {
        let manifest = Arc::clone(&self.shared.manifest);
        let pack_offset = |index| {
            let chunk = manifest.chunk(ChunkIndex(index));
            chunk.map_or_else(|| manifest.frames_bytes(), |chunk| chunk.frame_offset_bytes)
        };
        let (start, end) = (pack_offset(missing.start), pack_offset(missing.end));
        let url = format!("{}/pack", self.url);
        let mut body = self.shared.client.get(&url, Some(start..end), None).await?;
        if body.starts_at != start {
            let message = format!("it sent byte {} where {start} was requested", body.starts_at);
            return Err(FetchError::Refused { message });
        }
        for chunk in plan::chunks(&manifest, missing.clone()) {
            if plan::is_wanted(&chunk, &self.shared.present) {
                let mut slot = self.shared.slots.take().await;
                body.read(chunk.frame_bytes, &mut slot.frame).await?;
                let arrived = Arrived { slot, index: chunk.index, server: self.number };
                // Fails only if the receiver is gone, in which case this task is about to be
                // aborted.
                self.shared.arrived.send(arrived).await.ok();
                self.backoff.reset();
                self.shared.client.meter.end_retry(&self.url);
                self.refused_since = None;
            } else {
                body.skip(chunk.frame_bytes).await?;
            }
            missing.start = chunk.index.0 + 1;
        }
        Ok(())
    }

    /// Backs off before a retry, or returns the error if it is permanent.
    async fn recover(&mut self, trouble: FetchError) -> Result<(), TaskError> {
        let url = masked(&self.url);
        let mut pause = self.backoff.next_delay();
        let patience = match trouble {
            FetchError::Missing { .. } => MISSING_PACK_PATIENCE,
            _ => REFUSAL_PATIENCE,
        };
        match trouble {
            FetchError::Task(error) => return Err(error),
            FetchError::Corrupt { message } => {
                return Err(TaskError::SourceCorrupt { url, message });
            }
            FetchError::Transient { message, retry_after } => {
                self.shared.client.meter.note_retry(&self.url, &message);
                self.refused_since = None;
                pause = pause.max(retry_after.min(PAUSE_LONGEST));
            }
            FetchError::Missing { message } | FetchError::Refused { message } => {
                self.shared.client.meter.note_retry(&self.url, &message);
                let since = *self.refused_since.get_or_insert_with(Instant::now);
                if since.elapsed() > patience {
                    return Err(TaskError::SourceUnavailable { url, message });
                }
            }
        }
        tokio::time::sleep(pause).await;
        Ok(())
    }
}
