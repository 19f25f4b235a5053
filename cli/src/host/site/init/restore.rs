//! `init --restore` and `init --recover`: a site continues with this host alone.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use bessemer_api::MemberId;
use bessemer_api::backup::{self, Restored, SoleMember};
use bessemer_domain::State;
use bessemer_domain::site::{
    Credential, Host, HostState, OF_SETTINGS, Phase, Site, SiteCommand, ports, settings,
};
use bessemer_host::files::record::{RETIRED_FILE, Record};
use bessemer_host::files::secrets::{Secrets, key_lines};
use bessemer_host::files::{HostDirs, Membership, hosts_among};
use bessemer_host::systemd;
use bessemer_runtime::chain;
use bessemer_secrets::{KeyRing, unusable_keys};

use super::{Init, Setup, relocate};
use crate::commands::cluster::backup::{at, keys_needed, refusal};
use crate::commands::cluster::recover;
use crate::failure::Failure;
use crate::host::site::configs;
use crate::output::print;

const ACTOR: &str = "init";

/// A backup that has been checked.
pub(super) struct Restoration {
    backup: PathBuf,
    lost: BTreeMap<u64, IpAddr>,
}

pub(super) fn has_data(directory: &Path) -> bool {
    // A mount point has the first, and a failed restore leaves the second.
    const IGNORED: [&str; 2] = ["lost+found", ".restoring"];
    let mut files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    files.any(|file| IGNORED.iter().all(|it| file.file_name() != *it))
}

impl Init {
    pub(super) fn plan_restore(
        &self,
        path: &Path,
        existing: Option<&Membership>,
    ) -> Result<(Setup, Restoration), Failure> {
        let (header, state) =
            backup::read_state(path).map_err(|error| Failure::refused(chain(&error)))?;
        let cluster_id = header.cluster_id.as_uuid();
        let site = state.site();
        let mut lost = hosts_among(header.members.iter().map(|(id, it)| (id.0, &it.address)));
        let highest =
            header.members.iter().map(|(id, _)| id.0).chain(site.hosts.keys().copied()).max();
        let mut next_id = highest.unwrap_or(0) + 1;
        let given = Secrets::read(&self.keys.clone().unwrap_or_else(|| self.dirs.etc()))?;
        let is_given = |host: &Host| given.hosts.contains(&host.address);
        if !given.hosts.is_empty() && !site.hosts.is_empty() && !site.hosts.values().any(is_given) {
            eprintln!(
                "warning: the keys name none of the backup's hosts, and may be another site's; \
                 if so, restore again, or both sites share an authority"
            );
        }
        // Hosts that joined after the backup got the next ids, in this order.
        for host in given.hosts.iter().filter(|_| existing.is_none()) {
            if !lost.values().chain(site.hosts.values().map(|it| &it.address)).any(|it| it == host)
            {
                lost.insert(next_id, *host);
                next_id += 1;
            }
        }
        let id = existing.map_or(next_id, |own| own.id);
        if let Some(own) = existing {
            let is_other = own.cluster_id.is_some_and(|it| it != cluster_id)
                || site
                    .hosts
                    .get(&id)
                    .is_some_and(|it| it.address != own.address || it.state == HostState::Retired);
            if is_other {
                return Err(Failure::refused(format!(
                    "{} is not that of a host in the backup",
                    self.dirs.etc().display()
                ))
                .hint("move the directory away; if it has the site's keys, give it with --keys"));
            }
            let data = configs::member(&self.dirs)?.data_dir;
            if has_data(&data) {
                return Err(Failure::refused(format!("{} is not empty", data.display())).hint(
                    "stop the services and move it away; or continue with its data by --recover",
                ));
            }
            let mut recorded = Record::read(&self.dirs)?.retirements.hosts;
            recorded.retain(|id, address| !site.hosts.contains_key(id) && *address != own.address);
            lost.extend(recorded);
            lost.extend(&own.others);
        }
        lost.remove(&id);
        check_down(&lost)?;
        // A live host may have taken a retired host's address after the backup.
        let reused =
            site.hosts.iter().filter(|(_, it)| it.state == HostState::Retired && is_given(it));
        check_down(&reused.map(|(id, it)| (*id, it.address)).collect())?;

        self.check_keys(&state, &given)?;
        let mut secrets = given;
        if secrets.ca_certificate.is_empty() || self.is_superseded(site, &secrets)? {
            eprintln!(
                "warning: the site gets a new certificate authority, which its clients must trust"
            );
            let keys = secrets.secret_keys;
            secrets = Secrets::generate(self.address)?;
            secrets.secret_keys.push_str(&keys);
            // The new authority is newer than those, so the next restore must accept it.
            for id in rotations(site) {
                secrets.ca_key.insert_str(0, &format!("# Rotation {id}\n"));
            }
        } else if existing.is_none() && !site.tokens.is_empty() {
            secrets.tokens.clear();
        } else if let Some(own) = self.dirs.read("tokens")?.filter(|_| existing.is_some()) {
            // Each host has its own file, and the keys may be another host's.
            secrets.tokens = own;
        }
        secrets.authority()?;
        if existing.is_none() {
            warn_of_lost_secrets(site);
        }
        secrets.check_replaces(&self.dirs)?;
        stop_services(&self.dirs)?;
        let own = Membership::alone(id, self.address).in_cluster(Some(cluster_id));
        let mut record = existing.is_none().then(|| Record::new(BTreeMap::new()));
        // For a retry, when this host's join.json no longer names them.
        record.iter_mut().for_each(|it| it.retirements.hosts.clone_from(&lost));
        Ok((Setup { own, secrets, record }, Restoration { backup: path.to_owned(), lost }))
    }

