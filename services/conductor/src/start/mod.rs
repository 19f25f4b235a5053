//! Start-up: builds every part from the configuration, and runs them until one ends.

mod error;
mod listeners;
mod monitoring;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use bessemer_domain::command::CommandBody;
use bessemer_domain::conductor::Registration;
use bessemer_domain::ids::{ClusterId, ConductorId, Incarnation, NodeId};
use bessemer_domain::lease::OwnLease;
use bessemer_domain::node::Architecture;
use bessemer_domain::readiness::Ramdisks;
use bessemer_domain::share::Follower;
use bessemer_domain::turn::AtOnce;
use bessemer_domain::{Rejection, Subject};
use bessemer_hardware::HardwareError;
use bessemer_hardware::fake::AgentRunner;
use bessemer_image::permit::PermitKey;
use bessemer_runtime::tls::Transport;
use bessemer_secrets::KeyRing;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

pub use self::error::StartError;
use self::listeners::Listeners;
use crate::agent::sessions::Sessions;
use crate::bmc::consoles::Consoles;
use crate::bmc::drivers::HardwareTypes;
use crate::bmc::gate::Bmc;
use crate::bmc::{power_sync, rejected_logins, sensors};
use crate::cluster::epoch::Epoch;
use crate::cluster::replica::Replica;
use crate::cluster::{self, Directory, Followers, Members, Proposals};
use crate::config::{
    AgentLimits, AnacondaConfig, AnsibleConfig, Config, FastTrackConfig, InspectionConfig,
    SignedUrlsConfig,
};
use crate::http::boot_media::BootMedia;
use crate::http::network_boot::DeployRamdisk;
use crate::images::ImageCaches;
use crate::metrics::Metrics;
use crate::progress::ProgressBoard;
use crate::publish;
use crate::reconcile::{health_checks, work};

/// Who this conductor is: its name, and which life of it.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) id: ConductorId,
    pub(crate) incarnation: Incarnation,
}

/// What all parts of the conductor use.
pub(crate) struct Context {
    pub(crate) own: Arc<Identity>,
    pub(crate) replica: Replica,
    pub(crate) directory: Directory,
    pub(crate) members: Arc<Members>,
    pub(crate) proposals: Proposals,
    pub(crate) sessions: Sessions,
    pub(crate) images: ImageCaches,
    pub(crate) progress: ProgressBoard,
    pub(crate) at_once: AtOnce,
    pub(crate) limits: AgentLimits,
    pub(crate) fast_track: FastTrackConfig,
    pub(crate) ansible: Option<AnsibleConfig>,
    pub(crate) anaconda: AnacondaConfig,
    pub(crate) inspection: InspectionConfig,
    /// Where BMCs find what this conductor serves them.
    pub(crate) http_url: Option<String>,
    /// The deploy ramdisks that it has for nodes that name none.
    pub(crate) ramdisks: Ramdisks,
    pub(crate) boot_media: BootMedia,
    pub(crate) metrics: Metrics,
    pub(crate) sensors: sensors::Readings,
    pub(crate) rejected_logins: rejected_logins::RejectedLogins,
    /// Open the secrets of nodes, if there are any.
    pub(crate) keys: Option<KeyRing>,
    pub(crate) lease: watch::Receiver<OwnLease>,
    pub(crate) transport: Transport,
    hardware: HardwareTypes,
}

impl Context {
    /// Sends a command and waits until its effects show in the replica. Repeats it for as long as the cluster cannot
    /// be reached.
    ///
    /// # Errors
    /// The cluster's own refusal.
    pub(crate) async fn propose(&self, body: CommandBody) -> Result<(), Rejection> {
        let accepted = self.proposals.propose(body).await?;
        self.replica.reached(accepted.revision).await;
        Ok(())
    }

    /// Whether other conductors may be expected to leave this one's nodes alone.
    pub(crate) fn has_lease(&self) -> bool {
        self.lease.borrow().is_held(Instant::now())
    }

