//! The cache itself: finds prepared images and starts preparations.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_image::permit::{PermitKey, masked};
use bessemer_proto::v1;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::catalogue::{Catalogue, Entry};
use crate::config::Config;
use crate::digests::Digests;
use crate::error::PrepareError;
use crate::fetch::Origins;
use crate::heal::Healer;
use crate::layout::Layout;
use crate::manifests::Manifests;
use crate::metrics::{Lookup, Metrics};
use crate::prepare::{Begun, Jobs, Joined, Phase, Preparation, Progress};
use crate::replicas::Replicas;
use crate::request::{Request, Source};
use crate::resolve;
use crate::retention::Retention;
use crate::serve::{BlockLists, Shares};
use crate::uploads::Uploads;

/// Preparations at once. Each uses all cores; the second one fills the gaps in which the first
/// waits for its source. More would only make all of them later.
const MAX_PREPARATIONS: usize = 2;

/// Of these, how many may be of images that nobody waits for, which takes long. The rest is for deployments that wait.
const MAX_PREFETCHES: usize = MAX_PREPARATIONS - 1;

/// A download that gains less than this within [`SLOW_INTERVAL`] waits for its origin, not for a processor. It gives its slot
/// to the next image.
const SLOW_BYTES: u64 = 4 << 20;
const SLOW_INTERVAL: Duration = Duration::from_secs(3);

/// Slow downloads that run beside the other preparations. Each holds a few threads and a connection.
const MAX_SLOW_DOWNLOADS: usize = 64;

/// What all parts of the cache work on.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) base_url: String,
    pub(crate) layout: Layout,
    pub(crate) catalogue: Catalogue,
    pub(crate) manifests: Manifests,
    pub(crate) block_lists: Arc<BlockLists>,
    pub(crate) healer: Healer,
    pub(crate) digests: Digests,
    pub(crate) uploads: Uploads,
    pub(crate) origins: Arc<Origins>,
    pub(crate) replicas: Replicas,
    pub(crate) shares: Shares,
    /// What permits to read may be signed with; without any, everybody may read.
    pub(crate) permit_keys: Vec<PermitKey>,
    pub(crate) metrics: Metrics,
    pub(crate) jobs: Jobs,
    slots: Semaphore,
    prefetch_slots: Semaphore,
    slow_slots: Semaphore,
    tasks: TaskTracker,
    cancelled: CancellationToken,
}

impl Shared {
    pub(crate) fn open(
        config: Config,
        base_url: String,
        origins: Origins,
        replicas: Replicas,
        permit_keys: Vec<PermitKey>,
        cancelled: CancellationToken,
    ) -> std::io::Result<Arc<Self>> {
        let layout = Layout::open(&config.data_dir)?;
        let catalogue = Catalogue::open(layout.clone(), Retention::new(&config))?;
        // The limits may be lower than they were.
        catalogue.sweep()?;
        let shares =
            Shares::new(config.send_limit_bytes_per_second, config.client_limit_bytes_per_second);
        Ok(Arc::new(Self {
            catalogue,
            manifests: Manifests::default(),
            block_lists: Arc::default(),
            healer: Healer::default(),
            digests: Digests::default(),
            uploads: Uploads::default(),
            metrics: Metrics::default(),
            jobs: Jobs::default(),
            slots: Semaphore::new(MAX_PREPARATIONS),
            prefetch_slots: Semaphore::new(MAX_PREFETCHES),
            slow_slots: Semaphore::new(MAX_SLOW_DOWNLOADS),
            tasks: TaskTracker::new(),
            config,
            base_url,
            layout,
            origins: Arc::new(origins),
            replicas,
            shares,
            permit_keys,
            cancelled,
        }))
    }

