//! `bessemer serve`: the services of one host in one process.

use std::net::IpAddr;

use bessemer_hardware::fake::AgentRunner;
use bessemer_host::certificates::{self, Renew};
use bessemer_host::files::HostDirs;
use bessemer_host::manager::{self, Mode};
use bessemer_runtime::{chain, telemetry};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::configs::{self, InProcess};
use super::ready;
use crate::failure::{Exit, Failure};
use crate::output::print;

#[derive(Debug, clap::Args)]
pub(crate) struct Serve {
    #[command(flatten)]
    dirs: HostDirs,
    /// Run only the host manager, because the other services have processes of their own. A new
    /// host joins its site only without this option
    #[arg(long)]
    manager_only: bool,
}

fn failed<E: std::error::Error + 'static>(service: &'static str) -> impl Fn(E) -> Failure {
    move |error| Failure::failed(format!("{service}: {}", chain(&error)))
}

/// The time that the manager gets to record a retirement of which `serve` has learned first.
const RETIREMENT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Without a quorum yet, this host must keep running so that the others can form one.
async fn retry(wait: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
    loop {
        match ready::in_time(wait()).await {
            Err(failure) if failure.exit() != Exit::Refused => eprintln!("{failure}"),
            outcome => return outcome,
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}

impl Serve {
    /// Runs until a signal comes or a service ends, which stops the others.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if self.manager_only {
            return Ok(Box::pin(manager::run_process(self.dirs, Box::new(InProcess))).await?);
        }
        let logs = configs::member(&self.dirs)?.telemetry;
        let _telemetry = telemetry::init("bessemer", &logs).map_err(failed("telemetry"))?;
        let stop = bessemer_runtime::on_signal().map_err(failed("signals"))?;
        let mut services = JoinSet::new();
        let first = Box::pin(self.supervise(&mut services, &stop)).await;
        if !services.is_empty() && first.as_ref().is_err_and(|it| it.exit() == Exit::Refused) {
            tokio::time::timeout(RETIREMENT_TIMEOUT, stop.cancelled()).await.ok();
        }
        stop.cancel();
        std::iter::once(first).chain(services.join_all().await).collect()
    }

    /// Starts the services, and returns the result of the first that ends.
    async fn supervise(
        &self,
        services: &mut JoinSet<Result<(), Failure>>,
        stop: &CancellationToken,
    ) -> Result<(), Failure> {
        let dirs = &self.dirs;
        dirs.check_not_retired()?;
        let own = dirs.membership()?;
        certificates::renew(dirs, &own, Renew::Due)?;
        let member = configs::member(dirs)?;
        let conductor = configs::conductor(dirs)?;
        let cache = configs::cache(dirs)?;
        let cache = bessemer_image_cache::start(cache, stop.clone())
            .await
            .map_err(failed("image cache"))?;
        services.spawn(async { cache.finished().await.map_err(failed("image cache")) });
        let member =
            bessemer_api::start(member, stop.clone()).await.map_err(failed("API service"))?;
        services.spawn(async { member.stopped().await.map_err(failed("API service")) });
        check_ports(&conductor, conductor.bmc_address)?;
        let joined = CancellationToken::new();
        let mode = Mode::Embedded(joined.clone());
        let manager = manager::run(dirs.clone(), Box::new(InProcess), mode, stop.clone());
        services.spawn(async { Ok(manager.await?) });

        // Before the conductor, whose id would be another host's if the member's is.
        let client = ready::client(dirs, &own)?;
        tokio::select! {
            Some(ended) = services.join_next() => {
                dirs.check_not_retired()?;
                return ended.map_err(failed("serve"))?;
            }
            voter = retry(async || ready::until_voter(dirs, &client, &own).await) => voter?,
        }
        joined.cancel();
        let agent =
            conductor.fake.as_ref().map(|fake| fake.agent_program.clone()).unwrap_or_default();
        let conductor =
            bessemer_conductor::start(conductor, AgentRunner::Program(agent), stop.clone())
                .await
                .map_err(failed("conductor"))?;
        services.spawn(async {
            conductor.stopped().await;
            Ok(())
        });
        let announce = async {
            retry(async || ready::until_registered(dirs, &client, own.id).await).await?;
            print("ready\n").ok();
            std::future::pending().await
        };
        tokio::select! {
            Some(ended) = services.join_next() => ended.map_err(failed("serve"))?,
            refused = announce => refused,
        }
    }
}

/// The conductor starts after the member has become a voter. If it failed then, a new host would
/// take the quorum of a small site with it.
fn check_ports(
    config: &bessemer_conductor::Config,
    bmc_address: Option<IpAddr>,
) -> Result<(), Failure> {
    let http = config.http.as_ref().map(|it| it.listen);
    let https = config.http.as_ref().and_then(|it| it.https.as_ref()).map(|it| it.listen);
    let for_bmcs = [http, https].map(|it| Some((bmc_address?, it?.port()).into()));
    let own = [Some(config.listen), config.metrics_listen, http, https];
    for address in own.into_iter().chain(for_bmcs).flatten() {
        std::net::TcpListener::bind(address).map_err(|error| {
            Failure::failed(format!("conductor: cannot listen on {address}: {error}"))
                .hint("free the port, or change it in conductor.toml")
        })?;
    }
    Ok(())
}
