//! Decides what a host should do, from the site and the host's files. Nothing here does I/O or
//! reads a clock.

pub(crate) mod backups;
pub(crate) mod certificates;
pub mod dnsmasq;
pub mod edit;
pub mod nats;
pub(crate) mod retirement;
pub mod rotation;
pub(crate) mod stream;
pub mod templates;
#[cfg(test)]
mod tests;
pub mod watchdog;

use std::path::PathBuf;

use bessemer_domain::site::Site;

use self::edit::Merge;
use crate::Error;
use crate::files::record::to_json;
use crate::files::secrets::{self, Secrets};
use crate::files::{Access, HostDirs, Membership, Service, Snapshot};

/// The site as this host last saw it.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) own: Membership,
    pub(crate) site: Site,
    /// Differs between clusters, and after each restore.
    pub(crate) history: String,
    /// The id of the latest restore or recovery; empty if there was none.
    pub(crate) restoration: String,
}

/// A change of the host's files. Each is idempotent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Write {
        name: String,
        content: String,
        access: Access,
    },
    /// Replaces `old` by `new`, if the service accepts that and the file has not changed since.
    Edit {
        service: Service,
        old: String,
        new: String,
    },
    RenewCertificates,
    /// Moves each NATS store beside this one to `previous`.
    SetOtherStoresAside(PathBuf),
}

impl Action {
    fn write(name: &str, content: impl Into<String>, access: Access) -> Self {
        Self::Write { name: name.to_owned(), content: content.into(), access }
    }
}

/// The plan for an optional service, in the order of its fields. The stop comes first, so that the
/// service cannot go on with an old file if the manager dies halfway.
#[derive(Debug, Default)]
pub(crate) struct DaemonPlan {
    pub(crate) stops: bool,
    pub(crate) actions: Vec<Action>,
    pub(crate) runs: bool,
}

impl DaemonPlan {
    const OFF: Self = Self { stops: true, actions: Vec::new(), runs: false };
}

/// Updates the files by which this host finds its cluster, and the copy of its keys. An error
/// concerns one file, and does not hold up the others.
pub(crate) fn files(dirs: &HostDirs, view: &View, files: &Snapshot) -> Vec<Result<Action, Error>> {
    let copy = || {
        let mut secrets = Secrets::of(files)?;
        secrets.hosts = view.own.all().into_values().collect();
        let write = |old| Action::write(secrets::FILE, secrets.to_copy(old), Access::Secret);
        Ok(files.get(secrets::FILE)?.map(write))
    };
    let edit = |service: Service| {
        let Some(old) = files.get(service.file())? else { return Ok(None) };
        let template = templates::render(service, &view.own, dirs, None);
        let new = edit::merged(service, old, &template, Merge::Membership)?;
        Ok((new != old).then(|| Action::Edit { service, old: old.to_owned(), new }))
    };
    let hosts: Vec<_> = view.site.running_hosts().map(|(_, host)| host.address).collect();
    let targets = to_json(&templates::prometheus_targets(&hosts));
    let targets = Action::write("prometheus-targets.json", targets, Access::Public);
    let actions = [copy(), Ok(Some(targets))].into_iter().chain(Service::ALL.map(edit));
    actions.filter_map(Result::transpose).collect()
}

/// Fails while the site does not have the addresses of `init --move`. The manager would otherwise
/// write the old ones back.
pub(crate) fn check_move(view: &View, in_file: &Membership) -> Result<(), Error> {
    let addresses = in_file.all();
    for (id, host) in view.site.running_hosts() {
        if let Some(given) = addresses.get(&id).filter(|it| **it != host.address) {
            return Err(Error::MoveUnrecorded { id, recorded: host.address, given: *given });
        }
    }
    Ok(())
}
