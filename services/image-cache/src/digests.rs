//! Computes the raw digests that preparations have deferred, from the stored packs.
//!
//! An entry with an empty digest is the only record of this work, so it resumes after a restart.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_image::digest::{Algorithm, Digest, Hasher};
use bessemer_image::pack::{CHUNK_BYTES, ChunkDecoder, ManifestDigest};
use tokio::sync::oneshot;

use crate::cache::Shared;
use crate::catalogue::Entry;
use crate::error::PrepareError;
use crate::heal;
use crate::prepare::{Job, Phase, Progress};

/// The thread's niceness. Deployments that read the image at the same time come first.
const NICENESS: i32 = 10;

const RETRY_DELAY: Duration = Duration::from_secs(2);

type Subject = (ManifestDigest, Algorithm);

/// The computations in progress. Each channel closes when its computation ends.
#[derive(Debug, Default)]
pub(crate) struct Digests(Mutex<HashMap<Subject, Job>>);

impl Digests {
    fn lock(&self) -> MutexGuard<'_, HashMap<Subject, Job>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts or joins the computation of an entry's digest. `None` if the entry has its digest.
pub(crate) fn compute(shared: &Arc<Shared>, entry: &Entry) -> Option<Job> {
    if !entry.raw_hash_value.is_empty() {
        return None;
    }
    let subject = (entry.id.parse().ok()?, entry.raw_hash_algo.parse().ok()?);
    let mut running = shared.digests.lock();
    if let Some(job) = running.get(&subject) {
        return Some(job.clone());
    }
    let progress = Progress::new(false);
    progress.report(Phase::Verifying, 0, entry.raw_bytes);
    let job = progress.subscribe();
    running.insert(subject, job.clone());
    let this = Arc::clone(shared);
    shared.spawn_task(async move {
        this.stopping().run_until_cancelled(until_recorded(&this, subject, &progress)).await;
        this.digests.lock().remove(&subject);
        // An entry of the same image may have been added after the digest was recorded.
        let entries = this.catalogue.list().into_iter().filter(|_| !this.stopping().is_cancelled());
        entries.for_each(|entry| drop(compute(&this, &entry)));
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
async fn until_recorded(shared: &Arc<Shared>, subject: Subject, progress: &Progress) {
    let (id, _) = subject;
    while let Some(entry) = shared.catalogue.list().into_iter().find(|it| it.id == id.to_string()) {
        let (sender, result) = oneshot::channel();
        let this = Arc::clone(shared);
        let progress = progress.clone();
        // Not a thread of the pool, because a niceness cannot be lowered again.
        let thread = std::thread::Builder::new().spawn(move || {
            // On Linux this applies to the calling thread alone.
            rustix::process::nice(NICENESS).ok();
            let digest = hash(&this, subject, &progress, || sender.is_closed());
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
    is_cancelled: impl Fn() -> bool,
) -> io::Result<Digest> {
    let manifest = shared.manifests.get(id, &shared.layout.manifest(id))?;
    let pack = File::open(shared.layout.pack(id))?;
    let mut decoder = ChunkDecoder::new()?;
    let mut hasher = Hasher::new(algorithm);
    let zeros = vec![0; CHUNK_BYTES];
    let mut raw = vec![0; CHUNK_BYTES];
    let mut frame = Vec::new();
    for chunk in manifest.chunks() {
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
    }
    Ok(hasher.finish())
}
