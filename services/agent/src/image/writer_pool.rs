//! The threads that turn frames into chunks on the disk. Each has a decoder and an aligned buffer
//! of its own, so decoding, checking and writing of different chunks overlap.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_image::pack::{CHUNK_BYTES, Chunk, ChunkDecoder, ChunkIndex, ChunkRefused, Manifest};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::plan;
use super::slots::{SLOTS, Slot};
use crate::disk::{AlignedBuffer, DiskError, OpenDisk};
use crate::task::{Meter, TaskError};

/// Threads: enough writes of 1 MiB in flight for a fast disk, and at 1.3 MiB each (buffer, decoder)
/// little memory. Twice as many write no faster.
const THREADS: u64 = 4;

/// A task can stop only between two operations that zero the disk. They have this size at first,
/// and grow while they take less than [`ZERO_STEP_TIME`].
const ZERO_STEP_BYTES: u64 = 64 << 20;
const ZERO_STEP_TIME: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy)]
pub(super) enum Job {
    /// Decode the slot's frame, check it, and write it unless it holds a partition table. `source`
    /// is the sender.
    Write { index: ChunkIndex, source: usize },
    /// Make a range of the disk zero.
    Zero { offset_bytes: u64, length_bytes: u64 },
    /// Read a chunk back and check it.
    Check { index: ChunkIndex },
    /// Check the raw bytes in the slot, and write them if they match the chunk's digest.
    Put { index: ChunkIndex },
}

#[derive(Debug)]
pub(super) enum Outcome {
    /// The range was zeroed.
    Zeroed,
    /// The disk holds the chunk.
    Written {
        index: ChunkIndex,
    },
    /// The chunk is verified, and held back to be written last.
    Held {
        index: ChunkIndex,
        raw: AlignedBuffer,
    },
    /// The frame failed verification. Nothing was written.
    Refused {
        refused: ChunkRefused,
        source: usize,
    },
    /// The data on the disk matches the chunk.
    Right {
        index: ChunkIndex,
        bytes: u64,
    },
    /// The data on the disk differs or is unreadable.
    Wrong,
    Failed(DiskError),
}

/// The writer threads and their job queue.
#[derive(Debug)]
pub(super) struct WriterPool {
    jobs: mpsc::Sender<(Slot, Job)>,
    reports: mpsc::Receiver<Outcome>,
    threads: JoinSet<Result<(), TaskError>>,
    under_way: usize,
}

impl WriterPool {
    /// Starts threads that write chunks of `manifest` to `disk`, and report verified bytes to
    /// `meter`.
    pub(super) fn start(
        disk: &Arc<OpenDisk>,
        manifest: &Arc<Manifest>,
        meter: &Arc<Meter>,
    ) -> Self {
        let (jobs, queue) = mpsc::channel(SLOTS);
        let (reports_in, reports) = mpsc::channel(SLOTS);
        let queue = Arc::new(Mutex::new(queue));
        let mut threads = JoinSet::new();
        for _ in 0..THREADS.min(manifest.chunk_count()) {
            let (disk, manifest, meter) =
                (Arc::clone(disk), Arc::clone(manifest), Arc::clone(meter));
            let (queue, reports) = (Arc::clone(&queue), reports_in.clone());
            threads
                .spawn_blocking(move || Worker::new(disk, manifest, meter)?.work(&queue, &reports));
        }
        Self { jobs, reports, threads, under_way: 0 }
    }

    /// Whether any job is queued or being done.
    pub(super) fn is_busy(&self) -> bool {
        self.under_way > 0
    }

    pub(super) async fn submit(&mut self, slot: Slot, job: Job) -> Result<(), TaskError> {
        self.under_way += 1;
        // The queue has room for one job per slot. Sending fails only if the threads have exited.
        self.jobs.send((slot, job)).await.map_err(|_| gone("its queue is closed"))
    }

    /// The next outcome, or `None` if no job is pending. Cancel-safe.
    pub(super) async fn outcome(&mut self) -> Result<Option<Outcome>, TaskError> {
        if !self.is_busy() {
            return Ok(None);
        }
        tokio::select! {
            biased;
            Some(outcome) = self.reports.recv() => {
                self.under_way -= 1;
                Ok(Some(outcome))
            }
            // A thread exits before the queue closes only if it has failed.
            ended = self.threads.join_next() => match ended {
                Some(Ok(Err(error))) => Err(error),
                Some(Err(abnormal)) => Err(gone(&abnormal.to_string())),
                Some(Ok(Ok(()))) | None => Err(gone("it left")),
            },
        }
    }

    /// Discards queued jobs and waits for writes in flight.
    pub(super) async fn shut_down(mut self) {
        self.reports.close();
        drop(self.jobs);
        while self.threads.join_next().await.is_some() {}
    }
}

fn gone(why: &str) -> TaskError {
    TaskError::Internal { message: format!("a writer thread exited: {why}") }
}