    /// An authority that was replaced may have leaked, and must not come back.
    fn is_superseded(&self, site: &Site, given: &Secrets) -> Result<bool, Failure> {
        let is_superseded = rotations(site).next().is_some_and(|id| !given.ca_key.contains(id));
        if is_superseded && !self.without_keys {
            return Err(Failure::refused(
                "the keys are from before the site's authority was rotated",
            )
            .hint("give a newer join.json, or add --without-keys to create a new authority"));
        }
        Ok(is_superseded)
    }

    fn check_keys(&self, state: &State, given: &Secrets) -> Result<(), Failure> {
        let needed = keys_needed(state);
        let mut missing = needed.clone();
        missing.retain(|name| key_lines(&given.secret_keys).all(|(other, _)| other != name));
        let wrong = wrong_keys(state, given)?.join(", ");
        let message = if !missing.is_empty() {
            format!("the backup has passwords that need the sealing keys {}", missing.join(", "))
        } else if !wrong.is_empty() {
            format!(
                "the sealing keys {wrong} are damaged: they open none of the backup's passwords"
            )
        } else if needed.is_empty() {
            return Ok(());
        } else {
            return print(&format!(
                "The backup's sealing keys are present: {}.\n",
                needed.join(", ")
            ));
        };
        if self.without_keys {
            eprintln!("warning: {message}; set those passwords again");
            return Ok(());
        }
        Err(Failure::refused(message)
            .hint("give --keys with a join.json that was saved after the last key rotation")
            .hint("if they are lost, --without-keys restores all but passwords and sealed drives"))
    }

    pub(super) async fn recover(&self, existing: Option<&Membership>) -> Result<Setup, Failure> {
        let own = existing.ok_or_else(|| {
            Failure::refused("--recover needs a host that has been set up")
                .hint("--restore starts from a backup")
        })?;
        if self.dirs.check_not_retired().is_err() {
            let file = self.dirs.file(RETIRED_FILE);
            return Err(Failure::refused(
                "this host was removed or retired, so its data is outdated",
            )
            .hint("recover on one of the site's hosts, or restore a backup")
            .hint(format!("if all of those are lost, delete {}, and repeat", file.display())));
        }
        let secrets = Secrets::read(&self.dirs.etc())?;
        // The manager keeps this list current even if the operator maintains that in api.toml.
        let mut others = secrets.hosts.iter().filter(|it| **it != own.address).peekable();
        if own.others.is_empty() && others.peek().is_none() {
            return Err(Failure::refused("this host is the only one, and needs no recovery")
                .hint(format!("--move {}=IP changes its address", own.id)));
        }
        check_down(&own.others)?;
        if let Some(host) = others.find(|it| recover::accepts_connections((**it, ports::MEMBER))) {
            return Err(Failure::refused(format!("the API service at {host} is still running"))
                .hint(
                    "a site that has a quorum needs no recovery; otherwise stop that host first",
                ));
        }
        let mut changes = keep_only(own, &own.others);
        let mut files = Vec::new();
        if self.address != own.address {
            eprintln!(
                "warning: this keeps only this host's writes, and retires the others; `init --move` \
                 is for hosts that are not lost"
            );
            files = relocate::plan(&self.dirs, &[(own.address, self.address)].into())?;
            changes.push(SiteCommand::MoveHosts { addresses: vec![(own.id, self.address)] });
        }
        stop_services(&self.dirs)?;
        let data = configs::member(&self.dirs)?.data_dir;
        let address = SocketAddr::new(self.address, ports::MEMBER).to_string();
        let (restored, _) =
            Box::pin(recover::recover(&data, Some(address), ACTOR, changes)).await?;
        finish(&self.dirs, &restored, own.others.clone())?;
        let own = relocate::write(&self.dirs, files)?;
        Ok(Setup { own: own.among(&[]), secrets, record: None })
    }
}

