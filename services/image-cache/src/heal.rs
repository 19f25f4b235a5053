//! Repairs a pack's damaged frames from the image's source.
//!
//! A frame that does not match the manifest is never served. The source is fetched and verified,
//! and the damaged chunks are re-encoded and checked against the manifest. An image that cannot be
//! repaired is dropped, so that the next preparation rebuilds it. Its readers get the reason,
//! unless preparing it again suffices. While the source is unreachable, intact frames are still
//! served and each read of a damaged one retries the repair, up to a deadline.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_image::digest::Digest;
use bessemer_image::pack::ManifestDigest;
use bessemer_image::permit::masked;
use parking_lot::Mutex;
use tonic::Code;
use url::Url;

use crate::cache::Shared;
use crate::catalogue::{Entry, Key};
use crate::decode::{Answer, Work, frame_is_whole};
use crate::durable;
use crate::error::PrepareError;
use crate::fetch::{open_source, whole};
use crate::prepare::{Preparation, Progress, download_whole};
use crate::request::{Request, Source};

/// The number of failed repairs remembered, so that agents get the reason after the image is
/// dropped. A few dozen cover all deployments in progress.
const FAILURES_KEPT: usize = 64;

/// How long repairs may fail transiently while readers wait. After that, the source counts as gone.
const HEALING_PATIENCE: Duration = Duration::from_secs(600);

/// Why an image was given up.
#[derive(Clone, Debug)]
pub(crate) struct GivenUp {
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

/// The state of an image's repair.
#[derive(Debug)]
enum Healing {
    InProgress,
    /// Failing transiently since `first_at`.
    Failed {
        first_at: Instant,
        last_at: Instant,
    },
    GivenUp(GivenUp),
}

/// Healings in progress and those that failed.
#[derive(Debug, Default)]
pub(crate) struct Healer(Mutex<HashMap<ManifestDigest, Healing>>);

impl Healer {
    /// Why an image was given up, if it was.
    pub(crate) fn given_up(&self, id: ManifestDigest) -> Option<GivenUp> {
        match self.0.lock().get(&id) {
            Some(Healing::GivenUp(given_up)) => Some(given_up.clone()),
            Some(Healing::InProgress | Healing::Failed { .. }) | None => None,
        }
    }

    /// Marks a repair as in progress and returns the previous state.
    fn begin(&self, id: ManifestDigest) -> Option<Healing> {
        self.0.lock().insert(id, Healing::InProgress)
    }

    fn end(&self, id: ManifestDigest, failure: Option<Healing>) {
        let mut healings = self.0.lock();
        healings.remove(&id);
        if let Some(failure) = failure {
            if healings.len() >= FAILURES_KEPT {
                healings.retain(|_, healing| matches!(healing, Healing::InProgress));
            }
            healings.insert(id, failure);
        }
    }
}

/// Why a healing failed.
#[derive(Debug, thiserror::Error)]
enum HealError {
    #[error("the source cannot be fetched again: {0}")]
    Source(#[from] PrepareError),
    #[error("the pack cannot be repaired: {0}")]
    Pack(#[from] io::Error),
    #[error(
        "chunk {index} of the source, encoded again, differs from the original: the source or zstd changed"
    )]
    Different { index: u64 },
    #[error("its source needs a pull secret, which is not stored; prepare the image again")]
    PullSecret,
    #[error("it is a file that is stored unchanged, which the next request fetches again")]
    Verbatim,
}

impl HealError {
    /// Whether a retry may succeed.
    fn is_transient(&self) -> bool {
        match self {
            // A bug would recur.
            Self::Source(PrepareError::Lost)
            | Self::Pack(_)
            | Self::Different { .. }
            | Self::PullSecret
            | Self::Verbatim => false,
            // A full disk is not transient: readers would be asked to retry forever.
            Self::Source(error) => error.code() == Code::Unavailable,
        }
    }

