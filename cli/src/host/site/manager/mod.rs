//! The host manager. It reads the site from the ledger once a second, and brings this host's keys,
//! certificates, files and optional services in line. Each task fails on its own, and `doctor`
//! shows the error.

mod backups;
mod credentials;
mod daemon;
mod server;
mod services;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_client::Client;
use bessemer_domain::model::site::{Host, Site};
use bessemer_proto::{message, v1};
use futures::future::join_all;
use tokio::sync::{Mutex, watch};
use tokio::task::block_in_place;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub(super) use self::credentials::NATS_LOGIN;
pub(super) use self::server::client;
use self::services::Services;
pub(super) use self::services::{NATS, NETWORK_BOOT};
use super::certificates::{self, Renew};
use super::configs::{self, Merge};
use super::place::{Membership, Place};
use super::record::{self, PENDING_FILE, Record};
use super::secrets::{self, Secrets};
use super::{ready, systemd};
use crate::failure::Failure;
use crate::host::pki::Kind;

const INTERVAL: Duration = Duration::from_secs(1);

/// The interval of the tasks that need no quorum.
const LOCAL_INTERVAL: Duration = Duration::from_secs(3);

/// The site as this host last saw it.
#[derive(Clone)]
struct View {
    own: Membership,
    site: Site,
    /// Differs between clusters, and after each restore.
    history: String,
    client: Client,
}

struct Manager {
    place: Place,
    /// Locked while keys and certificates are read or written.
    record: Mutex<Record>,

    /// `None` until the host is registered.
    view: watch::Sender<Option<View>>,
    status: watch::Sender<v1::HostStatus>,
    guard: bessemer_access::Guard,
}

/// Runs until it is stopped, or the host is retired.
pub(super) async fn run(
    place: Place,
    uses_systemd: bool,
    stop: CancellationToken,
) -> Result<(), Failure> {
    let own = place.membership()?;
    let manager = Arc::new(Manager {
        record: Mutex::new(Record::read(&place)?),

        view: watch::Sender::default(),
        status: watch::Sender::default(),
        guard: bessemer_access::Guard::holding(None, None),
        place,
    });
    manager.maintain_certificates(&own).await;
    let mut services = Services::new(uses_systemd);
    tokio::select! {
        () = stop.cancelled() => return Ok(()),
        result = Box::pin(server::serve(Arc::clone(&manager), own.address)) => return result,
        result = Box::pin(manager.follow(own.clone())) => return result,
        () = Box::pin(services.run(&manager)) => {}
        () = Box::pin(backups::run(&manager)) => {}
        () = Box::pin(manager.until_retired(&own)) => {}
    }
    tracing::warn!("this host has been retired; stopping its services");
    services.stop()?;
    if uses_systemd {
        systemd::systemctl(&[&["disable", "--now"], &systemd::SERVICES[..]].concat())?;
        systemd::systemctl(&["disable", systemd::MANAGER])?;
    }
    Ok(())
}

impl Manager {
    fn view(&self) -> Option<View> {
        self.view.borrow().clone()
    }

    /// Records the result of a task, and logs an error when it is new.
    fn report(&self, task: &str, result: Result<(), Failure>) {
        self.status.send_modify(|status| {
            let previous = status.errors.remove(task);
            let Err(failure) = result else { return };
            if previous.as_deref() != Some(failure.message()) {
                tracing::warn!(task, error = failure.message(), "a task of the host manager fails");
            }
            status.errors.insert(task.to_owned(), failure.message().to_owned());
        });
    }

    async fn follow(&self, mut own: Membership) -> Result<(), Failure> {
        let mut client = self.place.session(own.addresses(), own.cluster_id)?.client;
        loop {
            match self.sync(&own, &client).await {
                Ok(Some(view)) => {
                    if view.own != own {
                        own = view.own.clone();
                        client = self.place.session(own.addresses(), own.cluster_id)?.client;
                    }
                    self.report("registration", Ok(()));
                    self.apply(view).await;
                }
                result => self.report("registration", result.map(drop)),
            }
            sleep(INTERVAL).await;
        }
    }

    /// Reports the host, and reads the site. `None` without a quorum, or during an upgrade.
    async fn sync(&self, own: &Membership, client: &Client) -> Result<Option<View>, Failure> {
        let send = async |request| match client.sync_host(request).await {
            Ok(response) => View::parse(own, client, &response).map(Some),
            Err(error) if error.reason() == Some("INVALID_FIELD") => Err(error.into()),
            Err(_) => Ok(None),
        };
        // The services that a host can run depend on the settings, so it reads those first.
        let mut request = message!(v1::SyncHostRequest { address: own.address.to_string() });
        let Some(View { site, .. }) = send(request.clone()).await? else { return Ok(None) };
        request.id = own.id;
        request.is_upgraded = self.record.lock().await.is_upgraded;
        request.can_run_nats =
            services::can_run_nats(&self.place, &site, own.id, request.is_upgraded);
        request.can_run_network_boot = services::can_run_network_boot(&site, own);
        send(request).await
    }

