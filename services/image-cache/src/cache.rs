//! The cache itself: finds prepared images and starts preparations.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_image::permit::{PermitKey, masked};
use bessemer_proto::v1;
use bessemer_runtime::config::Reloaded;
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
use crate::site_sources::SiteSources;
use crate::slots::Slots;
use crate::uploads::Uploads;

/// A project's preparation ends after this time without a caller. A conductor that takes over asks
/// again within it.
const ABANDON_AFTER: Duration = Duration::from_secs(15);

/// State shared by all parts of the cache.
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
    pub(crate) sources: SiteSources,
    pub(crate) replicas: Replicas,
    pub(crate) shares: Shares,
    /// The keys that verify permits. If empty, reads need no permit.
    pub(crate) permit_keys: Vec<Reloaded<PermitKey>>,
    pub(crate) metrics: Metrics,
    pub(crate) jobs: Jobs,
    slots: Slots,
    tasks: TaskTracker,
    cancelled: CancellationToken,
}

impl Shared {
    pub(crate) fn open(
        config: Config,
        base_url: String,
        origins: Origins,
        replicas: Replicas,
        permit_keys: Vec<Reloaded<PermitKey>>,
        cancelled: CancellationToken,
    ) -> std::io::Result<Arc<Self>> {
        let layout = Layout::open(&config.data_dir)?;
        let catalogue = Catalogue::open(layout.clone(), Retention::new(&config))?;
        // The limits may have been lowered since the last run.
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
            slots: Slots::default(),
            tasks: TaskTracker::new(),
            sources: SiteSources::open(&config, origins),
            config,
            base_url,
            layout,
            replicas,
            shares,
            permit_keys,
            cancelled,
        }))
    }

    pub(crate) fn origins(&self) -> Arc<Origins> {
        self.sources.origins()
    }

    /// Finds a prepared image, joins a preparation in progress, or starts one at zstd `level`.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        mut request: Request,
        level: i32,
    ) -> Result<Joined, PrepareError> {
        let origins = request.origins(&self.origins())?;
        let (key, expected) = resolve::key(self, &mut request, &origins).await?;
        let this = Arc::clone(self);
        // Looking up an entry may write it (name, time of use).
        let join = move || {
            let mut lookup = Lookup::Joined;

            let joined =
                this.jobs.join_or(&key, request.is_awaited, request.access.project(), || {
                    let found = this.catalogue.use_key(&key, request.access.project()).map_err(
                        |source| PrepareError::storage("write", this.layout.entry(&key), source),
                    )?;
                    if let Some(entry) = found {
                        this.spread(&entry, &request);
                        lookup = Lookup::Hit;
                        return Ok(Begun::Prepared(Box::new(entry)));
                    }
                    lookup = Lookup::Miss;
                    let progress =
                        Progress::new(request.is_awaited).for_project(request.access.project());
                    this.spawn(Preparation {
                        shared: Arc::clone(&this),
                        request: request.clone(),
                        origins,
                        key: key.clone(),
                        expected,
                        level,
                        progress: progress.clone(),
                        head_start: Default::default(),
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
            // Use a separate task, so that a panic becomes an error outcome.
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
        let is_download = !matches!(preparation.request.source, Source::File(_));
        let run = async {
            let slot = self.slots.acquire(preparation.request.access.project(), &progress);
            let slot = progress.abandoned().run_until_cancelled(slot).await;
            let slot = slot.ok_or(PrepareError::Lost)?;
            drop(waiting);
            progress.report(Phase::Resolving, 0, 0);
            let _running = self.metrics.running();
            tokio::select! {
                entry = preparation.run() => entry,
                () = slot.hold(&progress, is_download) => Err(PrepareError::Lost),
            }
        };
        tokio::select! {
            entry = Box::pin(run) => entry,
            () = progress.abandon_after(ABANDON_AFTER) => Err(PrepareError::Lost),
            () = self.cancelled.cancelled() => Err(PrepareError::Lost),
        }
    }

    /// Replicates an image to peers, unless they have it or the request is itself a replication.
    pub(crate) fn spread(self: &Arc<Self>, entry: &Entry, request: &Request) {
        // Without a digest, the same path may name other content on a peer.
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

    /// The image as returned to clients, with this cache's URL first.
    pub(crate) fn image(&self, entry: &Entry) -> v1::Image {
        let mut image = entry.to_proto(&self.base_url);
        image.urls.extend(self.replicas.holders_of(&entry.id));
        image
    }

    /// Drops old images and downloads periodically, until the cache stops.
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