    /// Returns when this conductor may give an order to the node's machine under the claim with `epoch`: waits for the
    /// lease, and for ever when the claim is another's by now. To be called right before every order.
    pub(crate) async fn entitled(&self, node: NodeId, epoch: Epoch) {
        // The sender lives as long as the conductor.
        self.lease.clone().wait_for(|lease| lease.is_held(Instant::now())).await.ok();
        let state = self.replica.state();
        let claim = state.node(node).and_then(|node| node.claim.as_ref());
        let Identity { id, incarnation } = &*self.own;
        if !claim.is_some_and(|it| Epoch(it.epoch) == epoch && it.is_held_by(id, *incarnation)) {
            std::future::pending::<()>().await;
        }
    }

    /// The BMC of the machine behind a node, for orders under the claim with `epoch`.
    pub(crate) fn bmc(&self, node: NodeId, epoch: Epoch) -> Result<Bmc<'_>, HardwareError> {
        let machine = self.hardware.machine(&self.replica.state(), node, &self.own.id, epoch)?;
        Ok(Bmc::new(self, node, epoch, machine))
    }

    pub(crate) async fn cluster_id(&self) -> ClusterId {
        self.replica.until(|state| state.cluster_id()).await
    }

    pub(crate) fn version_of(&self, subject: &Subject) -> u64 {
        self.replica.state().version_of(subject)
    }
}

fn permit_key(config: &SignedUrlsConfig) -> Result<PermitKey, StartError> {
    let secret = bessemer_runtime::config::secret(&config.key_file)?;
    PermitKey::derive(&secret)
        .map_err(|source| StartError::WeakSecret { path: config.key_file.clone(), source })
}

/// A running conductor.
#[derive(Debug)]
pub struct Handle {
    /// Where agents open their sessions.
    pub address: SocketAddr,
    /// Where metrics and health are served, if they are.
    pub metrics_address: Option<SocketAddr>,
    tasks: JoinSet<()>,
    stop: CancellationToken,
}

impl Handle {
    /// Waits until it has stopped: after its token was cancelled, or because a part of it ended. That is a defect, or
    /// another process has its name; no part goes on without the others.
    pub async fn stopped(mut self) {
        self.tasks.join_next().await;
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
    }
}

/// What a configuration makes, before anything listens.
struct Parts {
    id: ConductorId,
    transport: Transport,
    members: Arc<Members>,
    images: ImageCaches,
    keys: Option<KeyRing>,
    ramdisk: Option<DeployRamdisk>,
}

impl Parts {
    async fn new(config: &Config) -> Result<Self, StartError> {
        let transport = listeners::transport(config)?;
        listeners::check_advertised(config, &transport)?;
        let ramdisk = match config.http.as_ref().and_then(|http| http.ramdisk_dir.clone()) {
            Some(dir) => {
                let urls = config.http.as_ref().and_then(|http| http.ramdisk_api_urls.clone());
                let urls = urls.unwrap_or_else(|| config.api_urls.clone());
                Some(
                    DeployRamdisk::open(dir, urls, transport.clone())
                        .await
                        .map_err(StartError::Ramdisk)?,
                )
            }
            None => None,
        };
        config.nats.as_ref().map(publish::login::check).transpose().map_err(StartError::Setting)?;
        let address = |field| move |source| StartError::Address { field, source };
        let key = config.signed_urls.as_ref().map(permit_key).transpose()?;
        Ok(Self {
            id: ConductorId::try_new(&config.id)?,
            members: Members::new(&config.api_urls, &transport).map_err(address("api_urls"))?,
            images: ImageCaches::new(&config.image_caches, key, &transport)
                .map_err(address("image_caches"))?,
            keys: config.secret_keys_file.as_deref().map(KeyRing::open).transpose()?,
            ramdisk,
            transport,
        })
    }
}

/// Looks at a configuration, and at the files that it names, as [`start`] does, and starts nothing.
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
) -> (Ramdisks, BootMedia) {
    let directory = config.http.as_ref().and_then(|http| http.ramdisk_dir.as_deref());
    let boot_media = BootMedia::new(ramdisk.cloned());
    let ramdisks = Ramdisks {
        iso: has_iso,
        own_iso: has_iso && config.redfish.deploy_iso.is_none(),
        network: directory.is_some(),
        lacks_bootc: ramdisk.is_some_and(DeployRamdisk::lacks_bootc),
        lacks_amd64: ramdisk.is_some_and(|ramdisk| ramdisk.lacks(Architecture::Amd64)),
        lacks_arm64: ramdisk.is_some_and(|ramdisk| ramdisk.lacks(Architecture::Arm64)),
        loaders: boot_media.has_loaders(),
        serves_files: config.http.is_some(),
    };
    (ramdisks, boot_media)
}

