//! Findings about the site: hosts, settings, copies, events, network boot, backups and space. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use bessemer_domain::State;
use bessemer_domain::site::{HostState, Origin, Phase, Site, settings};
use bessemer_proto::v1;
use bessemer_wire::quantity;

use super::finding::{Finding, Subject, examples, listed};
use super::observations::Observations;
use crate::handlers::site::FREE_BYTES_MIN;
use crate::handlers::site::inventory::Inventory;

/// Less free space than this, or than a tenth, is a warning.
const FREE_BYTES_LOW: u64 = 2 << 30;

pub(super) struct ExaminedSite<'a> {
    pub(super) cluster: &'a Observations,
    pub(super) state: &'a State,
    /// Without the retired ones.
    pub(super) hosts: Vec<v1::Host>,
    pub(super) inventory: Inventory,
}

impl ExaminedSite<'_> {
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = [self.settings(), self.copies(), self.space(), self.events()].concat();
        if !self.hosts.is_empty() {
            findings.extend(
                [self.hosts(), self.network_boot(), self.backups(), self.bounds()].concat(),
            );
        }
        findings
    }

    pub(super) fn site(&self) -> &Site {
        self.state.site()
    }

    fn members(&self) -> impl Iterator<Item = &v1::ClusterStatus> {
        let statuses =
            self.cluster.members.iter().filter_map(|it| Some(&it.said.as_ref().ok()?.status));
        statuses.filter(|status| status.disk.is_some())
    }

    fn statuses(&self) -> impl Iterator<Item = (u64, &v1::HostStatus)> {
        self.hosts.iter().filter_map(|host| Some((host.id, host.status.as_ref()?)))
    }

    pub(super) fn running(&self, service: &str) -> Vec<u64> {
        self.statuses()
            .filter(|(_, it)| it.services.iter().any(|it| it == service))
            .map(|(id, _)| id)
            .collect()
    }

    fn settings(&self) -> Vec<Finding> {
        let mut subject = Subject("site", Vec::new());
        let site = self.site();
        for key in self.members().flat_map(|it| it.file_settings.keys()).collect::<BTreeSet<_>>() {
            let mut by_value = BTreeMap::<_, Vec<_>>::new();
            for member in self.members() {
                let value =
                    member.file_settings.get(key).map_or_else(|| site.value(key), String::as_str);
                by_value
                    .entry(if value.is_empty() { "unset" } else { value })
                    .or_default()
                    .push(member.member_id);
            }
            let values = listed(
                by_value
                    .iter()
                    .map(|(value, ids)| format!("`{value}` on API service {}", listed(ids))),
            );
            if let (value, Origin::Command) = site.configuration(&BTreeMap::new()).entry(key) {
                for (other, ids) in by_value.iter().filter(|(other, _)| **other != value) {
                    let message = format!(
                        "{key} is `{value}`, which overrides `{other}` in the file of API service {}",
                        listed(ids)
                    );
                    subject
                        .warn(message, "remove the key from the file, and restart the API service");
                }
            } else if by_value.len() > 1 {
                let advice = settings::definition(key).map_or_else(
                    |_| "make their files agree".to_owned(),
                    |_| format!("bessemer cluster settings {key}=VALUE"),
                );
                subject.warn(format!("the API services disagree on {key}: {values}"), advice);
            }
        }
        let election = site
            .setting(settings::ELECTION_TIMEOUT)
            .filter(|_| site.settings.contains_key(settings::ELECTION_TIMEOUT.name));
        if site.setting(settings::CONDUCTOR_LEASE).map(u64::from) < election.map(|it| it * 2) {
            subject.warn(
                "conductors stop work during each election".to_owned(),
                format!(
                    "set {} to three times the election timeout",
                    settings::CONDUCTOR_LEASE.name
                ),
            );
        }
        let is_local = |token: &&bessemer_domain::site::Token| {
            !token.is_site_wide
                && !token.is_revoked
                && self
                    .members()
                    .map(|it| token.files.contains(&it.member_id))
                    .collect::<BTreeSet<_>>()
                    .len()
                    > 1
        };
        for token in site.tokens.values().filter(is_local) {
            let message = format!(
                "a token of {} is only in the file of API service {}",
                token.grant.name,
                listed(&token.files)
            );
            subject
                .warn(message, "`bessemer token revoke` and `token issue` act on all API services");
        }
        let is_managed = |id| site.hosts.contains_key(&id);
        for member in self.members().filter(|it| {
            it.could_found_cluster && !is_managed(it.member_id) && self.cluster.members.len() > 1
        }) {
            let message = format!(
                "API service {} would found a second site if it lost its data",
                member.member_id
            );
            subject
                .warn(message, format!("set cluster_id = \"{}\" in its file", member.cluster_id));
        }
        subject.1
    }

    fn copies(&self) -> Vec<Finding> {
        let mut subject = Subject("images", Vec::new());
        if self.inventory.caches.is_empty() {
            return subject.1;
        }
        for (url, error) in &self.inventory.errors {
            subject.warn(
                format!("image cache {url} does not report its images: {error}"),
                "start or upgrade it",
            );
        }
        let lost = self.inventory.lost();
        if !lost.is_empty() {
            let message =
                format!("{} pinned, but in no cache that is up: {}", lost.len(), examples(&lost));
            subject.problem(message, "prepare them again, or `bessemer image unpin` them");
        }
        let short = self.inventory.short_of_copies();
        if !short.is_empty() {
            let message = format!("{} with too few copies: {}", short.len(), examples(&short));
            subject.warn(message, "copies are made as soon as another cache is up and has room");
        }
        subject.1
    }

    fn space(&self) -> Vec<Finding> {
        let mut subject = Subject("space", Vec::new());
        let members = self.members().map(|it| (format!("API service {}", it.member_id), it.disk));
        let caches =
            self.inventory.caches.iter().map(|(url, it)| (format!("image cache {url}"), it.disk));
        let disks: Vec<_> =
            members.chain(caches).filter_map(|(name, disk)| Some((name, disk?))).collect();
        for (name, disk) in &disks {
            let message = format!(
                "{name} has {} of {} free",
                quantity::bytes(disk.free_bytes),
                quantity::bytes(disk.size_bytes)
            );
            let advice = "a full disk stops an API service; free space, or lower cache_limit_bytes";
            if disk.free_bytes < FREE_BYTES_MIN {
                subject.problem(message, advice);
            } else if disk.free_bytes < FREE_BYTES_LOW.max(disk.size_bytes / 10) {
                subject.warn(message, advice);
            }
        }
        if self.members().count() < self.cluster.members.len() || !self.inventory.errors.is_empty()
        {
            subject
                .unknown("some API services or caches do not report their free space".to_owned());
        }
        let least = disks.iter().map(|(_, disk)| disk.free_bytes).min().unwrap_or_default();
        subject.or_healthy(|| {
            format!("at least {} free for each API service and cache", quantity::bytes(least))
        })
    }

    fn hosts(&self) -> Vec<Finding> {
        let mut subject = Subject("hosts", Vec::new());
        for v1::Host { id, address, state, status, message, .. } in &self.hosts {
            let retire = format!("if it is gone for good, `bessemer host retire {id}`");
            if state != HostState::Active.as_str() {
                subject.warn(format!("host {id} is {state}"), &retire);
            } else if self.cluster.members.iter().all(|it| it.member.id != *id) {
                subject.warn(
                    format!("host {id} has no API service"),
                    format!(
                        "empty its API service's data and repeat `bessemer init` there, then without \
                         systemd `bessemer serve`; {retire}"
                    ),
                );
            } else if status.is_none() {
                subject.warn(
                    format!("the manager of host {id} at {address} does not respond: {message}"),
                    format!("start bessemer-host, and open port 6384; {retire}"),
                );
            }
            if self.site().hosts.get(id).is_some_and(|it| it.reboot.is_some()) {
                let advice = format!("reboot it, or `bessemer host prepare-reboot {id} --cancel`");
                subject.warn(format!("host {id} has no nodes until after its reboot"), advice);
            }
            for (task, risk) in status.iter().flat_map(|it| &it.warnings) {
                subject.warn(format!("host {id}, {task}: {risk}"), "");
            }
            for (task, error) in status.iter().flat_map(|it| &it.errors) {
                subject.problem(format!("host {id}, {task}: {error}"), "");
            }
        }
        for (credential, _) in
            self.site().rotations.iter().filter(|(_, it)| it.phase != Phase::Complete)
        {
            subject.warn(
                format!("the rotation of `{}` has not ended", credential.into_str()),
                "if this persists, start it again",
            );
        }
        if self.statuses().map(|(_, it)| it.sealing_keys.first()).collect::<BTreeSet<_>>().len() > 1
        {
            subject.problem(
                "the hosts seal secrets with different keys".to_owned(),
                "give all the same secret-keys file, with every key",
            );
        }
        subject.or_healthy(|| format!("{} active", self.hosts.len()))
    }

    fn bounds(&self) -> Vec<Finding> {
        let mut subject = Subject("site", Vec::new());
        let settings = self.site().recommended_settings();
        let settings: Vec<_> = settings.map(|(key, value)| format!("{key}={value}")).collect();
        if !settings.is_empty() {
            subject.warn(
                "the site lacks settings that limit the growth of its hosts' data".to_owned(),
                format!("bessemer cluster settings {}", settings.join(" ")),
            );
        }
        subject.1
    }

    fn network_boot(&self) -> Vec<Finding> {
        let mut subject = Subject("netboot", Vec::new());
        let running = self.running("network boot");
        let is_set = self.site().setting(settings::BOOT_RANGE).is_some();
        let advice = if is_set {
            "install dnsmasq-base and ipxe on the hosts in the range's network"
        } else {
            "`bessemer cluster settings network_boot.range=...` serves it from all hosts"
        };
        match running[..] {
            [] if is_set => subject.problem("network boot runs on no host".to_owned(), advice),
            [] => return Vec::new(),
            [id] if self.hosts.len() > 1 => {
                subject.warn(format!("network boot runs only on host {id}"), advice)
            }
            _ => {}
        }
        subject.or_healthy(|| format!("network boot runs on host {}", listed(&running)))
    }

    fn backups(&self) -> Vec<Finding> {
        let mut subject = Subject("backups", Vec::new());
        let interval =
            Duration::from_mins(self.site().setting(settings::BACKUP_INTERVAL).unwrap_or(0));
        let times =
            self.statuses().filter_map(|(_, it)| SystemTime::try_from(it.last_backup_at?).ok());
        let age = times.max().map(|at| self.cluster.now.duration_since(at).unwrap_or_default());
        let message = age.map_or_else(
            || "no host has a backup".to_owned(),
            |it| format!("the newest is {} old", quantity::duration(it)),
        );
        let silent = listed(self.hosts.iter().filter(|it| it.status.is_none()).map(|it| it.id));
        // The operator now chooses between waiting, a recovery and a restore.
        for (id, status) in self.statuses().filter(|_| !self.cluster.has_quorum) {
            status.backups.iter().for_each(|path| subject.ok(format!("host {id} has {path}")));
        }
        if !silent.is_empty() {
            subject.unknown(format!("host {silent} does not report its backups"));
            if age.is_none() {
                return subject.1;
            }
        }
        if interval.is_zero() {
            return subject.or_healthy(|| format!("switched off; {message}"));
        }
        if age.is_none_or(|age| age > interval * 2) {
            subject.warn(message.clone(), "`bessemer cluster backup FILE` makes one now");
        }
        subject.or_healthy(|| message)
    }
}