    /// Finds a prepared image, joins a preparation in progress, or starts one, with chunks of a zstd level.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        mut request: Request,
        level: i32,
    ) -> Result<Joined, PrepareError> {
        let origins = request.origins(&self.origins)?;
        let (key, expected) = resolve::key(self, &mut request, &origins).await?;
        let this = Arc::clone(self);
        // Looking up an entry may write it (name, time of use).
        let join = move || {
            let mut lookup = Lookup::Joined;

            let joined = this.jobs.join_or(&key, request.is_awaited, || {
                let found = this.catalogue.use_key(&key).map_err(|source| {
                    PrepareError::storage("write", this.layout.entry(&key), source)
                })?;
                if let Some(entry) = found {
                    this.spread(&entry, &request);
                    lookup = Lookup::Hit;
                    return Ok(Begun::Prepared(Box::new(entry)));
                }
                lookup = Lookup::Miss;
                let progress = Progress::new(request.is_awaited);
                this.spawn(Preparation {
                    shared: Arc::clone(&this),
                    request: request.clone(),
                    origins,
                    key: key.clone(),
                    expected,
                    level,
                    progress: progress.clone(),
                });
                Ok(Begun::Job(progress))
            });
            this.metrics.looked_up(lookup);
            joined
        };
        tokio::task::spawn_blocking(join).await.map_err(|_| PrepareError::Lost)?
    }

    fn spawn(self: &Arc<Self>, preparation: Preparation) {
        let this = Arc::clone(self);
        let (key, request) = (preparation.key.clone(), preparation.request.clone());
        let progress = preparation.progress.clone();
        self.tasks.spawn(async move {
            let begun = Instant::now();
            // In a task of its own, so that a panic is an outcome too.
            let run = this.tasks.spawn(Arc::clone(&this).run(preparation));
            let outcome = run.await.unwrap_or(Err(PrepareError::Lost));
            match &outcome {
                Ok(entry) => this.spread(entry, &request),
                Err(error) => {
                    let (reason, error) = (error.reason(), masked(&error.to_string()));
                    tracing::warn!(error, reason, "image not prepared");
                }
            }
            this.metrics.prepared(&outcome, begun);
            this.jobs.finish(&key, &progress, outcome);
        });
    }

    async fn run(self: Arc<Self>, preparation: Preparation) -> Result<Entry, PrepareError> {
        resolve::warn_of_md5(&preparation.request, preparation.expected);
        let waiting = self.metrics.waiting();
        let progress = preparation.progress.clone();
        progress.report(Phase::Queued, 0, 0);
        // A deployment may come to want what was to be prepared ahead, and is not to wait for other such images.
        let prefetch_slot = tokio::select! {
            biased;
            () = progress.awaited() => None,
            slot = self.prefetch_slots.acquire() => Some(slot),
        };
        let Ok(slot) = self.slots.acquire().await else { return Err(PrepareError::Lost) };
        drop(waiting);
        progress.report(Phase::Resolving, 0, 0);
        let _running = self.metrics.running();
        let is_download = !matches!(preparation.request.source, Source::File(_));
        let hold_slot = async {
            let slots = (prefetch_slot, slot);
            let _slow_slot = if is_download {
                progress.slower_than(SLOW_BYTES, SLOW_INTERVAL).await;
                let slow_slot = self.slow_slots.acquire().await;
                drop(slots);
                Some(slow_slot)
            } else {
                None
            };
            self.cancelled.cancelled().await;
        };
        tokio::select! {
            entry = preparation.run() => entry,
            () = hold_slot => Err(PrepareError::Lost),
        }
    }

    /// Has peers copy an image, unless they have it or it is itself a copy for one of them.
    pub(crate) fn spread(self: &Arc<Self>, entry: &Entry, request: &Request) {
        // Without a digest a local file means something else on another machine.
        let is_elsewhere_too = entry.source_digest.is_some();
        if !request.is_copy && is_elsewhere_too && self.replicas.wants_copies(&entry.id) {
            let (this, entry) = (Arc::clone(self), entry.clone());
            let request = request.clone();
            self.tasks.spawn(async move {
                tokio::select! {
                    () = this.replicas.spread(&entry, &request) => {}
                    () = this.cancelled.cancelled() => {}
                }
            });
        }
    }

    /// What clients are told of an image: where it can be had, here first.
    pub(crate) fn image(&self, entry: &Entry) -> v1::Image {
        let mut image = entry.to_proto(&self.base_url);
        image.urls.extend(self.replicas.holders_of(&entry.id));
        image
    }

    /// Drops old images and downloads every now and then, until the cache stops.
    pub(crate) async fn keep_sweeping(self: Arc<Self>) {
        let interval = Retention::new(&self.config).sweep_interval();
        while self.cancelled.run_until_cancelled(tokio::time::sleep(interval)).await.is_some() {
            let this = Arc::clone(&self);
            let swept = tokio::task::spawn_blocking(move || {
                this.layout.drop_old_downloads()?;
                this.catalogue.sweep()
            });
            if let Ok(Err(error)) = swept.await {
                tracing::warn!(%error, "cannot drop old images and downloads");
            }
        }
    }

    /// Ends all preparations and waits for them.
    pub(crate) async fn close(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    pub(crate) fn spawn_task(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    pub(crate) fn stopping(&self) -> CancellationToken {
        self.cancelled.clone()
    }
}
