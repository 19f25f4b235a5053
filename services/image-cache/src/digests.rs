//! Computes the raw digests that preparations have deferred, from the stored packs.
//!
//! An entry with an empty digest is the only record of this work, so it resumes after a restart.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_image::digest::{Algorithm, Digest};
use bessemer_image::pack::{CHUNK_BYTES, Chunk, ChunkDecoder, ManifestDigest};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::cache::Shared;
use crate::catalogue::Entry;
use crate::error::PrepareError;
use crate::head_start::{HeadStart, Prefix};
use crate::heal;
use crate::prepare::{Job, Phase, Progress};

/// The niceness with which a computation starts, so that deployments of the image come first.
const NICENESS: i32 = 10;

/// The longest time at that niceness. On a busy host, such a thread gets almost no processor time.
const LOW_PRIORITY_LIMIT: Duration = Duration::from_secs(15);

const RETRY_DELAY: Duration = Duration::from_secs(2);

type Subject = (ManifestDigest, Algorithm);

/// The computations in progress. Each channel closes when its computation ends.
#[derive(Debug, Default)]
pub(crate) struct Digests(Mutex<HashMap<Subject, Progress>>);

impl Digests {
    fn lock(&self) -> MutexGuard<'_, HashMap<Subject, Progress>> {
        self.0.lock()
    }
}

/// Starts the computation of an entry's digest in the background, unless the entry has it.
pub(crate) fn start(shared: &Arc<Shared>, entry: &Entry, head_start: Option<HeadStart>) {
    compute(shared, entry, false, head_start);
}

/// Starts or joins the computation for a caller that waits, which raises it to normal priority.
/// Returns `None` if the entry has its digest.
pub(crate) fn join(shared: &Arc<Shared>, entry: &Entry) -> Option<Job> {
    compute(shared, entry, true, None)
}

fn compute(
    shared: &Arc<Shared>,
    entry: &Entry,
    is_awaited: bool,
    head_start: Option<HeadStart>,
) -> Option<Job> {
    if !entry.raw_hash_value.is_empty() {
        return None;
    }
    let subject = (entry.id.parse().ok()?, entry.raw_hash_algo.parse().ok()?);
    let mut running = shared.digests.lock();
    if let Some(progress) = running.get(&subject) {
        return Some(progress.join(is_awaited));
    }
    let progress = Progress::new(false);
    progress.report(Phase::Verifying, 0, entry.raw_bytes);
    let job = progress.join(is_awaited);
    running.insert(subject, progress.clone());
    let this = Arc::clone(shared);
    shared.spawn_task(async move {
        this.stopping()
            .run_until_cancelled(until_recorded(&this, subject, &progress, head_start))
            .await;
        this.digests.lock().remove(&subject);
        // An entry of the same image may have been added after the digest was recorded.
        let entries = this.catalogue.list().into_iter().filter(|_| !this.stopping().is_cancelled());
        entries.for_each(|entry| start(&this, &entry, None));
    });
    Some(job)
}

/// The entry with its digest, after the computation has ended.
pub(crate) fn completed(shared: &Shared, entry: Entry) -> Result<Entry, PrepareError> {
    let is_same = |it: &Entry| it.id == entry.id && it.raw_hash_algo == entry.raw_hash_algo;
    let digests = shared.catalogue.list().into_iter().filter(is_same).map(|it| it.raw_hash_value);
    let raw_hash_value = digests.max().filter(|it| !it.is_empty()).ok_or(PrepareError::Lost)?;
    Ok(Entry { raw_hash_value, ..entry })
}