    async fn apply(&self, view: View) {
        let mut rules = bessemer_access::SiteRules::default();
        rules.refused_certificates = view.site.refused_certificates();
        self.guard.follow(rules);
        self.view.send_replace(Some(view.clone()));
        for (credential, rotation) in &view.site.rotations {
            let result = self.rotate(&view, *credential, rotation).await;
            self.report(credential.as_str(), result);
        }
        let record = self.record.lock().await;
        self.report("files", block_in_place(|| self.write_files(&view)));
        self.report("keys", secrets::check_key_files(&self.place));
        let keys = self.place.read("secret-keys").ok().flatten().unwrap_or_default();
        self.status.send_modify(|status| {
            status.rotations =
                record.rotations.values().map(|it| it.rotation.to_string()).collect();
            status.sealing_keys =
                secrets::key_lines(&keys).map(|(name, _)| name.to_owned()).collect();
            status.certificates_expire_at = certificates::expiry(&self.place).map(Into::into);
        });
    }

    /// Updates the files by which this host finds its cluster, and the copy of its keys.
    fn write_files(&self, view: &View) -> Result<(), Failure> {
        let place = &self.place;
        if place.file(secrets::FILE).exists() {
            let mut secrets = Secrets::read(&place.etc())?;
            secrets.hosts = view.own.all().into_values().collect();
            secrets.write_copy(place)?;
        }
        let hosts: Vec<_> = view.site.running_hosts().map(|(_, host)| host.address).collect();
        place.update(
            "prometheus-targets.json",
            &record::to_json(&configs::prometheus_targets(&hosts)),
            Kind::Public,
        )?;
        for (service, new) in (configs::Host { own: &view.own, place, ramdisk_dir: None }).files() {
            let name = format!("{service}.toml");
            // An editor may be in the middle of saving it.
            let Some(old) = place.read(&name)?.filter(|it| it.contains("tls")) else { continue };
            let text = configs::merged(&old, &new, Merge::Membership);
            if text.lines().ne(old.lines()) {
                place.update(&name, &text, Kind::Public)?;
            }
        }
        Ok(())
    }

    async fn maintain_certificates(&self, own: &Membership) {
        let _record = self.record.lock().await;
        let renewed = block_in_place(|| certificates::renew(&self.place, own, Renew::Due));
        self.report("renewal", renewed.and_then(|()| certificates::check_authority(&self.place)));
    }

    /// Submits the settings that `init` has left.
    async fn submit_pending(&self, client: &Client) -> Result<(), Failure> {
        let Some(set) = record::read_json(&self.place, PENDING_FILE)? else { return Ok(()) };
        client.update_site_settings(message!(v1::UpdateSiteSettingsRequest { set })).await?;
        self.place.remove(PENDING_FILE)
    }

    /// Asks every member, and not just one: after a recovery, two lost hosts that return would
    /// still form a quorum of their own. Renews certificates meanwhile.
    async fn until_retired(&self, at_start: &Membership) {
        let mut clients = BTreeMap::new();
        let mut own = at_start.clone();
        loop {
            self.maintain_certificates(&own).await;
            clients.retain(|address, _| own.addresses().any(|it| it == *address));
            for address in own.addresses() {
                if !clients.contains_key(&address)
                    && let Ok(session) = self.place.session([address], own.cluster_id)
                {
                    clients.insert(address, session.client.with_deadline(Duration::ZERO));
                }
            }
            let responses =
                join_all(clients.values().map(|it| it.list_members(v1::ListMembersRequest {})))
                    .await;
            let admin = certificates::read(&self.place, "admin").ok().flatten();
            if admin.is_some_and(|it| it.uris.contains(&Host::uri(own.id)))
                && responses.iter().any(|it| it.as_ref().is_err_and(ready::is_retired))
            {
                return;
            }
            // The file may be older than the last join.
            if let Some(list) = responses
                .iter()
                .flatten()
                .filter(|it| !it.members.is_empty())
                .max_by_key(|it| it.members.len())
            {
                own = own.among(&list.members);
            }
            sleep(LOCAL_INTERVAL).await;
        }
    }
}

impl View {
    fn parse(own: &Membership, client: &Client, message: &v1::SiteView) -> Result<Self, Failure> {
        let history =
            if message.restoration.is_empty() { &message.cluster_id } else { &message.restoration };
        Ok(Self {
            own: Membership {
                cluster_id: message.cluster_id.parse().ok(),
                ..own.among(&message.members)
            },
            site: record::from_json(&String::from_utf8_lossy(&message.site), "the site")?,
            history: history.chars().take(8).collect(),
            client: client.clone(),
        })
    }
}
