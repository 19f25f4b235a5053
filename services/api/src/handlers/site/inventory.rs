//! The images of all caches, compared with what the site wants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::ClusterId;
use bessemer_domain::process::rendezvous::preference;
use bessemer_domain::site::{HostState, Site, SiteCommand, ports, settings};
use bessemer_domain::{State, Timestamp};
use bessemer_proto::v1::image_maintenance_service_client::ImageMaintenanceServiceClient;
use bessemer_proto::{message, v1};
use futures::future::join_all;

use crate::upstream::image_caches::{ImageCaches, MESSAGE_BYTES_MAX};
use crate::upstream::within;

const TIMEOUT: Duration = Duration::from_secs(4);

/// The contents of the caches, by URL. `site` is from before they were read.
#[derive(Default)]
pub(crate) struct Inventory {
    pub(crate) caches: BTreeMap<String, v1::CacheInventory>,
    pub(crate) errors: BTreeMap<String, String>,
    pub(crate) site: Arc<Site>,
}

/// A copy that is to be made.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Transfer {
    pub(crate) id: String,
    pub(crate) key: String,
    pub(crate) to: String,
}

/// An image and the caches that have it.
struct Stored<'a> {
    image: &'a v1::CachedImage,
    holders: BTreeSet<&'a str>,
    /// Whether it is pinned, or cannot be prepared again.
    is_essential: bool,
}

impl Inventory {
    /// Reads all caches. With the leader's state, they first apply the site's data.
    pub(crate) async fn collect(caches: &ImageCaches, state: Option<&State>) -> Self {
        let cluster_id = state.and_then(State::cluster_id);
        let deployed = state.map(State::deployed_images).unwrap_or_default();
        let results = join_all(caches.all.iter().map(async |cache| {
            let directive = cluster_id.map(|id| directive(&caches.site, id, &cache.url, &deployed));
            let sync = |channel| async move {
                let client = ImageMaintenanceServiceClient::new(channel);
                client
                    .max_decoding_message_size(MESSAGE_BYTES_MAX)
                    .sync_cache(message!(v1::SyncCacheRequest { directive }))
                    .await
            };
            (cache.url.clone(), within(TIMEOUT, caches.call(cache, sync)).await)
        }))
        .await;
        let mut inventory = Self { site: Arc::clone(&caches.site), ..Self::default() };
        for (url, result) in results {
            match result {
                Ok(content) => drop(inventory.caches.insert(url, content)),
                Err(status) => drop(inventory.errors.insert(url, status.message().to_owned())),
            }
        }
        inventory
    }

