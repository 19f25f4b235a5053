//! The leader's maintenance of the image caches: peers, pins, names, digests, evictions and copies.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_domain::CommandBody;
use bessemer_domain::site::SiteCommand;
use bessemer_proto::v1::image_maintenance_service_client::ImageMaintenanceServiceClient;
use bessemer_proto::{message, v1};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

use crate::handlers::api::Api;
use crate::handlers::site::inventory::{Inventory, Transfer};
use crate::upstream::image_caches::ImageCaches;

const INTERVAL: Duration = Duration::from_secs(2);

/// How often the caches are asked while one of them computes a digest that a node lacks.
const DIGEST_INTERVAL: Duration = Duration::from_millis(200);

/// A cache that restarts within this time causes no copies.
const GRACE: Duration = Duration::from_secs(30);

/// After a failed copy, other caches are preferred for this long.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Bounds the time for which one command holds up the ledger.
const CHANGES_MAX: usize = 500;

#[derive(Default)]
struct Maintenance {
    /// Since when each cache has been unreachable, by URL.
    down_since: HashMap<String, Instant>,
    /// The copies that the previous round found missing. Caches make the first ones themselves.
    missing: Vec<Transfer>,
    failed_at: HashMap<Transfer, Instant>,
    /// The images and algorithms whose digests a cache is still computing.
    digests: BTreeSet<(String, String)>,
    /// At most one batch of copies, which returns those that failed.
    copying: JoinSet<Vec<Transfer>>,
}

pub(crate) async fn run(api: Arc<Api>) {
    let mut leadership = api.ledger.leadership();
    while leadership.wait_for(|leads| *leads).await.is_ok() {
        let mut maintenance = Maintenance::default();
        while api.is_leader() {
            // A deposed leader must not send old pins.
            if !api.image_caches().all.is_empty() && api.ledger.catch_up().await.is_ok() {
                maintenance.round(&api).await;
            }
            maintenance.await_digests(&api, Instant::now() + INTERVAL).await;
        }
    }
}

impl Maintenance {
    async fn round(&mut self, api: &Api) {
        let caches = api.image_caches();
        let inventory = Inventory::collect(&caches, Some(&api.ledger.state())).await;
        let mut changes = inventory.reports();
        changes.truncate(CHANGES_MAX);
        changes.extend(finish_evictions(&caches, &inventory).await);
        if let Err(error) = api.report_site(changes).await {
            tracing::warn!(%error, "cannot record image names and pins");
        }

        self.digests = api.ledger.state().images_without_digest();
        self.record_digests(api, &inventory).await;
        self.down_since.retain(|url, _| inventory.errors.contains_key(url));
        for url in inventory.errors.keys() {
            self.down_since.entry(url.clone()).or_insert_with(Instant::now);
        }
        if let Some(Ok(failed)) = self.copying.try_join_next() {
            self.failed_at.extend(failed.into_iter().map(|it| (it, Instant::now())));
        }
        self.failed_at.retain(|_, at| at.elapsed() < RETRY_DELAY);
        let missing = inventory.transfers(|it| self.failed_at.contains_key(it));
        let mut due = std::mem::replace(&mut self.missing, missing);
        due.retain(|transfer| self.missing.contains(transfer));
        if self.copying.is_empty() && self.down_since.values().all(|at| at.elapsed() > GRACE) {
            self.copying.spawn(copy(caches, due));
        }
    }

    /// Waits until `end`, and meanwhile records each digest as soon as a cache has it.
    async fn await_digests(&mut self, api: &Api, end: Instant) {
        while !self.digests.is_empty() && Instant::now() + DIGEST_INTERVAL < end {
            sleep(DIGEST_INTERVAL).await;
            let inventory = Inventory::collect(&api.image_caches(), None).await;
            self.record_digests(api, &inventory).await;
        }
        sleep_until(end.into()).await;
    }

    /// Records the raw digests that caches have computed after a deployment got its image.
    async fn record_digests(&mut self, api: &Api, inventory: &Inventory) {
        for (image, algorithm) in std::mem::take(&mut self.digests) {
            let cached = inventory.caches.values().flat_map(|cache| &cache.images);
            let copies = cached.filter(|it| it.id == image && it.raw_hash_algo == algorithm);
            // A copy that has the digest sorts after those that lack it.
            match copies.map(|it| it.raw_hash_value.clone()).max() {
                None => {}
                Some(digest) if digest.is_empty() => drop(self.digests.insert((image, algorithm))),
                Some(digest) => {
                    let command = CommandBody::RecordImageDigest { image, algorithm, digest };
                    if let Err(error) = api.submit(api.own_caller(), command).await {
                        tracing::warn!(%error, "cannot record an image's digest");
                    }
                }
            }
        }
    }
}

async fn copy(caches: ImageCaches, transfers: Vec<Transfer>) -> Vec<Transfer> {
    let mut failed = Vec::new();
    for transfer in transfers {
        let Some(cache) = caches.all.iter().find(|it| it.url == transfer.to) else { continue };
        let request =
            message!(v1::CopyImageRequest { key: transfer.key.clone(), id: transfer.id.clone() });
        let copy = |channel| async move {
            ImageMaintenanceServiceClient::new(channel).copy_image(request).await
        };
        if let Err(status) = caches.call(cache, copy).await {
            tracing::warn!(
                image.id = transfer.id,
                cache = cache.url,
                error = status.message(),
                "cannot copy an image"
            );
            failed.push(transfer);
        }
    }
    failed
}

/// Repeats evictions for the caches that were down, unless the image is wanted again.
async fn finish_evictions(caches: &ImageCaches, inventory: &Inventory) -> Vec<SiteCommand> {
    let mut finished = Vec::new();
    for (image, urls) in &caches.site.pending_evictions {
        let holders = inventory.holders(image);
        let is_wanted =
            caches.site.is_pinned(image) || holders.iter().any(|it| !urls.contains(*it));
        if !is_wanted && !holders.is_empty() {
            let mut late = caches.clone();
            late.all.retain(|cache| urls.contains(&cache.url));
            late.evict(image, true).await;
            continue;
        }
        for cache in urls.iter().filter(|url| is_wanted || !inventory.errors.contains_key(*url)) {
            finished
                .push(SiteCommand::FinishEviction { image: image.clone(), cache: cache.clone() });
        }
    }
    finished
}
