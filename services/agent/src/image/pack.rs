//! Writes a prepared image. Only non-zero chunks are downloaded, and each is verified before it is
//! written. After a source fails, the download resumes at the first missing chunk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bessemer_image::pack::{
    ChunkDecoder, ChunkIndex, ChunkRefused, InvalidManifest, Manifest, ManifestDigest,
    manifest_bytes,
};
use bessemer_image::permit::masked;
use tokio::sync::watch;

use super::fetch::{Arrived, Fetch};
use super::moved::{self, Moved};
use super::plan::{self, ChunkSet};
use super::relay::{Caches, Relay, RelayLink};
use super::server::{FetchError, HttpClient};
use super::slots::{Slot, Slots};
use super::source::{MISSING_PACK_PATIENCE, Sources};
use super::supply::Supply;
use super::work::PIECE_CHUNKS;
use super::writer_pool::{Job, Outcome, WriterPool};
use crate::disk::{AlignedBuffer, OpenDisk};
use crate::task::{Meter, TaskError, blocking};

/// How often a chunk or the manifest may arrive corrupt per source. One failure can be a transfer
/// error. The cache verifies and repairs its own data, so repeated failures are permanent.
const REFUSALS_PER_SOURCE: u32 = 5;

/// The number of chunks sampled across the disk to detect this image or an earlier version. Reading
/// them takes a fraction of a second.
const SAMPLES: usize = 32;

/// Past the last matching sample, this many consecutive mismatches end the read-back. An earlier
/// attempt wrote pieces in order, with one in flight per image cache, so it cannot have left a
/// longer gap.
const WRONG_IN_A_ROW: u32 = 4 * PIECE_CHUNKS as u32;

/// Jobs that zero the disk at once while frames arrive. The other threads stay free for those.
const ZERO_JOBS_MAX: usize = 2;

/// The reason for rejecting a complete response.
enum CheckError {
    /// Possibly corrupted in transit. Retried up to a limit.
    Damaged(TaskError),
    /// Permanent: every source would return the same.
    Wrong(TaskError),
}

/// Fetches `length` bytes of `path` until `check` accepts them. `check` also receives the source's
/// URL and the attempt count.
async fn fetch_checked<T>(
    sources: &mut Sources,
    path: &str,
    range: Option<Range<u64>>,
    length: usize,
    mut check: impl FnMut(Vec<u8>, &str, u32) -> Result<T, CheckError>,
) -> Result<T, TaskError> {
    let mut times = 0;
    loop {
        let mut bytes = Vec::new();
        let fetched = match sources.get(path, range.clone(), None).await {
            Ok(mut body) => body.read(length, &mut bytes).await,
            Err(trouble) => Err(trouble),
        };
        let trouble = match fetched {
            Err(trouble) => trouble,
            Ok(()) => {
                times += 1;
                let is_last = times >= REFUSALS_PER_SOURCE * sources.count() as u32;
                match check(bytes, sources.url(sources.current()), times) {
                    Ok(checked) => return Ok(checked),
                    Err(CheckError::Damaged(error)) if !is_last => {
                        FetchError::transient(masked(&error.to_string()))
                    }
                    Err(CheckError::Damaged(error) | CheckError::Wrong(error)) => {
                        return Err(error);
                    }
                }
            }
        };
        sources.failed(trouble).await?;
    }
}

