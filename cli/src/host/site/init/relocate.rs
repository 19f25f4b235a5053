//! `init --move`: hosts get new addresses, and keep their data.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bessemer_host::files::secrets::Secrets;
use bessemer_host::files::{Access, HostDirs, Membership, Service};
use bessemer_host::plan::edit;

use super::{Init, Setup, restore};
use crate::arguments::ArgumentError;
use crate::failure::Failure;

pub(super) fn parse(text: &str) -> Result<(u64, IpAddr), ArgumentError> {
    let pair = text.split_once('=').and_then(|(id, address)| {
        let address: IpAddr = address.trim().parse().ok()?;
        (!address.is_unspecified()).then_some((id.trim().parse().ok()?, address))
    });
    pair.ok_or(ArgumentError::NoMove)
}

impl Init {
    pub(super) fn move_hosts(&self, existing: Option<&Membership>) -> Result<Setup, Failure> {
        let own =
            existing.ok_or_else(|| Failure::refused("--move needs a host that has been set up"))?;
        self.dirs.check_not_retired()?;
        let known: Vec<_> = own.all().iter().map(|(id, it)| format!("{id}={it}")).collect();
        let refuse = |reason: String| {
            Err(Failure::refused(format!("--move {reason}")).hint(format!(
                "this is host {}, and it knows {}",
                own.id,
                known.join(",")
            )))
        };
        let mut after = own.all();
        let mut seen = BTreeSet::new();
        for (id, address) in &self.moves {
            if after.insert(*id, *address).is_none() || !seen.insert(id) {
                return refuse(format!("names host {id}, which is unknown or given twice"));
            }
        }
        if after.values().collect::<BTreeSet<_>>().len() < after.len() {
            return refuse("gives two hosts the same address".to_owned());
        }
        if after[&own.id] != self.address {
            return refuse(format!("has this host at {}, and not at --address", after[&own.id]));
        }
        let secrets = Secrets::read(&self.dirs.etc())?;
        // The new address needs new certificates.
        secrets.authority()?;
        let files = plan(&self.dirs, &own.all().into_values().zip(after.into_values()).collect())?;
        restore::stop_services(&self.dirs)?;
        Ok(Setup { own: write(&self.dirs, files)?, secrets, record: None })
    }
}

/// The services' files with new addresses for old ones. The member's is last, because a repeat
/// after a crash reads the old addresses from it.
pub(super) fn plan(
    dirs: &HostDirs,
    addresses: &BTreeMap<IpAddr, IpAddr>,
) -> Result<Vec<(Service, String)>, Failure> {
    let mut files = Vec::new();
    for service in [Service::ImageCache, Service::Conductor, Service::Member] {
        if let Some(text) = dirs.read(service.file())? {
            files.push((service, edit::moved(service, &text, addresses)?));
        }
    }
    Ok(files)
}

pub(super) fn write(dirs: &HostDirs, files: Vec<(Service, String)>) -> Result<Membership, Failure> {
    for (service, text) in files {
        dirs.update(service.file(), &text, Access::Public)?;
    }
    Ok(dirs.membership()?)
}
