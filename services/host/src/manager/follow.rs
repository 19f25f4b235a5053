//! Reports this host to the site, and applies the site to its files.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use bessemer_domain::site::{Credential, Site, settings};
use bessemer_proto::{message, v1};
use tokio::time::sleep;

use super::{INTERVAL, Manager, Mode, check_network_boot};
use crate::Error;
use crate::files::record::{self, PENDING_FILE};
use crate::files::{Membership, Service};
use crate::plan::{self, View, nats};

pub(super) async fn run(manager: Arc<Manager>, mode: Mode) -> Result<(), Error> {
    if let Mode::Embedded(joined) = mode {
        joined.cancelled().await;
    }
    loop {
        match manager.sync().await {
            Ok(view) => {
                manager.report("registration", Ok(()));
                manager.apply(view).await;
            }
            // `doctor` reports a missing quorum or an unfinished upgrade once, for the whole site.
            Err(Error::Cluster(error)) if error.reason() != Some("INVALID_FIELD") => {
                tracing::warn!(%error, "cannot read the site");
            }
            Err(error) => manager.report("registration", Err(error)),
        }
        sleep(INTERVAL).await;
    }
}

/// Submits the settings that `init` has left.
pub(super) async fn submit_pending(manager: Arc<Manager>) -> Result<(), Error> {
    let submit = async || {
        let Some(set) = record::read_json(&manager.dirs, PENDING_FILE)? else { return Ok(()) };
        let request = message!(v1::UpdateSiteSettingsRequest { set });
        manager.client().update_site_settings(request).await?;
        manager.dirs.remove(PENDING_FILE)
    };
    manager.view.subscribe().wait_for(Option::is_some).await.ok();
    loop {
        manager.report(PENDING_FILE, submit().await);
        sleep(INTERVAL).await;
    }
}

impl Manager {
    async fn sync(&self) -> Result<View, Error> {
        let own = self.own();
        let client = self.client();
        // The services that a host can run depend on the settings, so it reads those first.
        let mut request = message!(v1::SyncHostRequest { address: own.address.to_string() });
        let view = parse_view(&own, &client.sync_host(request.clone()).await?)?;
        if self.dirs.config(Service::Member).is_ok_and(|it| it.members_moved) {
            plan::check_move(&view, &self.dirs.membership()?)?;
        }
        request.id = own.id;
        request.is_upgraded = self.record.lock().await.is_upgraded;
        let has_own_nats = self.dirs.config(Service::Conductor).is_ok_and(|it| it.nats.is_some());
        request.can_run_nats = Path::new(nats::PROGRAM).exists()
            && nats::is_offered(&view, !request.is_upgraded && !has_own_nats);
        let range = view.site.setting(settings::BOOT_RANGE);
        request.can_run_network_boot =
            range.is_some_and(|it| check_network_boot(own.address, &it).is_ok());
        let sent = Instant::now();
        let response = client.sync_host(request).await?;
        bessemer_runtime::clock::follow(response.time, sent);
        let mut view = parse_view(&own, &response)?;
        if self.record.lock().await.is_founding {
            self.set_recommended(&mut view.site).await?;
        }
        if view.own != own {
            let client = self.dirs.client(view.own.addresses(), view.own.cluster_id)?;
            self.members.send_replace((view.own.clone(), client));
        }
        Ok(view)
    }

    /// Before the first backup and the first start of NATS.
    async fn set_recommended(&self, site: &mut Site) -> Result<(), Error> {
        let set =
            site.recommended_settings().map(|(key, value)| (key.to_owned(), value.to_owned()));
        let request = message!(v1::UpdateSiteSettingsRequest { set: set.collect() });
        self.client().update_site_settings(request.clone()).await?;
        site.set(request.set.into_iter().map(|(key, value)| (key, Some(value))).collect());
        self.record.lock().await.is_founding = false;
        Ok(())
    }

    async fn apply(&self, view: View) {
        let rules = bessemer_access::SiteRules {
            refused_certificates: view.site.refused_certificates(),
            ..bessemer_access::SiteRules::default()
        };
        self.guard.follow(rules);
        self.view.send_replace(Some(view.clone()));
        for (credential, rotation) in &view.site.rotations {
            let result = self.rotate(&view, *credential, rotation).await;
            self.report(credential.into_str(), result);
        }
        let files = self.snapshot().await;
        let mut result = Ok(());
        for action in plan::files(&self.dirs, &view, &files) {
            let outcome = async { self.execute(action?).await }.await;
            result = result.and(outcome);
        }
        self.report_keys(&files);
        let mut record = self.record.lock().await;
        record.retirements = plan::retirement::of(&view, &record.retirements);
        let recorded = record.write(&self.dirs);
        self.report("files", result.and(recorded));
        let applied = record.rotations.get(&Credential::Authority).map(|it| &it.rotation);
        self.report("rotation", plan::rotation::check_abandoned(&view.site, applied));
        let rotations = record.rotations.values().map(|it| it.rotation.to_string()).collect();
        self.status.send_modify(|status| status.rotations = rotations);
    }
}

pub(super) fn parse_view(own: &Membership, message: &v1::SiteView) -> Result<View, Error> {
    let history =
        if message.restoration.is_empty() { &message.cluster_id } else { &message.restoration };
    Ok(View {
        own: own.among(&message.members).in_cluster(message.cluster_id.parse().ok()),
        site: record::from_json(&String::from_utf8_lossy(&message.site), "the site")?,
        restoration: message.restoration.clone(),
        history: history.chars().take(8).collect(),
    })
}