/// Starts a conductor. `runner` starts the agents of `fake` machines; it is used only if the configuration has them.
///
/// # Errors
/// [`StartError`] when the configuration is wrong or the address is taken. A cluster that cannot be reached is no
/// error: it is tried for ever.
pub async fn start(
    config: Config,
    runner: AgentRunner,
    stop: CancellationToken,
) -> Result<Handle, StartError> {
    let Parts { id, transport, members, images, keys, ramdisk } = Parts::new(&config).await?;
    let own = Arc::new(Identity { id, incarnation: Incarnation::new(Uuid::new_v4()) });
    let listeners = Listeners::bind(&config, transport.clone(), ramdisk.clone()).await?;
    let (address, metrics_address) = (listeners.address, listeners.metrics_address());
    let (proposals, send_proposals) = Proposals::new(Arc::clone(&members), &own.id);
    let deploy_iso = listeners.deploy_iso(config.redfish.deploy_iso.clone());
    let (ramdisks, boot_media) = boot_files(&config, deploy_iso.is_some(), ramdisk.as_ref());
    let hardware =
        HardwareTypes::new(&config, deploy_iso, listeners.https_mirror(), runner, keys.clone());
    let registration = Registration {
        incarnation: own.incarnation,
        conductor_group: config.conductor_group.clone(),
        hardware_types: hardware.names().map(str::to_owned).collect(),
        address: listeners.advertised(config.advertised_address),
    };

    let (state_in, state) = watch::channel(bessemer_domain::State::default());
    let (lease_in, lease) = watch::channel(OwnLease::default());
    let replica = Replica::new(state);
    let is_whole = Arc::default();
    let metrics = Metrics::new(&own.id);
    let context = Arc::new(Context {
        sessions: Sessions::new(replica.clone(), Arc::clone(&own), lease.clone()),
        directory: Directory::new(replica.clone(), Arc::clone(&is_whole), Arc::clone(&members)),
        own,
        replica,
        members: Arc::clone(&members),
        proposals,
        images,
        progress: ProgressBoard::default(),
        at_once: config.concurrency.into(),
        limits: config.agent.clone(),
        fast_track: config.fast_track,
        ansible: config.ansible.clone(),
        anaconda: config.anaconda.clone(),
        inspection: config.inspection.clone(),
        http_url: listeners.http_url(),
        ramdisks,
        boot_media,
        metrics: metrics.clone(),
        sensors: sensors::Readings::new(config.sensors.clone()),
        rejected_logins: rejected_logins::RejectedLogins::default(),
        keys,
        lease: lease.clone(),
        transport,
        hardware,
    });

    let follower = Follower { conductor: context.own.id.clone(), publishes: config.nats.is_some() };
    let (followers, changes, notices) = Followers::new(follower, is_whole, state_in, metrics);
    let mut tasks = JoinSet::new();
    let stop = stop.child_token();
    let mut spawn = |task: BoxFuture<'static, ()>| {
        let stop = stop.clone();
        tasks.spawn(async move {
            stop.run_until_cancelled(task).await;
        });
    };
    spawn(cluster::learn(Arc::clone(&members)).boxed());
    spawn(cluster::follow(members, followers).boxed());
    spawn(work::Work::new(Arc::clone(&context)).run(changes, lease).boxed());
    spawn(power_sync::run(Arc::clone(&context), config.power_sync).boxed());
    spawn(sensors::run(Arc::clone(&context)).boxed());
    spawn(health_checks::run(Arc::clone(&context), config.health_checks).boxed());
    if let Some(nats) = config.nats {
        spawn(publish::run(Arc::clone(&context), nats, notices).boxed());
    }
    let consoles = Consoles::new(Arc::clone(&context));
    listeners.serve(&context, consoles.clone()).into_iter().for_each(&mut spawn);
    tasks.spawn(consoles.end_with(stop.clone()));
    tasks.spawn(context.hardware.end_sessions(stop.clone()));
    tasks.spawn(hold_lease(
        cluster::keep_lease(context, registration, lease_in, stop.clone()),
        send_proposals,
    ));
    Ok(Handle { address, metrics_address, tasks, stop })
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
