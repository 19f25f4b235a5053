//! Runs NATS and dnsmasq where the site wants them.

use std::net::IpAddr;
use std::path::Path;

use tokio::task::block_in_place;
use tokio::time::sleep;

use super::daemon::Daemon;
use super::{INTERVAL, Manager};
use crate::Error;
use crate::files::HostDirs;
use crate::plan::dnsmasq::{self, Unservable};
use crate::plan::{DaemonPlan, nats};

/// The names of the services in a host's status.
pub const NATS: &str = "nats";
pub const NETWORK_BOOT: &str = "network boot";

pub(super) struct Services {
    nats: Daemon,
    dnsmasq: Daemon,
}

/// Refuses a range that this host cannot serve.
pub fn check_network_boot(address: IpAddr, range: &str) -> Result<(), Error> {
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    dnsmasq::check(address, range, &routes)?;
    let missing =
        [dnsmasq::PROGRAM, dnsmasq::IPXE_DIR].into_iter().find(|it| !Path::new(it).exists());
    missing.map_or(Ok(()), |path| Err(Unservable::NotInstalled(path).into()))
}

impl Services {
    pub(super) fn new(dirs: &HostDirs, uses_systemd: bool) -> Self {
        let unit = |name| uses_systemd.then_some(name);
        let nats = ["-c", &dirs.file(nats::FILE).display().to_string()];
        let config = format!("--conf-file={}", dirs.file(dnsmasq::FILE).display());
        let dnsmasq = ["--keep-in-foreground", "--pid-file=", "--log-facility=-", &config];
        Self {
            nats: Daemon::new(unit("bessemer-nats"), nats::PROGRAM, &nats),
            dnsmasq: Daemon::new(unit("bessemer-dnsmasq"), dnsmasq::PROGRAM, &dnsmasq),
        }
    }

    pub(super) async fn run(&mut self, manager: &Manager) {
        let nats = super::nats::run(manager, &mut self.nats);
        let dnsmasq = async {
            loop {
                manager.report_service(NETWORK_BOOT, run_dnsmasq(manager, &mut self.dnsmasq).await);
                sleep(INTERVAL).await;
            }
        };
        tokio::join!(nats, dnsmasq);
    }

    pub(super) fn stop(&mut self) -> Result<(), Error> {
        [self.dnsmasq.stop(), self.nats.stop()].into_iter().collect()
    }
}

async fn run_dnsmasq(manager: &Manager, daemon: &mut Daemon) -> Result<bool, Error> {
    let plan = dnsmasq::plan(&manager.dirs, manager.view().as_ref(), &manager.dirs.snapshot())?;
    let unmanaged = || DaemonPlan { runs: !daemon.is_disabled(), ..DaemonPlan::default() };
    let plan = plan.unwrap_or_else(unmanaged);
    manager.supervise(daemon, plan).await
}

impl Manager {
    /// Returns whether the service's process runs.
    pub(super) async fn supervise(
        &self,
        daemon: &mut Daemon,
        plan: DaemonPlan,
    ) -> Result<bool, Error> {
        if plan.stops {
            block_in_place(|| daemon.stop())?;
        }
        for action in plan.actions {
            self.execute(action).await?;
        }
        Ok(plan.runs && block_in_place(|| daemon.ensure())?)
    }

    pub(super) fn report_service(&self, name: &str, is_running: Result<bool, Error>) {
        self.status.send_modify(|status| {
            status.services.retain(|it| it != name);
            status.services.extend(matches!(is_running, Ok(true)).then(|| name.to_owned()));
            status.services.sort();
        });
        self.report(name, is_running.map(drop));
    }
}