    fn stored(&self) -> BTreeMap<&str, Stored<'_>> {
        let mut all = BTreeMap::new();
        for (url, cache) in &self.caches {
            for image in &cache.images {
                let new = || Stored { image, holders: BTreeSet::new(), is_essential: false };
                let stored = all.entry(image.id.as_str()).or_insert_with(new);
                stored.holders.insert(url);
                stored.is_essential |=
                    image.is_upload || image.pinned || self.site.is_pinned(&image.id);
            }
        }
        all
    }

    pub(crate) fn holders(&self, id: &str) -> BTreeSet<&str> {
        self.stored().remove(id).map(|it| it.holders).unwrap_or_default()
    }

    fn is_staying(&self, url: &str) -> bool {
        !self
            .site
            .running_hosts()
            .any(|(_, it)| it.state != HostState::Active && it.url(ports::IMAGE_CACHE) == url)
    }

    fn label<'a>(&'a self, id: &str, fallback: &'a str) -> &'a str {
        self.site.names_of(id).first().copied().unwrap_or(fallback)
    }

    /// The number of further copies that an image needs.
    fn shortfall(&self, stored: &Stored<'_>) -> usize {
        let wanted = stored.holders.iter().map(|url| self.caches[*url].copies).max().unwrap_or(0);
        let staying = stored.holders.iter().filter(|url| self.is_staying(url)).count();
        let is_evicted = self.site.pending_evictions.contains_key(&stored.image.id);
        if is_evicted { 0 } else { (wanted as usize).saturating_sub(staying) }
    }

    /// The names of the images that have too few copies.
    pub(crate) fn short_of_copies(&self) -> Vec<&str> {
        let short = self.stored().into_values().filter(|it| self.shortfall(it) > 0);
        short.map(|it| self.label(&it.image.id, &it.image.name)).collect()
    }

    /// The names of the pinned images that no reachable cache has.
    pub(crate) fn lost(&self) -> Vec<&str> {
        let stored = self.stored();
        let pinned = self.site.image_pins.keys().filter(|id| self.site.is_pinned(id));
        pinned.filter(|id| !stored.contains_key(id.as_str())).map(|id| self.label(id, id)).collect()
    }

    /// The names of the essential images that would be lost with a retiring cache.
    pub(crate) fn only_in(&self, url: &str) -> Vec<&str> {
        let held =
            self.stored().into_values().filter(|it| it.is_essential && it.holders.contains(url));
        held.filter(|it| !it.holders.iter().any(|url| self.is_staying(url)))
            .map(|it| self.label(&it.image.id, &it.image.name))
            .collect()
    }

    /// The missing copies, essential images first.
    pub(crate) fn transfers(&self, has_failed: impl Fn(&Transfer) -> bool) -> Vec<Transfer> {
        let urls: Vec<_> = self.caches.keys().filter(|url| self.is_staying(url)).cloned().collect();
        let mut room: Vec<_> = urls.iter().map(|url| self.caches[url].room_bytes).collect();
        let mut images: Vec<_> = self.stored().into_values().collect();
        images.sort_by_key(|stored| !stored.is_essential);
        let mut transfers = Vec::new();
        for stored in images {
            let v1::CachedImage { id, key, stored_bytes, .. } = stored.image;
            let goal = transfers.len() + self.shortfall(&stored);
            for index in preference(id, &urls) {
                let transfer =
                    Transfer { id: id.clone(), key: key.clone(), to: urls[index].clone() };
                // Otherwise two images could displace each other for ever.
                let fits = room[index] >= *stored_bytes || self.site.is_pinned(id);
                if transfers.len() < goal
                    && fits
                    && !stored.holders.contains(transfer.to.as_str())
                    && !has_failed(&transfer)
                {
                    room[index] = room[index].saturating_sub(*stored_bytes);
                    transfers.push(transfer);
                }
            }
        }
        transfers
    }

    /// Adopts the names and pins that only a cache knows, and drops those that have no more use.
    pub(crate) fn reports(&self) -> Vec<SiteCommand> {
        let Site { image_names, image_pins, .. } = &*self.site;
        let images = || self.caches.values().flat_map(|cache| &cache.images);
        let mut reports = Vec::new();
        for image in images() {
            if image.pinned && !image_pins.contains_key(&image.id) {
                reports.push(SiteCommand::ReportPin { image: image.id.clone(), pinned: true });
            }
            for (name, at) in &image.names {
                let at = Timestamp::from_micros(*at);
                if image_names.get(name).is_none_or(|named| named.at < at) {
                    reports.push(SiteCommand::NameImage {
                        name: name.clone(),
                        image: image.id.clone(),
                        at,
                    });
                }
            }
        }
        if !self.errors.is_empty() {
            return reports;
        }
        for (id, _) in image_pins.iter().filter(|(_, pinned)| !**pinned) {
            if !images().any(|image| image.id == *id && image.pinned) {
                reports.push(SiteCommand::ReportPin { image: id.clone(), pinned: false });
            }
        }
        let stored = self.stored();
        for (name, named) in
            image_names.iter().filter(|(_, it)| !stored.contains_key(it.image.as_str()))
        {
            // The name stays as long as an older image could take it back.
            let is_claimed = images().any(|it| it.name == *name || it.names.contains_key(name));
            if !is_claimed && !self.site.is_pinned(&named.image) {
                reports.push(SiteCommand::ForgetImageName { name: name.clone(), at: named.at });
            }
        }
        reports
    }
}

fn directive(
    site: &Site,
    cluster_id: ClusterId,
    url: &str,
    deployed: &BTreeSet<&str>,
) -> v1::CacheDirective {
    let mut peers = site.image_caches(&[]);
    // A cache that only a member's file lists keeps to the peers in its own file.
    let is_of_site = peers.iter().any(|peer| peer == url);
    peers.retain(|peer| is_of_site && peer != url);
    let former = site.hosts.values().filter(|host| host.state >= HostState::Leaving);
    message!(v1::CacheDirective {
        cluster_id: cluster_id.to_string(),
        peers,
        former_peers: former.map(|host| host.url(ports::IMAGE_CACHE)).collect(),
        copies: site
            .stated(settings::IMAGE_COPIES.name)
            .and_then(|it| it.parse().ok())
            .unwrap_or(0),
        source_timeout_seconds: site.setting(settings::SOURCE_TIMEOUT).unwrap_or(0),
        sources: Some(super::outside::source_settings(site)),
        deployed: deployed.iter().map(|it| (*it).to_owned()).collect(),
        pins: site.image_pins.clone().into_iter().collect(),
        refused_certificates: site.refused_certificates().into_iter().collect(),
        otlp_endpoint: site.stated(settings::OTLP_ENDPOINT.name).unwrap_or_default().to_owned(),
    })
}
