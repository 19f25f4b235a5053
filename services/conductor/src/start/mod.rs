//! Start-up: builds every part from the configuration, and runs them until one ends.

mod error;
mod files;
mod listeners;
mod monitoring;
mod site;

use std::net::SocketAddr;
use std::sync::Arc;

use bessemer_access::Guard;
use bessemer_domain::State;
use bessemer_domain::conductor::Registration;
use bessemer_domain::conductor::queries::Follower;
use bessemer_domain::identity::Architecture;
use bessemer_domain::model::ids::{ConductorId, Incarnation};
use bessemer_domain::order::queries::readiness::Ramdisks;
use bessemer_domain::process::lease::OwnLease;
use bessemer_hardware::fake::AgentRunner;
use bessemer_hardware::redfish::Redfish;
use bessemer_image::permit::PermitKey;
use bessemer_runtime::config::Reloaded;
use bessemer_runtime::proxy::{Proxy, ProxyChoice};
use bessemer_runtime::site_files::SiteFiles;
use bessemer_runtime::tls::Transport;
use bessemer_secrets::KeyRing;
use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

pub use self::error::StartError;
use self::listeners::{Handlers, Listeners};
use crate::agent::sessions::Sessions;
use crate::bmc::consoles::Consoles;
use crate::bmc::drivers::{HardwareTypes, redfish_timeouts};
use crate::bmc::firmware_sync::FirmwareSync;
use crate::bmc::gate::Gate;
use crate::bmc::observed::ObservedNodes;
use crate::bmc::power::PowerControl;
use crate::bmc::requests::BmcRequests;
use crate::bmc::{power_sync, sensors};
use crate::boots::Boots;
use crate::cluster::replica::Replica;
use crate::cluster::{
    self, Cluster, Directory, Followers, Heartbeats, Identity, Members, Proposals,
};
use crate::config::{Config, SignedUrlsConfig};
use crate::http::boot_media::BootMedia;
use crate::http::network_boot::DeployRamdisk;
use crate::images::{ImageCaches, Images};
use crate::logs::{Logs, SavedLogs};
use crate::metrics::Metrics;
use crate::network;
use crate::progress::ProgressBoard;
use crate::reconcile::perform::Workers;
use crate::reconcile::{health_checks, work};
use crate::{publish, steps};

fn permit_key(config: &SignedUrlsConfig) -> Result<Reloaded<PermitKey>, StartError> {
    let secret = bessemer_runtime::config::signing_key(&config.key_file)?;
    PermitKey::derive(&secret)
        .map(|key| Reloaded::new(config.key_file.clone(), key, |it| PermitKey::derive(it).ok()))
        .map_err(|source| StartError::WeakSecret { path: config.key_file.clone(), source })
}

/// A running conductor.
#[derive(Debug)]
pub struct Handle {
    /// The bound address for agent sessions.
    pub address: SocketAddr,
    /// The bound address for metrics and health checks, if enabled.
    pub metrics_address: Option<SocketAddr>,
    tasks: JoinSet<()>,
    stop: CancellationToken,
}

impl Handle {
    /// Runs a task until the conductor stops.
    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(task.boxed()).map(drop));
    }

    /// Waits until the conductor has stopped, because its token was cancelled or one of its tasks
    /// ended. A task ends only through a bug or because another process has the conductor's name,
    /// and then all others are stopped.
    pub async fn stopped(mut self) {
        self.tasks.join_next().await;
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
    }
}

/// The components that are built from the configuration before any address is bound.
struct Parts {
    id: ConductorId,
    transport: Transport,
    members: Arc<Members>,
    images: Arc<ImageCaches>,
    keys: Option<KeyRing>,
    ramdisk: Option<DeployRamdisk>,
    networks: Arc<network::Services>,
    proxy: ProxyChoice,
}

impl Parts {
    async fn new(config: &Config) -> Result<Self, StartError> {
        network::check_logins(config).map_err(|it| StartError::Setting(it.to_string()))?;
        let transport = listeners::transport(config)?;
        listeners::check_advertised(config, &transport)?;
        config.bmc_address.iter().try_for_each(|it| files::check_bmc_address(config, *it))?;
        let ramdisk = match config.http.as_ref().and_then(|http| http.ramdisk_dir.clone()) {
            Some(dir) => {
                let urls = config.http.as_ref().and_then(|http| http.ramdisk_api_urls.clone());
                let urls = urls.unwrap_or_else(|| config.api_urls.clone());
                Some(
                    DeployRamdisk::open(dir, urls, transport.clone())
                        .await
                        .map_err(|it| StartError::Ramdisk(it.to_string()))?,
                )
            }
            None => None,
        };
        config
            .nats
            .as_ref()
            .map(publish::login::check)
            .transpose()
            .map_err(|it| StartError::Setting(it.to_string()))?;
        let address = |field| move |source| StartError::Address { field, source };
        let key = config.signed_urls.as_ref().map(permit_key).transpose()?;
        Ok(Self {
            id: ConductorId::try_new(&config.id)?,
            members: Members::new(&config.api_urls, &transport).map_err(address("api_urls"))?,
            images: Arc::new(
                ImageCaches::new(&config.image_caches, key, &transport)
                    .map_err(address("image_caches"))?,
            ),
            keys: config.secret_keys_file.as_deref().map(KeyRing::open).transpose()?,
            ramdisk,
            networks: Arc::new(network::Services::new(config)),
            proxy: Proxy::new(config.proxy.as_deref(), &config.no_proxy)
                .map(|own| ProxyChoice::new(own, SiteFiles::beside(config.tls.ca_file.as_deref())))
                .map_err(|error| StartError::Setting(format!("proxy {error}")))?,
            transport,
        })
    }
}