/// The next job. The lock is held while waiting, by one thread, and not while working.
fn next_of(queue: &Mutex<mpsc::Receiver<(Slot, Job)>>) -> Option<(Slot, Job)> {
    queue.lock().blocking_recv()
}

struct Worker {
    disk: Arc<OpenDisk>,
    manifest: Arc<Manifest>,
    meter: Arc<Meter>,
    decoder: ChunkDecoder,
    raw: AlignedBuffer,
}

impl Worker {
    fn new(
        disk: Arc<OpenDisk>,
        manifest: Arc<Manifest>,
        meter: Arc<Meter>,
    ) -> Result<Self, TaskError> {
        let decoder = ChunkDecoder::new().map_err(|error| TaskError::Internal {
            message: format!("cannot create a decoder: {error}"),
        })?;
        Ok(Self { disk, manifest, meter, decoder, raw: AlignedBuffer::new(CHUNK_BYTES) })
    }

    fn work(
        mut self,
        queue: &Mutex<mpsc::Receiver<(Slot, Job)>>,
        reports: &mpsc::Sender<Outcome>,
    ) -> Result<(), TaskError> {
        // `reports` closes when the task ends. Queued jobs are then skipped.
        while !reports.is_closed()
            && let Some((slot, job)) = next_of(queue)
            && !reports.is_closed()
        {
            let outcome = self.perform(slot, job, reports).unwrap_or_else(Outcome::Failed);
            if reports.blocking_send(outcome).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn perform(
        &mut self,
        slot: Slot,
        job: Job,
        reports: &mpsc::Sender<Outcome>,
    ) -> Result<Outcome, DiskError> {
        match job {
            Job::Write { index, source } => self.write(index, slot, source),
            Job::Zero { offset_bytes, length_bytes } => {
                self.zero(offset_bytes..offset_bytes + length_bytes, || reports.is_closed())
            }
            Job::Check { index } => Ok(self.check(index)),
            Job::Put { index } => self.put(index, &slot.frame),
        }
    }

    fn write(
        &mut self,
        index: ChunkIndex,
        slot: Slot,
        source: usize,
    ) -> Result<Outcome, DiskError> {
        let decoded = self.decoder.decode(&self.manifest, index, &slot.frame, &mut self.raw);
        // The next frame is fetched while the disk writes.
        drop(slot);
        match decoded {
            Ok(raw) if plan::holds_table(&self.manifest, index) => {
                Ok(Outcome::Held { index, raw: AlignedBuffer::copy_of(raw) })
            }
            Ok(raw) => {
                self.disk.write_at(raw, index.raw_offset_bytes())?;
                self.meter.add_written(index.raw_offset_bytes(), raw.len() as u64);
                Ok(Outcome::Written { index })
            }
            Err(refused) => Ok(Outcome::Refused { refused, source }),
        }
    }

    fn zero(
        &self,
        mut range: Range<u64>,
        is_stopped: impl Fn() -> bool,
    ) -> Result<Outcome, DiskError> {
        let mut step_bytes = ZERO_STEP_BYTES;
        while !range.is_empty() && !is_stopped() {
            let length_bytes = step_bytes.min(range.end - range.start);
            let began = Instant::now();
            self.disk.zero(range.start, length_bytes)?;
            self.meter.add_written(range.start, length_bytes);
            range.start += length_bytes;
            let is_fast = began.elapsed() < ZERO_STEP_TIME;
            step_bytes = if is_fast { 4 * length_bytes } else { ZERO_STEP_BYTES };
        }
        Ok(Outcome::Zeroed)
    }

    fn check(&mut self, index: ChunkIndex) -> Outcome {
        let Some(chunk) = self.manifest.chunk(index) else { return Outcome::Wrong };
        let raw = &mut self.raw[..chunk.raw_bytes];
        let is_right = self.disk.could_read_at(raw, index.raw_offset_bytes())
            && self.manifest.verify_raw(index, raw).is_ok();
        if is_right { self.right(&chunk) } else { Outcome::Wrong }
    }

    fn put(&mut self, index: ChunkIndex, content: &[u8]) -> Result<Outcome, DiskError> {
        let Some(chunk) = self.manifest.chunk(index) else { return Ok(Outcome::Wrong) };
        let raw = &mut self.raw[..chunk.raw_bytes];
        raw.copy_from_slice(&content[..chunk.raw_bytes]);
        if self.manifest.verify_raw(index, raw).is_err() {
            return Ok(Outcome::Wrong);
        }
        self.disk.write_at(raw, index.raw_offset_bytes())?;
        Ok(self.right(&chunk))
    }

    fn right(&self, chunk: &Chunk) -> Outcome {
        let bytes = chunk.raw_bytes as u64;
        self.meter.add_written(chunk.index.raw_offset_bytes(), bytes);
        Outcome::Right { index: chunk.index, bytes }
    }
}