/// Fetches the manifest with `digest` and checks it.
pub(super) async fn fetch_manifest(
    sources: &mut Sources,
    digest: &ManifestDigest,
    raw_bytes: u64,
) -> Result<Manifest, TaskError> {
    let length = usize::try_from(manifest_bytes(raw_bytes)).unwrap_or(usize::MAX);
    let check = |encoded, url: &str, _| {
        let corrupt = |invalid: InvalidManifest| TaskError::SourceCorrupt {
            url: url.to_owned(),
            message: invalid.to_string(),
        };
        match Manifest::parse(encoded, Some(digest)) {
            Ok(manifest) if manifest.raw_bytes() == raw_bytes => Ok(manifest),
            // The task's digest and size contradict each other.
            Ok(manifest) => {
                let problem = format!("differs from the manifest's {}", manifest.raw_bytes());
                let stated = raw_bytes.to_string();
                Err(CheckError::Wrong(TaskError::invalid("raw_size_bytes", stated, problem)))
            }
            Err(invalid @ InvalidManifest::WrongDigest { .. }) => {
                Err(CheckError::Damaged(corrupt(invalid)))
            }
            // The digest matches, but the content is not a valid manifest.
            Err(invalid) => Err(CheckError::Wrong(corrupt(invalid))),
        }
    };
    fetch_checked(sources, "/manifest", None, length, check).await
}

/// Fetches and verifies one chunk, for the checks that come before a disk is touched.
pub(super) async fn fetch_chunk(
    sources: &mut Sources,
    manifest: &Manifest,
    index: ChunkIndex,
) -> Result<AlignedBuffer, TaskError> {
    let Some(chunk) = manifest.chunk(index) else { return Ok(AlignedBuffer::new(0)) };
    let mut decoder = ChunkDecoder::new().map_err(|error| TaskError::Internal {
        message: format!("cannot create a decoder: {error}"),
    })?;
    let start = chunk.frame_offset_bytes;
    let range = start..start + chunk.frame_bytes as u64;
    let check = |frame: Vec<u8>, url: &str, times| {
        let mut raw = AlignedBuffer::new(chunk.raw_bytes);
        match decoder.decode(manifest, chunk.index, &frame, &mut raw) {
            Ok(_) => Ok(raw),
            Err(refused) => {
                let url = url.to_owned();
                Err(CheckError::Damaged(TaskError::ChunkRefused { url, times, refused }))
            }
        }
    };
    fetch_checked(sources, "/pack", Some(range), chunk.frame_bytes, check).await
}

/// Writes a prepared image to a disk.
pub(super) struct PackWriter {
    disk: Arc<OpenDisk>,
    manifest: Arc<Manifest>,
    client: HttpClient,
    urls: watch::Receiver<Vec<String>>,
    meter: Arc<Meter>,
    writers: WriterPool,
    slots: Slots,
    /// Kept after the last frame, to serve the child while the tables are written.
    relay: Option<Box<Relay>>,
    /// Chunks that need no download: the first, and those verified on the disk.
    present: ChunkSet,
    last_present: Option<ChunkIndex>,
    /// The number of chunks still to be received.
    missing: u64,
    zero_jobs: usize,
    /// The number of corrupt deliveries per chunk.
    refusals: BTreeMap<ChunkIndex, u32>,
    wrong_in_a_row: u32,
    /// The partition table chunks received so far. The first is available from the start.
    held: BTreeMap<ChunkIndex, AlignedBuffer>,
    pub(super) refused_chunks: u64,
    pub(super) resumed_bytes: u64,
}

impl PackWriter {
    /// `start` is the image's first chunk, which the caller has already inspected.
    pub(super) fn new(
        disk: Arc<OpenDisk>,
        manifest: Arc<Manifest>,
        start: AlignedBuffer,
        client: HttpClient,
        urls: watch::Receiver<Vec<String>>,
        meter: Arc<Meter>,
    ) -> Self {
        let mut present = ChunkSet::new(manifest.chunk_count());
        let mut held = BTreeMap::new();
        // A zero first chunk needs no special handling.
        if let Some(first) = manifest.chunk(ChunkIndex(0)).filter(|chunk| !chunk.is_zero) {
            present.insert(first.index);
            held.insert(first.index, start);
        }
        Self {
            writers: WriterPool::start(&disk, &manifest, &meter),
            present,
            last_present: None,
            disk,
            manifest,
            client,
            urls,
            meter,
            slots: Slots::new(),
            relay: None,
            missing: 0,
            zero_jobs: 0,
            refusals: BTreeMap::new(),
            wrong_in_a_row: 0,
            held,
            refused_chunks: 0,
            resumed_bytes: 0,
        }
    }

