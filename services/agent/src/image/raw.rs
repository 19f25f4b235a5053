//! Writing an image from its origin. A raw image can only be verified as a whole, so its first and
//! last chunk, which hold the partition tables, are held back until the digest is verified. Images
//! of other formats are decoded.
//!
//! Three stages overlap: receiving, hashing, writing. The hash is the slowest and has a thread of
//! its own.

use std::sync::Arc;

use bessemer_image::digest::{Algorithm, Digest, Hasher};
use bessemer_image::format::{DiskFormat, PROBE_BYTES, UnknownDiskFormat, probe};
use bessemer_image::pack::CHUNK_BYTES;
use bessemer_proto::v1::{RawSource, WriteReport};
use bytes::Bytes;
use reqwest::header::HeaderValue;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::server::{Body, FetchError, HttpClient};
use super::source::{ORIGIN_OUTAGE_TIMEOUT, REFUSAL_PATIENCE, Sources};
use super::target::Target;
use super::view::ImageView;
use super::{decoded, unless_stopped, without_tables};
use crate::disk::{AlignedBuffer, OpenDisk};
use crate::task::{Meter, TaskError, blocking};

/// The pool of chunk buffers: two per stage for double buffering, and two for the held-back chunks.
const BUFFERS: usize = 8;

/// Downloads and writes the image. Its partition tables are written only if the digest matches.
pub(super) async fn write(
    target: &Arc<Target>,
    source: &RawSource,
    client: HttpClient,
    meter: &Arc<Meter>,
    stop: &CancellationToken,
) -> Result<WriteReport, TaskError> {
    let expected = expected_digest(source)?;
    let (_unchanged, urls) = watch::channel(vec![source.url.clone()]);
    let sources =
        Sources::new(urls, client, REFUSAL_PATIENCE)?.with_outage_timeout(ORIGIN_OUTAGE_TIMEOUT);
    let (mut download, image_bytes) = unless_stopped(stop, Download::begin(sources)).await?;
    let start = unless_stopped(stop, download.peek(PROBE_BYTES)).await?;
    let format = probe(&start)
        .check(declared(source)?)
        .map_err(|refused| TaskError::Format { url: source.url.clone(), refused })?;
    if format != DiskFormat::Raw {
        let image = decoded::Origin { url: &source.url, download, format, expected };
        return Box::pin(decoded::write(target, image, meter, stop)).await;
    }
    target.check_size(image_bytes)?;
    target.check_content(ImageView::of_start(image_bytes, &start))?;
    meter.set_total(image_bytes);

    without_tables(target, image_bytes, async {
        let (found, held) =
            transfer(target, &mut download, expected.algorithm(), meter, stop).await?;
        if found != expected {
            return Err(TaskError::checksum_mismatch(&source.url, found, expected));
        }
        let (disk, counted) = (Arc::clone(target.place()), Arc::clone(meter));
        blocking(move || complete(&disk, &held, &counted)).await?;
        Ok(WriteReport { image_bytes, ..WriteReport::default() })
    })
    .await
}

/// The image's declared format.
fn declared(source: &RawSource) -> Result<Option<DiskFormat>, TaskError> {
    let name = &source.disk_format;
    let unknown = |error: UnknownDiskFormat| {
        TaskError::invalid("disk_format", name, format!("is unknown: {error}"))
    };
    (!name.is_empty()).then(|| name.parse().map_err(unknown)).transpose()
}

fn expected_digest(source: &RawSource) -> Result<Digest, TaskError> {
    let algorithm: Algorithm = source.hash_algo.parse().map_err(|error| {
        TaskError::invalid("hash_algo", &source.hash_algo, format!("is unknown: {error}"))
    })?;
    Digest::parse_as(algorithm, &source.hash_value).map_err(|error| {
        TaskError::invalid("hash_value", &source.hash_value, format!("is not a digest: {error}"))
    })
}

/// Writes all but the held-back chunks. No write is in flight on return, even after cancellation or
/// an error.
async fn transfer(
    target: &Arc<Target>,
    download: &mut Download,
    algorithm: Algorithm,
    meter: &Arc<Meter>,
    stop: &CancellationToken,
) -> Result<(Digest, Vec<Part>), TaskError> {
    loop {
        let mut stages = Stages::start(target, algorithm, download.image_bytes, meter);
        let fed = unless_stopped(stop, stages.feed(download)).await;
        let ended = stages.finish().await;
        match fed? {
            Fed::Whole => return ended,
            Fed::StartedOver => meter.restart(),
        }
    }
}