/// Validates a configuration and the files that it names as [`start`] does, but starts nothing.
///
/// # Errors
/// As [`start`].
pub async fn check(config: &Config) -> Result<(), StartError> {
    Parts::new(config).await.map(drop)
}

/// The files that a conductor with this configuration has for machines to boot.
fn boot_files(
    config: &Config,
    has_iso: bool,
    ramdisk: Option<&DeployRamdisk>,
    boot_media: &BootMedia,
) -> Ramdisks {
    let directory = config.http.as_ref().and_then(|http| http.ramdisk_dir.as_deref());
    Ramdisks {
        iso: has_iso,
        own_iso: has_iso && config.redfish.deploy_iso.is_none(),
        network: directory.is_some(),
        lacks_bootc: ramdisk.is_some_and(DeployRamdisk::lacks_bootc),
        lacks_amd64: ramdisk.is_some_and(|ramdisk| ramdisk.lacks(Architecture::Amd64)),
        lacks_arm64: ramdisk.is_some_and(|ramdisk| ramdisk.lacks(Architecture::Arm64)),
        loaders: boot_media.has_loaders(),
        serves_files: config.http.is_some(),
    }
}

/// Starts a conductor. `runner` starts the agents of `fake` machines, if those are configured.
///
/// # Errors
/// [`StartError`] if the configuration is invalid or an address is in use. An unreachable cluster
/// is not an error, and is retried indefinitely.
pub async fn start(
    config: Config,
    runner: AgentRunner,
    stop: CancellationToken,
) -> Result<Handle, StartError> {
    let parts = Parts::new(&config).await?;
    if let Some(cluster_id) = config.cluster_id {
        parts.members.cluster.bind(cluster_id);
    }
    let transport = parts.transport.clone();
    let listeners =
        Listeners::bind(&config, config.bmc_address, transport, parts.ramdisk.clone()).await?;
    let mut handle = Handle {
        address: listeners.address,
        metrics_address: listeners.metrics_address(),
        tasks: JoinSet::new(),
        stop: stop.child_token(),
    };
    let saved_logs = SavedLogs::open(&config.logs).map_err(|error| {
        let dir = config.logs.dir.clone().unwrap_or_default();
        StartError::Setting(format!("logs.dir {}: {error}", dir.display()))
    })?;
    assemble(config, parts, saved_logs, listeners, runner, &mut handle);
    Ok(handle)
}