    /// Writes the image, skipping data already on the disk from an earlier attempt or image.
    /// Partition tables are left to [`Self::write_held`].
    pub(super) async fn write(&mut self, resume: bool, link: &RelayLink) -> Result<(), TaskError> {
        self.look_at_samples().await?;
        if resume || self.last_present.is_some() {
            self.find_present().await?;
        }
        self.write_moved().await?;
        self.write_missing(link).await
    }

    /// Downloads and writes the missing chunks, and zeroes the zero chunks.
    async fn write_missing(&mut self, link: &RelayLink) -> Result<(), TaskError> {
        let manifest = Arc::clone(&self.manifest);
        let present = self.present.clone();
        let wanted = manifest.chunks().filter(|chunk| plan::is_wanted(chunk, &present));
        self.missing = wanted.count() as u64;
        let (client, urls) = (self.client.clone(), self.urls.clone());
        let mut fetch = if link.is_on() {
            let caches = Caches { client, urls, slots: self.slots.clone() };
            Supply::Relayed(Box::new(
                Relay::start(link, caches, &manifest, present, &self.meter).await,
            ))
        } else {
            Supply::Direct(Box::new(Fetch::start(client, urls, &manifest, present, &self.slots)))
        };
        let slots = self.slots.clone();
        let mut zeros = plan::zero_runs(&manifest).peekable();
        while self.missing > 0 || zeros.peek().is_some() || self.writers.is_busy() {
            let may_zero = self.missing == 0 || self.zero_jobs < ZERO_JOBS_MAX;
            tokio::select! {
                outcome = self.writers.outcome(), if self.writers.is_busy() => {
                    if let Some(outcome) = outcome? {
                        self.settle(outcome, Some(&mut fetch))?;
                    }
                }
                arrived = fetch.next(), if self.missing > 0 => {
                    let Arrived { slot, index, server } = arrived?;
                    self.writers.submit(slot, Job::Write { index, source: server }).await?;
                }
                slot = slots.take(), if may_zero && zeros.peek().is_some() => {
                    if let Some(run) = zeros.next() {
                        self.zero(slot, run).await?;
                    }
                }
            }
        }
        self.relay = fetch.into_relay();
        Ok(())
    }

    /// Stops, and waits for writes in flight.
    pub(super) async fn end(self) {
        self.writers.shut_down().await;
        if let Some(relay) = self.relay {
            relay.finish().await;
        }
    }

    /// Reads back a few evenly spaced chunks.
    async fn look_at_samples(&mut self) -> Result<(), TaskError> {
        let manifest = Arc::clone(&self.manifest);
        let step = plan::readable(&manifest).count().div_ceil(SAMPLES).max(1);
        for chunk in plan::readable(&manifest).step_by(step) {
            let slot = self.slot().await?;
            self.writers.submit(slot, Job::Check { index: chunk.index }).await?;
        }
        self.settle_all().await?;
        self.wrong_in_a_row = 0;
        Ok(())
    }

    /// Reads back and verifies chunks that may already be on the disk.
    async fn find_present(&mut self) -> Result<(), TaskError> {
        let manifest = Arc::clone(&self.manifest);
        for chunk in plan::readable(&manifest) {
            if self.present.contains(chunk.index) {
                continue;
            }
            let slot = self.slot().await?;
            if self.wrong_in_a_row >= WRONG_IN_A_ROW && Some(chunk.index) > self.last_present {
                break;
            }
            self.writers.submit(slot, Job::Check { index: chunk.index }).await?;
        }
        self.settle_all().await
    }

