//! The services of a cluster, composed in one process.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_access::Role;
use bessemer_api::Member;
use bessemer_client::Client;
use bessemer_conductor::{
    AgentLimits, Concurrency, FakeConfig, HealthChecksConfig, HttpConfig, IpmiConfig, NatsConfig,
    PowerSyncConfig, RedfishConfig,
};
use bessemer_hardware::fake::AgentRunner;
use bessemer_proto::v1::ListConductorsRequest;
use bessemer_runtime::chain;
use bessemer_runtime::tls::{self, Transport};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::addresses;
use super::pki::Pki;
use crate::failure::Failure;

/// Any free port on the loopback interface.
const EPHEMERAL: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Short timeouts, because simulated machines boot in milliseconds.
const AGENT_LIMITS: AgentLimits = AgentLimits { boot_seconds: Some(30), silence_seconds: 15 };

/// The maximum number of agents that write images concurrently. The agents and the cache share this
/// process's 512 blocking threads. Each agent holds several while it writes, so a production
/// conductor's limit would starve the cache.
const DEPLOYS_AT_ONCE: NonZeroUsize = NonZeroUsize::new(32).expect("is not zero");

/// The timeout for election and registration, long enough for a host under build load.
const READY_LIMIT: Duration = Duration::from_secs(30);

/// The interval between readiness checks.
const READY_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct ClusterConfig {
    pub data_dir: PathBuf,
    /// The first member's address. Defaults to the saved address, or else the standard one.
    pub listen: Option<SocketAddr>,
    /// The number of members. Defaults to the saved number, or else 1.
    pub members: Option<usize>,
    /// The address on which the first member serves the dashboard.
    pub dashboard: Option<SocketAddr>,
    /// The address on which the first member serves Ironic's REST API.
    pub rest: Option<SocketAddr>,
    /// The NATS server to which events are published.
    pub nats: Option<String>,
    /// Starts the agents of simulated machines.
    pub agents: AgentRunner,
    /// Whether all services use TLS, with a private CA in the data directory.
    pub tls: bool,
}

/// A running cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub api_urls: Vec<String>,
    pub image_cache_url: String,
    pub dashboard_url: Option<String>,
    /// The certificates and the operator's token, if TLS is enabled.
    pub pki: Option<Pki>,
    stop: CancellationToken,
    services: JoinSet<Result<(), Failure>>,
}

impl Cluster {
    /// Starts all services. They stop when `stop` is cancelled, and cancel it if one fails.
    pub(crate) async fn start(
        config: ClusterConfig,
        stop: CancellationToken,
    ) -> Result<Self, Failure> {
        // Validate before binding: a bound address is saved, and would fail every later start.
        exposed(&config, config.listen)?;
        let data_dir = &config.data_dir;
        std::fs::create_dir_all(data_dir).map_err(|error| {
            Failure::refused(format!("cannot create {}: {error}", data_dir.display()))
        })?;
        let listeners = addresses::bind(data_dir, config.listen, config.members).await?;
        let members = members(&listeners)?;
        let bound = listeners.iter().filter_map(|listener| listener.local_addr().ok());
        let open = exposed(&config, bound)?;
        let pki = config.tls.then(|| Pki::make(data_dir, &open)).transpose()?;
        let scheme = if config.tls { "https" } else { "http" };
        let tls = |role: Role, name: &str| match &pki {
            None => Ok(tls::Config::default()),
            Some(pki) => pki.service(role, name),
        };
        let api_urls: Vec<_> =
            members.iter().map(|member| format!("{scheme}://{}", member.address)).collect();
        // Stops the services already started if this function returns early.
        let guard = stop.clone().drop_guard();
        let mut services = JoinSet::new();

        let mut cache = image_cache(data_dir);
        cache.tls = tls(Role::ImageCache, "dev")?;
        cache.url_key_files.extend(pki.iter().map(|pki| pki.url_key_file.clone()));
        let cache = bessemer_image_cache::start(cache, stop.clone())
            .await
            .map_err(|error| not_started("image cache", &error))?;
        let (image_cache_url, cache_address) = (cache.base_url().to_owned(), cache.grpc_address());
        let image_caches = vec![format!("{scheme}://{cache_address}")];
        services.spawn(async move { cache.finished().await.map_err(|error| broken(&error)) });

        let (mut dashboard, mut rest) = (config.dashboard, config.rest);
        let mut dashboard_url = None;
        for (member, listener) in members.iter().zip(listeners) {
            let dir = data_dir.join(format!("member-{}", member.id));
            let mut config = bessemer_api::Config::new(member.id, dir, members.clone());
            config.image_caches.clone_from(&image_caches);
            config.tls = tls(Role::Member, &member.id.to_string())?;
            config.token_file = pki.as_ref().map(|pki| pki.token_file.clone());
            config.secret_keys_file = pki.as_ref().map(|pki| pki.secret_keys_file.clone());
            config.dashboard_listen = dashboard.take();
            config.rest_listen = rest.take();
            let member = bessemer_api::start_on(listener, config, stop.clone())
                .await
                .map_err(|error| not_started("API service", &error))?;
            let address = member.dashboard_address;
            dashboard_url = dashboard_url.or_else(|| Some(format!("{scheme}://{}", address?)));
            services.spawn(async move { member.stopped().await.map_err(|error| broken(&error)) });
        }

        let mut conductor = conductor(data_dir, api_urls.clone(), image_caches);
        conductor.nats = config.nats.map(NatsConfig::new);
        conductor.tls = tls(Role::Conductor, "dev")?;
        conductor.signed_urls = pki
            .as_ref()
            .map(|pki| bessemer_conductor::SignedUrlsConfig { key_file: pki.url_key_file.clone() });
        conductor.secret_keys_file = pki.as_ref().map(|pki| pki.secret_keys_file.clone());
        let conductor = bessemer_conductor::start(conductor, config.agents, stop.clone())
            .await
            .map_err(|error| not_started("conductor", &error))?;
        services.spawn(async move {
            conductor.stopped().await;
            Ok(())
        });
        guard.disarm();
        Ok(Self { api_urls, image_cache_url, dashboard_url, pki, stop, services })
    }