/// Writes the held-back chunks: the last, and once that is durable the first.
fn complete(disk: &OpenDisk, held: &[Part], meter: &Meter) -> Result<(), TaskError> {
    disk.flush()?;
    for part in held.iter().rev() {
        disk.write_at(part.bytes(), part.offset_bytes)?;
        disk.flush()?;
        meter.add_written(part.offset_bytes, part.bytes().len() as u64);
    }
    Ok(())
}

/// The origin's bytes in order, across lost connections.
pub(super) struct Download {
    sources: Sources,
    image_bytes: u64,
    validator: Option<HeaderValue>,
    body: Option<Body>,
    received_bytes: u64,
    /// The furthest that any attempt has come. Bytes that arrive again are no progress.
    received_bytes_max: u64,
    /// Peeked bytes that have not been consumed yet.
    peeked: Bytes,
}

pub(super) enum Received {
    Bytes(Bytes),
    /// The origin cannot resume, or the image has changed.
    StartedOver,
}

impl Download {
    /// Opens the download; also returns the image's length.
    async fn begin(mut sources: Sources) -> Result<(Self, u64), TaskError> {
        loop {
            let trouble = match sources.get("", None, None).await {
                Ok(body) => match body.total_bytes {
                    Some(image_bytes) => {
                        let validator = body.validator();
                        let body = Some(body);
                        let (received_bytes, peeked) = (0, Bytes::new());
                        let download = Self {
                            sources,
                            image_bytes,
                            validator,
                            body,
                            received_bytes,
                            received_bytes_max: 0,
                            peeked,
                        };
                        return Ok((download, image_bytes));
                    }
                    None => FetchError::Refused {
                        message: "it does not report the image's size".to_owned(),
                    },
                },
                Err(trouble) => trouble,
            };
            sources.failed(trouble).await?;
        }
    }

    /// The image's first `wanted` bytes, or all of a shorter one, without consuming them.
    async fn peek(&mut self, wanted: usize) -> Result<Bytes, TaskError> {
        let wanted = self.image_bytes.min(wanted as u64) as usize;
        let mut start = Vec::with_capacity(wanted);
        while start.len() < wanted {
            match self.next(wanted - start.len()).await? {
                Received::Bytes(bytes) => start.extend_from_slice(&bytes),
                Received::StartedOver => start.clear(),
            }
        }
        self.peeked = start.into();
        Ok(self.peeked.clone())
    }

    pub(super) fn image_bytes(&self) -> u64 {
        self.image_bytes
    }

    /// The sources and the validator, for further requests for the same image.
    pub(super) fn into_parts(self) -> (Sources, Option<HeaderValue>) {
        (self.sources, self.validator)
    }

    /// The next bytes, at most `limit_bytes`.
    pub(super) async fn next(&mut self, limit_bytes: usize) -> Result<Received, TaskError> {
        if !self.peeked.is_empty() {
            let length = limit_bytes.min(self.peeked.len());
            return Ok(Received::Bytes(self.peeked.split_to(length)));
        }
        loop {
            let trouble = match &mut self.body {
                Some(body) => match body.next_part(limit_bytes).await {
                    Ok(bytes) => {
                        self.received_bytes += bytes.len() as u64;
                        if self.received_bytes > self.received_bytes_max {
                            self.received_bytes_max = self.received_bytes;
                            self.sources.progressed();
                        }
                        return Ok(Received::Bytes(bytes));
                    }
                    Err(cut) => {
                        self.body = None;
                        cut
                    }
                },
                None => match self.reconnect().await {
                    Ok(true) => continue,
                    Ok(false) => return Ok(Received::StartedOver),
                    Err(trouble) => trouble,
                },
            };
            self.sources.failed(trouble).await?;
        }
    }

    /// Reconnects, and returns whether the download resumes at its position.
    async fn reconnect(&mut self) -> Result<bool, FetchError> {
        let rest = (self.received_bytes > 0).then_some(self.received_bytes..u64::MAX);
        let validator = self.validator.as_ref().filter(|_| rest.is_some());
        let body = self.sources.get("", rest, validator).await?;
        if body.total_bytes != Some(self.image_bytes) {
            let message = format!(
                "the image had {} bytes and has {:?} now",
                self.image_bytes, body.total_bytes
            );
            return Err(FetchError::Corrupt { message });
        }
        let goes_on = body.starts_at == self.received_bytes;
        if !goes_on {
            self.received_bytes = 0;
            self.validator = body.validator();
        }
        self.body = Some(body);
        Ok(goes_on)
    }
}