/// Connects the parts and spawns their tasks.
#[expect(clippy::too_many_lines, reason = "the one place that sees every part")]
fn assemble(
    config: Config,
    parts: Parts,
    saved_logs: SavedLogs,
    listeners: Listeners,
    runner: AgentRunner,
    handle: &mut Handle,
) {
    let Parts { id, transport, members, images, keys, ramdisk, networks, proxy } = parts;
    let metrics = Metrics::new(&id);
    let progress = ProgressBoard::default();

    let (proposals, send_proposals) = Proposals::new(Arc::clone(&members), &id);
    let (state_sender, state) = watch::channel(State::default());
    let (lease_sender, lease) = watch::channel(OwnLease::default());
    let cluster = Cluster {
        own: Arc::new(Identity { id: id.clone(), incarnation: Incarnation::new(Uuid::new_v4()) }),
        replica: Replica::new(state, keys.clone()),
        lease,
        proposer: Arc::new(proposals),
    };
    let logs = Logs::new(saved_logs, cluster.replica.clone());
    handle.tasks.spawn(logs.clone().maintain(handle.stop.clone()));
    let directory = Directory::new(cluster.replica.clone(), Arc::clone(&members));
    let follower = Follower { conductor: id.clone(), publishes: config.nats.is_some() };
    let (followers, changes, notices) =
        Followers::new(follower, state_sender, metrics.clone(), keys.clone());
    handle.spawn(cluster::learn(Arc::clone(&members)));
    handle.spawn(cluster::follow(Arc::clone(&members), followers));

    let guard = if transport.is_secure() { Guard::holding(None, None) } else { Guard::open() };
    let site = site::SiteFollower {
        config: config.clone(),
        replica: cluster.replica.clone(),
        members: Arc::clone(&members),
        images: Arc::clone(&images),
        ramdisk: ramdisk.clone(),
        guard: guard.clone(),
    };
    handle.spawn(site.run());
    let images: Arc<dyn Images> = images;

    let settings = config.site_settings();
    let deploy_iso = listeners.deploy_iso(config.redfish.deploy_iso.clone());
    let boot_media = Arc::new(BootMedia::new(Arc::clone(&images), ramdisk.clone()));
    let ramdisks = boot_files(&config, deploy_iso.is_some(), ramdisk.as_ref(), &boot_media);
    let redfish = listeners.announce_to(Redfish::new(deploy_iso));
    let hardware = HardwareTypes::new(&config, redfish, runner, keys.clone());
    let registration = Registration {
        incarnation: cluster.own.incarnation,
        conductor_group: config.conductor_group,
        hardware_types: hardware.names().map(str::to_owned).collect(),
        address: listeners.advertised(config.advertised_address),
        settings,
    };
    let boots = Boots::new(Arc::clone(&members), registration.address.clone());
    handle.tasks.spawn(hardware.end_sessions(handle.stop.clone()));
    let gate = Gate::new(cluster.clone(), Arc::new(hardware));
    let rejected_logins = Arc::default();
    let readings = Arc::new(sensors::Readings::new(
        gate.clone(),
        Arc::clone(&rejected_logins),
        config.sensors,
    ));
    let consoles = Consoles::new(gate.clone(), logs.clone());
    handle.spawn(power_sync::run(
        gate.clone(),
        Arc::clone(&rejected_logins),
        metrics.clone(),
        config.power_sync,
    ));
    handle.spawn(sensors::run(Arc::clone(&readings)));
    let firmware = FirmwareSync::new(gate.clone(), Arc::clone(&rejected_logins));
    handle.spawn(Arc::clone(&firmware).run());
    handle.tasks.spawn(consoles.clone().end_with(handle.stop.clone()));

    let sessions = Sessions::new(cluster.clone(), logs.clone());
    let agent_silence = config.agent.silence();
    let has_bmc_address = listeners.bmc_url() != listeners.http_url();
    let settings = steps::Settings {
        limits: config.agent,
        fast_track: config.fast_track,
        ansible: config.ansible,
        anaconda: config.anaconda,
        inspection: config.inspection,
        http_url: listeners.http_url(),
        bmc_url: listeners.bmc_url(),
        ramdisks,
        ramdisk,
        keys: keys.clone(),
        transport: transport.clone(),
        proxy: proxy.clone(),
    };
    let steps = steps::Context {
        cluster: cluster.clone(),
        gate: gate.clone(),
        agents: Arc::new(sessions.clone()),
        images,
        networks: networks.clone(),
        programs: Arc::new(steps::HostPrograms),
        boot_media: Arc::clone(&boot_media),
        progress: progress.clone(),
        logs: logs.clone(),
        boots: boots.clone(),
        consoles: consoles.clone(),
        settings,
    };
    let power = PowerControl {
        gate: gate.clone(),
        agents: Arc::clone(&steps.agents),
        logs: logs.clone(),
        progress: progress.clone(),
        http_url: listeners.http_url(),
    };
    let workers = Workers { steps, power };
    let work =
        work::Work::new(workers, sessions.clone(), metrics.clone(), config.concurrency.into());
    handle.spawn(work.run(changes));
    handle.spawn(crate::http::boot_report::announce(cluster.clone(), listeners.http_url()));
    handle.spawn(health_checks::run(cluster.clone(), config.health_checks, proxy));

    let publisher = publish::Publisher {
        conductor: id,
        replica: cluster.replica.clone(),
        members: Arc::clone(&members),
        metrics: metrics.clone(),
    };
    let local = publish::target::Local { nats: config.nats, ca_file: config.tls.ca_file };
    handle.spawn(publish::run(publisher, cluster.clone(), local, notices));

    let handlers = Handlers {
        guard,
        cluster: cluster.clone(),
        directory,
        boot_media,
        sessions,
        consoles,
        logs,
        boots,
        keys: keys.clone(),
        agent_silence,
        bmc_requests: BmcRequests {
            observed: ObservedNodes::new(gate.clone(), rejected_logins),
            gate,
            readings,
            firmware,
            networks,
            timeouts: redfish_timeouts(&config.redfish),
        },
        metrics: metrics.clone(),
    };
    for server in listeners.serve(handlers) {
        handle.spawn(server);
    }

    let has_key = handle
        .stop
        .clone()
        .run_until_cancelled_owned(site::until_sealing_key(cluster.replica.clone(), keys));
    let heartbeats =
        Heartbeats { cluster, members, progress, metrics, transport, ramdisks, has_bmc_address };
    let lease = cluster::keep_lease(heartbeats, registration, lease_sender, handle.stop.clone());
    handle.tasks.spawn(hold_lease(has_key.then(|_| lease), send_proposals));
}

/// Sends proposals for as long as the lease is kept: giving it up is a command too.
async fn hold_lease(
    lease: impl Future<Output = ()> + Send + 'static,
    send_proposals: impl Future<Output = ()> + Send + 'static,
) {
    let mut sender = JoinSet::new();
    sender.spawn(send_proposals);
    lease.await;
}