/// Ends when the digest is in the catalogue, or the image is not.
async fn until_recorded(
    shared: &Arc<Shared>,
    subject: Subject,
    progress: &Progress,
    mut head_start: Option<HeadStart>,
) {
    let (id, _) = subject;
    while let Some(entry) = shared.catalogue.list().into_iter().find(|it| it.id == id.to_string()) {
        let (sender, result) = oneshot::channel();
        let this = Arc::clone(shared);
        let progress = progress.clone();
        let head_start = head_start.take();
        let thread = std::thread::Builder::new().spawn(move || {
            let digest = hash(&this, subject, &progress, head_start, || sender.is_closed());
            sender.send(digest).ok();
        });
        let recorded = async {
            thread?;
            let digest = result.await.map_err(io::Error::other)??;
            let this = Arc::clone(shared);
            // At normal priority, because it holds the catalogue's lock.
            tokio::task::spawn_blocking(move || this.catalogue.set_digest(id, digest)).await?
        };
        let Err(error) = recorded.await else { return };
        tracing::warn!(image.id = %id, %error, "cannot compute the raw digest; retrying");
        if [ErrorKind::InvalidData, ErrorKind::UnexpectedEof, ErrorKind::NotFound]
            .contains(&error.kind())
        {
            heal::start(shared, id, entry);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn hash(
    shared: &Shared,
    (id, algorithm): Subject,
    progress: &Progress,
    head_start: Option<HeadStart>,
    is_cancelled: impl Fn() -> bool + Sync,
) -> io::Result<Digest> {
    let manifest = shared.manifests.get(id, &shared.layout.manifest(id))?;
    let pack = File::open(shared.layout.pack(id))?;
    let mut decoder = ChunkDecoder::new()?;
    let prefix = head_start.and_then(|it| it.finish(&manifest, algorithm));
    let Prefix { mut hasher, chunk_count, .. } = prefix.unwrap_or_else(|| Prefix::empty(algorithm));
    tracing::info!(image.id = %id, done_chunks = chunk_count, "computing the raw digest");
    let zeros = vec![0; CHUNK_BYTES];
    let mut raw = vec![0; CHUNK_BYTES];
    let mut frame = Vec::new();
    let hash_chunk = |chunk: Chunk| {
        if is_cancelled() {
            return Err(ErrorKind::Interrupted.into());
        }
        if chunk.is_zero {
            hasher.update(&zeros[..chunk.raw_bytes]);
        } else {
            frame.resize(chunk.frame_bytes, 0);
            pack.read_exact_at(&mut frame, chunk.frame_offset_bytes)?;
            let decoded = decoder.decode(&manifest, chunk.index, &frame, &mut raw);
            hasher.update(decoded.map_err(|it| io::Error::new(ErrorKind::InvalidData, it))?);
        }
        progress.report(Phase::Verifying, chunk.index.raw_offset_bytes(), manifest.raw_bytes());
        Ok(())
    };
    let deadline = Instant::now() + LOW_PRIORITY_LIMIT;
    let is_urgent = || progress.is_awaited() || Instant::now() >= deadline;
    run_at_low_priority_until(is_urgent, manifest.chunks().skip(chunk_count), hash_chunk)?;
    Ok(hasher.finish())
}

/// Calls `work` for each item in order: at [`NICENESS`] until `is_urgent`, and then in the calling
/// thread. That takes two threads, because an unprivileged one cannot lower its niceness again.
fn run_at_low_priority_until<T>(
    is_urgent: impl Fn() -> bool + Sync,
    mut items: impl Iterator<Item = T> + Send,
    mut work: impl FnMut(T) -> io::Result<()> + Send,
) -> io::Result<()> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            // On Linux this applies to the calling thread alone.
            rustix::process::nice(NICENESS).ok();
            while !is_urgent()
                && let Some(item) = items.next()
            {
                work(item)?;
            }
            Ok::<_, io::Error>(())
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    items.try_for_each(work)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    fn niceness() -> i32 {
        rustix::process::getpriority_process(None).unwrap()
    }

    #[test]
    fn urgent_work_continues_in_order_at_normal_priority() {
        let is_urgent = AtomicBool::new(false);
        let mut seen = Vec::new();
        let work = |item| {
            seen.push((item, niceness()));
            is_urgent.store(item >= 1, Ordering::Relaxed);
            Ok(())
        };
        run_at_low_priority_until(|| is_urgent.load(Ordering::Relaxed), 0..4, work).unwrap();
        let normal = niceness();
        let low = (normal + NICENESS).min(19);
        assert_eq!(seen, [(0, low), (1, low), (2, normal), (3, normal)]);
    }

    #[test]
    fn error_at_low_priority_ends_the_work() {
        let mut calls = 0;
        let work = |_| {
            calls += 1;
            Err(ErrorKind::InvalidData.into())
        };
        let error = run_at_low_priority_until(|| false, 0..4, work).unwrap_err();
        assert_eq!((error.kind(), calls), (ErrorKind::InvalidData, 1));
    }
}