    /// Assembles chunks from blocks that the disk holds at other offsets.
    async fn write_moved(&mut self) -> Result<(), TaskError> {
        let missing = plan::readable(&self.manifest)
            .filter(|chunk| !self.present.contains(chunk.index))
            .take(moved::CHUNKS_MAX)
            .collect();
        let (urls, client) = (self.urls.clone(), self.client.clone());
        let sources = Sources::new(urls, client, MISSING_PACK_PATIENCE)?;
        let moved = Moved::look(&self.disk, &self.manifest, missing, sources).await?;
        let Some(mut moved) = moved else { return Ok(()) };
        loop {
            let mut slot = self.slot().await?;
            let Some(index) = moved.next(&mut slot.frame).await? else { break };
            self.writers.submit(slot, Job::Put { index }).await?;
        }
        self.settle_all().await
    }

    /// Writes the held-back chunks, the first chunk last, flushing before each. The write continues
    /// if the future is dropped. Without `with_tables` it only flushes.
    pub(super) async fn write_held(&mut self, with_tables: bool) -> Result<(), TaskError> {
        self.held.retain(|_, _| with_tables);
        let (held, disk) = (std::mem::take(&mut self.held), Arc::clone(&self.disk));
        let meter = Arc::clone(&self.meter);
        blocking(move || {
            disk.flush()?;
            for (index, raw) in held.iter().rev() {
                disk.write_at(raw, index.raw_offset_bytes())?;
                disk.flush()?;
                meter.add_written(index.raw_offset_bytes(), raw.len() as u64);
            }
            Ok(())
        })
        .await
    }

    async fn zero(&mut self, slot: Slot, run: Range<u64>) -> Result<(), TaskError> {
        let offset_bytes = ChunkIndex(run.start).raw_offset_bytes();
        let end_bytes = ChunkIndex(run.end).raw_offset_bytes().min(self.manifest.raw_bytes());
        self.zero_jobs += 1;
        let job = Job::Zero { offset_bytes, length_bytes: end_bytes - offset_bytes };
        self.writers.submit(slot, job).await
    }

    /// Waits for a free slot, without fetching.
    async fn slot(&mut self) -> Result<Slot, TaskError> {
        loop {
            if let Some(slot) = self.slots.try_take() {
                return Ok(slot);
            }
            if let Some(outcome) = self.writers.outcome().await? {
                self.settle(outcome, None)?;
            }
        }
    }

    async fn settle_all(&mut self) -> Result<(), TaskError> {
        while let Some(outcome) = self.writers.outcome().await? {
            self.settle(outcome, None)?;
        }
        Ok(())
    }

    /// Records a job's outcome.
    fn settle(&mut self, outcome: Outcome, fetch: Option<&mut Supply>) -> Result<(), TaskError> {
        match outcome {
            Outcome::Zeroed => self.zero_jobs -= 1,
            Outcome::Written { index } => self.arrived(index),
            Outcome::Held { index, raw } => {
                self.arrived(index);
                self.held.insert(index, raw);
            }
            Outcome::Right { index, bytes } => {
                self.present.insert(index);
                self.last_present = self.last_present.max(Some(index));
                self.resumed_bytes += bytes;
                self.wrong_in_a_row = 0;
            }
            Outcome::Wrong => self.wrong_in_a_row += 1,
            Outcome::Refused { refused, source } => {
                if let Some(fetch) = fetch {
                    self.refuse(refused, source, fetch)?;
                }
            }
            Outcome::Failed(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Counts each chunk once, so that a duplicate cannot end the write early.
    fn arrived(&mut self, index: ChunkIndex) {
        self.missing -= u64::from(!self.present.contains(index));
        self.present.insert(index);
    }

    /// Refetches a corrupt chunk, up to the retry limit.
    fn refuse(
        &mut self,
        refused: ChunkRefused,
        source: usize,
        fetch: &mut Supply,
    ) -> Result<(), TaskError> {
        let (index, url) = (refused.index, masked(fetch.url(source)));
        tracing::warn!(url, %refused, "damaged chunk not written");
        self.refused_chunks += 1;
        let times = self.refusals.entry(index).or_default();
        *times += 1;
        if *times >= REFUSALS_PER_SOURCE * fetch.server_count() as u32 {
            return Err(TaskError::ChunkRefused { url, times: *times, refused });
        }
        fetch.again(index, source);
        Ok(())
    }
}
