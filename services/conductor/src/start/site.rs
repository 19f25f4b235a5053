//! Applies the site's data to the parts of a running conductor.

use std::sync::Arc;
use std::time::Duration;

use bessemer_access::{Guard, SiteRules};
use bessemer_domain::State;
use bessemer_domain::site::{Credential, ports, settings};
use bessemer_runtime::telemetry;
use bessemer_secrets::KeyRing;

use crate::cluster::Members;
use crate::cluster::replica::Replica;
use crate::config::Config;
use crate::http::network_boot::DeployRamdisk;
use crate::images::ImageCaches;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// An operator may have removed the key on purpose.
const KEY_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct SiteFollower {
    pub(super) config: Config,
    pub(super) replica: Replica,
    pub(super) members: Arc<Members>,
    pub(super) images: Arc<ImageCaches>,
    pub(super) ramdisk: Option<DeployRamdisk>,
    pub(super) guard: Guard,
}

impl SiteFollower {
    pub(super) async fn run(self) {
        let cluster_id = self.replica.until(State::cluster_id).await;
        self.members.cluster.bind(cluster_id);
        self.images.cluster.bind(cluster_id);
        let Config { http, api_urls, image_caches, .. } = &self.config;
        let has_own_urls = http.as_ref().is_some_and(|http| http.ramdisk_api_urls.is_some());
        loop {
            let site = self.replica.look(|state| Arc::clone(state.site()));
            if let Err(error) = self.images.set_urls(&site.image_caches(image_caches)) {
                tracing::warn!(%error, "cannot use the site's image caches");
            }
            if let Some(ramdisk) = self.ramdisk.as_ref().filter(|_| !has_own_urls) {
                ramdisk.api_urls.send_replace(site.urls(ports::MEMBER, api_urls));
            }
            let rules = SiteRules {
                refused_certificates: site.refused_certificates(),
                ..SiteRules::default()
            };
            self.guard.follow(rules);
            telemetry::follow_site(site.stated(settings::OTLP_ENDPOINT.name));
            while self.replica.look(|state| Arc::ptr_eq(state.site(), &site)) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

/// Delays the first registration of a host that was down while the sealing key was rotated, until
/// its manager has fetched the key. It could not log in to any BMC without it.
pub(super) async fn until_sealing_key(replica: Replica, keys: Option<KeyRing>) {
    let Some(keys) = keys else { return };
    let rotation = replica.until(|state| {
        state.cluster_id().map(|_| state.site().rotations.get(&Credential::SealingKey).cloned())
    });
    let Some(rotation) = rotation.await else { return };
    let fetched = async {
        while !keys.names().contains(&rotation.id) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(KEY_TIMEOUT, fetched).await.is_err() {
        tracing::warn!(key = rotation.id, "secret_keys_file lacks the site's sealing key");
    }
}