    /// The error for later readers, or `None` if preparing the image again suffices.
    fn verdict(&self) -> Option<GivenUp> {
        let reason = match self {
            Self::Source(error) => error.reason(),
            Self::Pack(_) => "STORAGE_FAILED",
            Self::Different { .. } | Self::PullSecret | Self::Verbatim => return None,
        };
        Some(GivenUp { reason, message: self.to_string() })
    }
}

/// Starts healing an image, unless that is in progress.
pub(crate) fn start(shared: &Arc<Shared>, id: ManifestDigest, entry: Entry) {
    let failing_since = match shared.healer.begin(id) {
        Some(Healing::InProgress) => return,
        // Waiting readers retry within seconds, so an older failure is unrelated.
        Some(Healing::Failed { first_at, last_at }) if last_at.elapsed() < HEALING_PATIENCE => {
            Some(first_at)
        }
        Some(Healing::Failed { .. } | Healing::GivenUp(_)) | None => None,
    };
    tracing::warn!(image.id = %id, "image is damaged, healing it");
    let this = Arc::clone(shared);
    shared.spawn_task(async move {
        let healing = Arc::clone(&this);
        // In a task of its own, so that a panic does not leave the healing in progress for ever.
        let healed = tokio::spawn(async move {
            tokio::select! {
                healed = heal(&healing, id, &entry) => Some(healed),
                () = healing.stopping().cancelled_owned() => None,
            }
        });
        let healed = healed.await.unwrap_or(Some(Err(HealError::Source(PrepareError::Lost))));
        let is_worth_waiting =
            failing_since.is_none_or(|first_at| first_at.elapsed() < HEALING_PATIENCE);
        let failure = match healed {
            // The cache stops.
            None => None,
            Some(Ok(frames)) => {
                tracing::info!(image.id = %id, frames, "image healed");
                None
            }
            Some(Err(error)) if error.is_transient() && is_worth_waiting => {
                let error = masked(&error.to_string());
                tracing::warn!(image.id = %id, error, "image not healed yet");
                let last_at = Instant::now();
                Some(Healing::Failed { first_at: failing_since.unwrap_or(last_at), last_at })
            }
            Some(Err(error)) => {
                let told = masked(&error.to_string());
                tracing::error!(image.id = %id, error = told, "image cannot be healed, dropped");
                let dropping = Arc::clone(&this);
                let dropped =
                    tokio::task::spawn_blocking(move || dropping.catalogue.drop_image(id));
                if let Ok(Err(error)) = dropped.await {
                    tracing::error!(image.id = %id, %error, "cannot drop image");
                }
                error.verdict().map(Healing::GivenUp)
            }
        };
        this.healer.end(id, failure);
    });
}

/// Verifies all frames, starts a repair if needed, and returns the number of damaged frames. After
/// each frame, `progress` receives the checked bytes and the damage count, and returns whether to
/// continue.
pub(crate) fn verify(
    shared: &Arc<Shared>,
    id: ManifestDigest,
    entry: &Entry,
    mut progress: impl FnMut(u64, u64) -> bool,
) -> io::Result<u64> {
    let manifest = shared.manifests.get(id, &shared.layout.manifest(id))?;
    let pack = File::open(shared.layout.pack(id))?;
    let mut damaged = 0;
    for chunk in manifest.chunks() {
        damaged += u64::from(!frame_is_whole(&manifest, &pack, &chunk));
        if !progress(chunk.frame_offset_bytes + chunk.frame_bytes as u64, damaged) {
            break;
        }
    }
    if damaged > 0 {
        start(shared, id, entry.clone());
    }
    Ok(damaged)
}

/// Repairs an image and returns the number of re-encoded frames.
async fn heal(shared: &Arc<Shared>, id: ManifestDigest, entry: &Entry) -> Result<usize, HealError> {
    if entry.needs_pull_secret {
        return Err(HealError::PullSecret);
    }
    let mut request = Request::try_new(entry.spec.clone(), entry.name.clone(), true)?;
    request.is_anonymous = entry.is_anonymous;
    if request.is_verbatim {
        return Err(HealError::Verbatim);
    }
    let expected = entry.source_digest.as_deref().and_then(|digest| Digest::parse(digest).ok());
    let key = Key::of(&["heal", &entry.id]);
    let staged = shared.layout.staged(&key, "source");
    let preparation = Arc::new(Preparation {
        shared: Arc::clone(shared),
        origins: request.origins(&shared.origins())?,
        request,
        key,
        expected,
        level: entry.compression_level,
        progress: Progress::new(true),
        head_start: Default::default(),
    });
    let source = match &preparation.request.source {
        Source::File(path) => {
            let path = path.clone();
            preparation.blocking(move |this| open_source(&this.shared, &path)).await?
        }
        Source::Http(url) => download_source(&preparation, url, &staged).await?,
        Source::Oci(reference) => {
            download_source(&preparation, &preparation.blob_url(reference), &staged).await?
        }
    };
    let work = Work::Repair {
        pack: shared.layout.pack(id),
        manifest: shared.layout.manifest(id),
        format: entry.source_format.parse().map_err(io::Error::other)?,
    };
    let growth = whole(&source)?;
    match preparation.run_decoder(work, source, growth).await? {
        Answer::Repaired { frames } => Ok(frames),
        Answer::Different { index } => Err(HealError::Different { index }),
        Answer::Converted { .. } | Answer::Examined { .. } => Err(PrepareError::Lost.into()),
    }
}

async fn download_source(
    preparation: &Arc<Preparation>,
    url: &Url,
    staged: &Path,
) -> Result<File, HealError> {
    let file = File::options().read(true).write(true).create(true).truncate(true).open(staged);
    let file = file.map_err(|source| PrepareError::storage("write", staged, source))?;
    // Unlink the file, so that its space is freed on close.
    durable::remove(staged)?;
    let source = file.try_clone()?;
    download_whole(preparation, url, file).await?;
    Ok(source)
}