/// A chunk in the pipeline.
struct Part {
    offset_bytes: u64,
    length: usize,
    buffer: AlignedBuffer,
}

impl Part {
    fn bytes(&self) -> &[u8] {
        &self.buffer[..self.length]
    }
}

enum Fed {
    Whole,
    StartedOver,
}

/// The hashing and writing threads, and their buffer pool.
struct Stages {
    parts: mpsc::Sender<Part>,
    free: mpsc::Receiver<AlignedBuffer>,
    hashing: JoinHandle<Result<Digest, TaskError>>,
    writing: JoinHandle<Result<Vec<Part>, TaskError>>,
}

impl Stages {
    fn start(
        target: &Arc<Target>,
        algorithm: Algorithm,
        image_bytes: u64,
        meter: &Arc<Meter>,
    ) -> Self {
        let (parts, to_hash) = mpsc::channel(BUFFERS);
        let (hashed, to_write) = mpsc::channel(BUFFERS);
        let (free_in, free) = mpsc::channel(BUFFERS);
        for _ in 0..BUFFERS {
            // The channel is new and has room for all.
            free_in.try_send(AlignedBuffer::new(CHUNK_BYTES)).ok();
        }
        let (target, meter) = (Arc::clone(target), Arc::clone(meter));
        Self {
            parts,
            free,
            hashing: tokio::spawn(blocking(move || Ok(hash(algorithm, to_hash, &hashed)))),
            writing: tokio::spawn(blocking(move || {
                write_parts(&target, image_bytes, to_write, &free_in, &meter)
            })),
        }
    }

    /// Feeds the download into the pipeline.
    async fn feed(&mut self, download: &mut Download) -> Result<Fed, TaskError> {
        let mut offset_bytes = 0;
        while offset_bytes < download.image_bytes {
            let length = (download.image_bytes - offset_bytes).min(CHUNK_BYTES as u64) as usize;
            // A failed thread returns its error when joined.
            let Some(mut buffer) = self.free.recv().await else { return Ok(Fed::Whole) };
            let mut filled = 0;
            while filled < length {
                match download.next(length - filled).await? {
                    Received::Bytes(bytes) => {
                        buffer[filled..filled + bytes.len()].copy_from_slice(&bytes);
                        filled += bytes.len();
                    }
                    Received::StartedOver => return Ok(Fed::StartedOver),
                }
            }
            if self.parts.send(Part { offset_bytes, length, buffer }).await.is_err() {
                return Ok(Fed::Whole);
            }
            offset_bytes += length as u64;
        }
        Ok(Fed::Whole)
    }

    /// The digest of the input, and the chunks that were held back, in order.
    async fn finish(self) -> Result<(Digest, Vec<Part>), TaskError> {
        drop(self.parts);
        let (digest, held) = tokio::join!(self.hashing, self.writing);
        let abnormal = |error: tokio::task::JoinError| TaskError::Internal {
            message: format!("a worker thread failed: {error}"),
        };
        // If both failed, the writer's error is the root cause.
        let held = held.map_err(abnormal)??;
        Ok((digest.map_err(abnormal)??, held))
    }
}

fn hash(
    algorithm: Algorithm,
    mut parts: mpsc::Receiver<Part>,
    hashed: &mpsc::Sender<Part>,
) -> Digest {
    let mut hasher = Hasher::new(algorithm);
    while let Some(part) = parts.blocking_recv() {
        hasher.update(part.bytes());
        if hashed.blocking_send(part).is_err() {
            break;
        }
    }
    hasher.finish()
}

fn write_parts(
    target: &Target,
    image_bytes: u64,
    mut parts: mpsc::Receiver<Part>,
    free: &mpsc::Sender<AlignedBuffer>,
    meter: &Meter,
) -> Result<Vec<Part>, TaskError> {
    let mut held = Vec::new();
    while let Some(part) = parts.blocking_recv() {
        let end_bytes = part.offset_bytes + part.length as u64;
        if part.offset_bytes == 0 || end_bytes == image_bytes {
            held.push(part);
            continue;
        }
        target.place().write_at(part.bytes(), part.offset_bytes)?;
        meter.add_written(part.offset_bytes, part.length as u64);
        // The buffer is not needed once the download is complete.
        free.blocking_send(part.buffer).ok();
    }
    Ok(held)
}