    /// A client of all members, with the operator's credentials.
    pub(crate) fn client(&self, actor: &str) -> Result<Client, Failure> {
        let transport = match &self.pki {
            None => Transport::plain(),
            Some(pki) => pki.transport()?,
        };
        Ok(Client::over(&transport, &self.api_urls)?.with_actor(actor))
    }

    /// Returns when the cluster has a leader and a conductor to drive machines.
    pub(crate) async fn ready(&self, client: &Client) -> Result<(), Failure> {
        let ready = async {
            loop {
                let conductors = client.list_conductors(ListConductorsRequest {}).await?;
                if conductors.conductors.iter().any(|conductor| conductor.online) {
                    return Ok(());
                }
                tokio::time::sleep(READY_INTERVAL).await;
            }
        };
        tokio::time::timeout(READY_LIMIT, ready).await.unwrap_or_else(|_elapsed| {
            Err(Failure::failed(format!("the site was not ready within {READY_LIMIT:?}")))
        })
    }

    /// Waits until all services have stopped, after cancellation or the failure of one.
    pub(crate) async fn stopped(mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        while let Some(ended) = self.services.join_next().await {
            let was_cancelled = self.stop.is_cancelled();
            self.stop.cancel();
            let ended = match ended {
                Ok(Ok(())) if !was_cancelled => {
                    Err(Failure::failed("a service exited unexpectedly"))
                }
                Ok(ended) => ended,
                Err(panic) => Err(broken(&panic)),
            };
            // The first failure is the cause of the others.
            result = result.and(ended);
        }
        result
    }
}

/// The directory of the simulated machines' disks, with a subdirectory for each node id.
pub(crate) fn machines_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("machines")
}

fn members(listeners: &[TcpListener]) -> Result<Vec<Member>, Failure> {
    (1..)
        .zip(listeners)
        .map(|(id, listener)| {
            let address = listener.local_addr().map_err(|error| broken(&error))?;
            Ok(Member { id, address: address.to_string() })
        })
        .collect()
}

/// Returns the non-loopback addresses. Fails if there are any and TLS is disabled.
fn exposed(
    config: &ClusterConfig,
    members: impl IntoIterator<Item = SocketAddr>,
) -> Result<Vec<SocketAddr>, Failure> {
    let frontends = [config.dashboard, config.rest].into_iter().flatten();
    let open = members.into_iter().chain(frontends).filter(|address| !address.ip().is_loopback());
    let open: Vec<_> = open.collect();
    match open.first() {
        Some(address) if !config.tls => Err(Failure::refused(format!(
            "{address} can be reached by others"
        ))
        .hint("add --tls to require authentication; without it every caller has full access")),
        _ => Ok(open),
    }
}

/// A conductor of simulated machines.
fn conductor(
    data_dir: &Path,
    api_urls: Vec<String>,
    image_caches: Vec<String>,
) -> bessemer_conductor::Config {
    bessemer_conductor::Config {
        id: "dev".to_owned(),
        conductor_group: String::new(),
        api_urls,
        image_caches,
        listen: EPHEMERAL,
        advertised_address: None,
        nats: None,
        fake: Some(FakeConfig {
            machines_dir: machines_dir(data_dir),
            agent_program: PathBuf::new(),
            steps_dir: Some(data_dir.join("steps.d")),
        }),
        redfish: RedfishConfig::default(),
        ipmi: IpmiConfig::default(),
        http: Some(HttpConfig {
            ramdisk_api_urls: None,
            listen: EPHEMERAL,
            advertised_url: None,
            insecure: true,
            ramdisk_dir: None,
            https: None,
        }),
        tls: tls::Config::default(),
        secret_keys_file: None,
        ansible: None,
        health_checks: Some(HealthChecksConfig { commands_dir: data_dir.join("health.d") }),
        anaconda: Default::default(),
        inspection: Default::default(),
        signed_urls: None,
        concurrency: Concurrency { deploys: DEPLOYS_AT_ONCE, ..Concurrency::default() },
        agent: AGENT_LIMITS,
        fast_track: Default::default(),
        power_sync: PowerSyncConfig::default(),
        sensors: Default::default(),
        cluster_id: None,
        bmc_address: None,
        proxy: None,
        no_proxy: Vec::new(),
        ironic_networking: Default::default(),
        neutron: Default::default(),
        logs: Default::default(),
        metrics_listen: None,
        telemetry: bessemer_runtime::telemetry::Config::default(),
    }
}

/// Allows any readable local file as an image, because the cache runs as the invoking user.
fn image_cache(data_dir: &Path) -> bessemer_image_cache::Config {
    bessemer_image_cache::Config {
        data_dir: data_dir.join("image-cache"),
        grpc_listen: EPHEMERAL,
        http_listen: EPHEMERAL,
        file_roots: vec![PathBuf::from("/")],
        ..bessemer_image_cache::Config::default()
    }
}

fn not_started(service: &str, error: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::failed(format!("the {service} did not start: {}", chain(error)))
}

fn broken(error: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::failed(chain(error))
}
