//! Runs NATS and dnsmasq where the site wants them.

use std::path::Path;

use bessemer_domain::model::site::{Service, Site, settings};
use tokio::task::block_in_place;

use super::daemon::Daemon;
use super::{INTERVAL, Manager, View};
use crate::failure::Failure;
use crate::host::pki::Kind;
use crate::host::site::place::{Membership, Place};
use crate::host::site::record::PENDING_FILE;
use crate::host::site::{dnsmasq, nats};

/// The names of the services in a host's status.
pub(in crate::host::site) const NATS: &str = "nats";
pub(in crate::host::site) const NETWORK_BOOT: &str = "network boot";

pub(super) struct Services {
    nats: Daemon,
    dnsmasq: Daemon,
}

/// An upgrade starts no server unasked, and neither does a host with a `[nats]` of its own.
pub(super) fn can_run_nats(place: &Place, site: &Site, id: u64, is_upgraded: bool) -> bool {
    // Its slot and its stream stay while events go elsewhere.
    let has_slot = site.servers(Service::Nats).any(|(other, _)| other == id);
    let by_default =
        || !is_upgraded && !place.conductor_config().is_ok_and(|it| it.0.nats.is_some());
    Path::new(nats::PROGRAM).exists()
        && site
            .commanded(settings::NATS_URL.name)
            .map_or_else(by_default, |url| url == "hosts" || has_slot)
}

pub(super) fn can_run_network_boot(site: &Site, own: &Membership) -> bool {
    site.setting(settings::BOOT_RANGE).is_some_and(|it| dnsmasq::check(own.address, &it).is_ok())
}

impl Services {
    pub(super) fn new(uses_systemd: bool) -> Self {
        Self {
            nats: Daemon::new(uses_systemd.then_some("bessemer-nats")),
            dnsmasq: Daemon::new(uses_systemd.then_some("bessemer-dnsmasq")),
        }
    }

    pub(super) async fn run(&mut self, manager: &Manager) {
        let place = &manager.place;
        loop {
            if let Some(view) = manager.view() {
                manager.report(PENDING_FILE, manager.submit_pending(&view.client).await);
            }
            let view = manager.view();
            let results = block_in_place(|| {
                [
                    (NATS, view.as_ref().map_or(Ok(false), |view| self.run_nats(place, view))),
                    (NETWORK_BOOT, self.run_dnsmasq(place, view.as_ref())),
                ]
            });
            let running = results.iter().filter(|(_, result)| matches!(result, Ok(true)));
            let running = running.map(|(name, _)| (*name).to_owned()).collect();
            manager.status.send_modify(|status| status.services = running);
            for (name, result) in results {
                manager.report(name, result.map(drop));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    pub(super) fn stop(&mut self) -> Result<(), Failure> {
        self.nats.stop().and_then(|()| self.dnsmasq.stop())
    }

    fn run_nats(&mut self, place: &Place, view: &View) -> Result<bool, Failure> {
        if view.site.value(settings::NATS_URL.name) != "hosts" {
            return self.nats.stop().map(|()| false);
        }
        if view.site.slots.contains_key(&Service::Nats) {
            nats::write_passwords(place)?;
        }
        let Some(server) = nats::Server::of(place, &view.site, &view.own, &view.history)? else {
            return self.nats.stop().map(|()| false);
        };
        // Stopped first, so that it cannot go on with the old file if the manager dies here.
        if place.read(nats::FILE)?.as_ref() != Some(&server.config) {
            self.nats.stop()?;
            server.set_other_store_aside()?;
        }
        place.update_for_services(nats::FILE, &server.config)?;
        self.nats.ensure(&[nats::PROGRAM, "-c", &place.file(nats::FILE).to_string_lossy()])
    }

    fn run_dnsmasq(&mut self, place: &Place, view: Option<&View>) -> Result<bool, Failure> {
        let present = place.read(dnsmasq::FILE)?;
        let is_set = view.is_some_and(|it| it.site.commanded(settings::BOOT_RANGE.name).is_some());
        if !is_set && present.as_deref().is_some_and(dnsmasq::is_unmanaged) {
            // A file of version 0.1.0 applies as it is, unless the operator has disabled its unit.
            if self.dnsmasq.is_disabled() {
                return Ok(false);
            }
        } else {
            let Some(View { site, own, .. }) = view else { return Ok(false) };
            let servers: Vec<_> = site.servers(Service::NetworkBoot).map(|(id, _)| id).collect();
            let slot = servers
                .iter()
                .position(|id| *id == own.id)
                .filter(|_| site.setting(settings::BOOT_RANGE).is_some());
            let existing = present.as_deref().unwrap_or_default();
            let Some(text) = slot.and_then(|slot| {
                dnsmasq::render(place, site, own.address, (slot, servers.len()), existing)
            }) else {
                return self.dnsmasq.stop().map(|()| false);
            };
            if text != existing {
                if present.as_deref().is_some_and(dnsmasq::is_unmanaged) {
                    place.update("dnsmasq.conf.old", existing, Kind::Public)?;
                }
                self.dnsmasq.stop()?;
                place.update(dnsmasq::FILE, &text, Kind::Public)?;
            }
        }
        let config = format!("--conf-file={}", place.file(dnsmasq::FILE).display());
        self.dnsmasq.ensure(&[
            dnsmasq::PROGRAM,
            "--keep-in-foreground",
            "--pid-file=",
            "--log-facility=-",
            &config,
        ])
    }
}