impl Restoration {
    pub(super) fn run(self, dirs: &HostDirs, own: &Membership) -> Result<(), Failure> {
        finish(dirs, &self.write_data(dirs, own)?, self.lost)
    }

    pub(super) fn write_data(
        &self,
        dirs: &HostDirs,
        own: &Membership,
    ) -> Result<Restored, Failure> {
        let address = SocketAddr::new(own.address, ports::MEMBER).to_string();
        let member = SoleMember { id: MemberId(own.id), address: &address };
        let data = configs::member(dirs)?.data_dir;
        let restored =
            backup::restore(&self.backup, &data, member, ACTOR, keep_only(own, &self.lost));
        restored.map_err(|error| refusal(&error))
    }
}

/// Only the lost hosts had the secrets of the site's settings.
fn warn_of_lost_secrets(site: &Site) {
    if site.rotations.contains_key(&Credential::NatsLogin) {
        eprintln!("warning: no backup holds the NATS login; set nats.url again, with it");
    }
    if site.setting(settings::PROXY).is_some() {
        eprintln!(
            "warning: no backup holds the proxy's login; if it has one, a restored site needs it again"
        );
    }
    for (_, key) in OF_SETTINGS.iter().filter(|it| site.value(it.1) == settings::HELD) {
        eprintln!(
            "warning: no backup holds the value of the setting {key}; a restored site needs it again"
        );
    }
}

/// The ids of the rotations that have replaced the site's authority, newest first.
fn rotations(site: &Site) -> impl Iterator<Item = &String> {
    let latest = site.rotations.get(&Credential::Authority).filter(|it| it.phase > Phase::Staged);
    latest.map(|it| &it.id).into_iter().chain(&site.earlier_authority_rotation)
}

/// The given keys that open none of the passwords which are sealed under their name.
fn wrong_keys(state: &State, given: &Secrets) -> Result<Vec<String>, Failure> {
    if given.secret_keys.is_empty() {
        return Ok(Vec::new());
    }
    let file = tempfile::NamedTempFile::new()
        .and_then(|file| std::fs::write(&file, &given.secret_keys).map(|()| file))
        .map_err(bessemer_host::Error::file("write to", &std::env::temp_dir()))?;
    let keys = KeyRing::open(file.path())
        .map_err(|it| Failure::refused(format!("`secret_keys` in the given keys {}", it.reason)))?;
    let mut wrong = unusable_keys(Some(&keys), state);
    wrong.retain(|name| keys.names().contains(name));
    Ok(wrong)
}

fn keep_only(own: &Membership, lost: &BTreeMap<u64, IpAddr>) -> Vec<SiteCommand> {
    vec![SiteCommand::KeepOnlyHost {
        id: own.id,
        address: own.address,
        lost: lost.clone().into_iter().collect(),
    }]
}

fn check_down(hosts: &BTreeMap<u64, IpAddr>) -> Result<(), Failure> {
    recover::check_down(
        hosts.iter().map(|(id, host)| (*id, SocketAddr::new(*host, ports::MEMBER).to_string())),
    )
}

pub(super) fn stop_services(dirs: &HostDirs) -> Result<(), Failure> {
    if systemd::runs(dirs) {
        systemd::systemctl(
            &[&["stop", systemd::MANAGER, "bessemer-nats"], &systemd::SERVICES[..]].concat(),
        )?;
    }
    Ok(())
}

/// Lets the manager stop the lost hosts from its first moment, and prints the result.
fn finish(
    dirs: &HostDirs,
    restored: &Restored,
    lost: BTreeMap<u64, IpAddr>,
) -> Result<(), Failure> {
    let mut record = Record::read(dirs)?;
    let own =
        std::mem::replace(&mut record.retirements.restoration, restored.restoration.to_string());
    let of_backup = restored.backup.restoration.map(|it| it.to_string());
    record.retirements.replaced.extend(of_backup.into_iter().chain([own]));
    record.retirements.hosts.extend(lost);
    record.write(dirs)?;
    dirs.remove(RETIRED_FILE)?;
    let backup = &restored.backup;
    print(&format!(
        "Site {} continues from revision {} of {}. Its other hosts are retired.\n\
         Later changes are lost, including revocations: check `bessemer token list`.\n\
         If a lost or retired host's disk is not erased, run `bessemer host rotate-authority`.\n\
         Every node is held: review `bessemer cluster holds`, then `bessemer cluster release`.\n\n",
        backup.cluster_id,
        backup.revision,
        at(backup)
    ))
}
