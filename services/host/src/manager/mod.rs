//! The host manager. It reads the site from the ledger once a second, and brings this host's keys,
//! certificates, files and optional services in line. Each task fails on its own, and `doctor`
//! shows the error.

mod actions;
mod backups;
mod credentials;
mod daemon;
mod follow;
mod local;
mod nats;
mod notices;
mod retirement;
mod s3;
mod server;
mod services;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use bessemer_client::Client;
use bessemer_proto::v1;
use bessemer_runtime::telemetry;
use tokio::sync::{Mutex, SetOnce, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub use self::retirement::is_retired;
pub use self::server::client;
use self::services::Services;
pub use self::services::{NATS, NETWORK_BOOT, check_network_boot};
use crate::certificates::{self, Renew};
use crate::checks::Checks;
pub use crate::error::SELF_REPAIR;
use crate::files::record::{RETIRED_FILE, Record};
use crate::files::{Access, HostDirs, Membership, Service, Snapshot};
use crate::plan::View;
use crate::{Error, systemd};

const INTERVAL: Duration = Duration::from_secs(1);

/// The way in which the host's other services run.
#[derive(Debug)]
pub enum Mode {
    /// As the package's units.
    Systemd,
    /// As processes that the manager does not control.
    Separate,
    /// In this process. The token is cancelled once the member has joined its cluster.
    Embedded(CancellationToken),
}

struct Manager {
    dirs: HostDirs,
    checks: Box<dyn Checks>,
    uses_systemd: bool,
    /// Locked while keys and certificates are read or written.
    record: Mutex<Record>,
    /// The latest membership, and a client of those members.
    members: watch::Sender<(Membership, Client)>,
    /// `None` until the host is registered.
    view: watch::Sender<Option<View>>,
    status: watch::Sender<v1::HostStatus>,
    guard: bessemer_access::Guard,
    /// The reason, once the host has learned of its retirement.
    retired: SetOnce<String>,
}

/// Runs the manager as a process of its own, until a signal comes or the host is retired.
pub async fn run_process(dirs: HostDirs, checks: Box<dyn Checks>) -> Result<(), Error> {
    let mut logs = telemetry::Config::default();
    logs.filter = dirs.config(Service::Member)?.telemetry.filter.unwrap_or(logs.filter);
    let _telemetry = telemetry::init(systemd::MANAGER, &logs)?;
    let stop = bessemer_runtime::on_signal().map_err(Error::Signals)?;
    let mode = if systemd::runs(&dirs) { Mode::Systemd } else { Mode::Separate };
    run(dirs, checks, mode, stop).await
}

/// Runs until `stop` is cancelled. A retirement cancels it too.
pub async fn run(
    dirs: HostDirs,
    checks: Box<dyn Checks>,
    mode: Mode,
    stop: CancellationToken,
) -> Result<(), Error> {
    let uses_systemd = matches!(mode, Mode::Systemd);
    let manager = Arc::new(Manager::new(dirs, checks, uses_systemd)?);
    let mut services = Services::new(&manager.dirs, uses_systemd);
    // Separate tasks, so that one which waits for systemd or a disk does not hold up the others.
    let mut tasks = JoinSet::new();
    tasks.spawn(server::serve(Arc::clone(&manager)));
    tasks.spawn(follow::run(Arc::clone(&manager), mode));
    tasks.spawn(follow::submit_pending(Arc::clone(&manager)));
    tasks.spawn(local::maintain_keys(Arc::clone(&manager)));
    tasks.spawn(local::check_configs(Arc::clone(&manager)));
    tasks.spawn(backups::run(Arc::clone(&manager)));
    tasks.spawn(s3::run(Arc::clone(&manager)));
    tasks.spawn(stream::run(Arc::clone(&manager)));
    tasks.spawn(notices::run(Arc::clone(&manager)));
    tasks.spawn(retirement::ask_members(Arc::clone(&manager)));
    let reason = tokio::select! {
        biased;
        reason = manager.retired.wait() => reason,
        () = stop.cancelled() => return Ok(()),
        Some(ended) = tasks.join_next() => return ended.expect("a task of the manager has panicked"),
        () = Box::pin(services.run(&manager)) => return Ok(()),
    };
    tracing::warn!(reason, "this host has been retired; stopping its services");
    tasks.abort_all();
    // No step depends on the one before it, because the disk may be full.
    let mut results = vec![manager.dirs.update(RETIRED_FILE, reason, Access::Public).map(drop)];
    stop.cancel();
    if uses_systemd {
        for verb in [&["stop"][..], &["disable", systemd::MANAGER]] {
            results.push(systemd::systemctl(&[verb, &systemd::SERVICES].concat()).map(drop));
        }
    }
    results.push(services.stop());
    results.into_iter().collect()
}

impl Manager {
    fn new(dirs: HostDirs, checks: Box<dyn Checks>, uses_systemd: bool) -> Result<Self, Error> {
        let own = dirs.membership()?;
        // `maintain_keys` repeats this, and reports an error.
        certificates::renew(&dirs, &own, Renew::Due).ok();
        let client = dirs.client(own.addresses(), own.cluster_id)?;
        Ok(Self {
            record: Mutex::new(Record::read(&dirs)?),
            members: watch::Sender::new((own, client)),
            view: watch::Sender::default(),
            status: watch::Sender::default(),
            guard: bessemer_access::Guard::holding(None, None),
            retired: SetOnce::new_with(dirs.read(RETIRED_FILE)?),
            dirs,
            checks,
            uses_systemd,
        })
    }

    fn own(&self) -> Membership {
        self.members.borrow().0.clone()
    }

    fn client(&self) -> Client {
        self.members.borrow().1.clone()
    }

    fn view(&self) -> Option<View> {
        self.view.borrow().clone()
    }

    /// The files at a moment when no rotation or renewal is halfway.
    async fn snapshot(&self) -> Snapshot {
        let _record = self.record.lock().await;
        self.dirs.snapshot()
    }

    fn warn(&self, task: &str, risk: Option<String>) {
        self.status.send_modify(|status| {
            status.warnings.remove(task);
            status.warnings.extend(risk.map(|risk| (task.to_owned(), risk)));
        });
    }

    /// Records the result of a task, for `doctor`.
    fn report(&self, task: &str, result: Result<(), Error>) {
        self.status.send_modify(|status| {
            status.repairing.retain(|it| it != task);
            status.errors.remove(task);
            let Err(error) = result else { return };
            status.repairing.extend(matches!(error, Error::Nats(_)).then(|| task.to_owned()));
            let error = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
            tracing::warn!(task, error, "a task of the host manager fails");
            status.errors.insert(task.to_owned(), error);
        });
    }
}
