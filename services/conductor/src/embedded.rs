//! A conductor without connections of its own. The simulation and the searches run the real steps
//! through it, against their models of the ledger, the machines and the other services.

use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::{CommandId, ConductorId, Incarnation, NodeId};
use bessemer_domain::model::{Problem, Reason};
use bessemer_domain::network::Binding;
use bessemer_domain::node::Node;
use bessemer_domain::plan::queries::Effect;
use bessemer_domain::process::lease::OwnLease;
use bessemer_domain::process::task::task_id;
use bessemer_domain::process::workload::UnwantedTask;
use bessemer_domain::{CommandBody, Outcome, State, Timestamp};
use bessemer_hardware::{Bmc, HardwareError};
use bessemer_process::LastWords;
use bessemer_proto::v1;
use bessemer_runtime::trace::Trace;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use tokio::process::Command;
use tokio::sync::watch;
use tonic::Status;

use crate::agent::sessions::{Agents, Sessions};
use crate::bmc::consoles::Consoles;
use crate::bmc::gate::{Drivers, Gate};
use crate::bmc::power::PowerControl;
use crate::cluster::epoch::Epoch;
use crate::cluster::replica::Replica;
use crate::cluster::{Cluster, Identity, Proposer};
use crate::config::{AgentLimits, AnsibleConfig};
use crate::http::boot_media::BootMedia;
use crate::http::kickstart::KickstartError;
pub use crate::images::PrepareError;
use crate::images::{Images, OnProgress};
use crate::logs::{Logs, SavedLogs};
use crate::network::{Call, NetworkError, Networks};
use crate::reconcile::perform::{Workers, perform};
use crate::steps::common::programs::{Exit, OnLine, Programs};
use crate::steps::{Context, Settings};

/// Everything outside the conductor, except for the agents, which open sessions themselves.
#[tonic::async_trait]
pub trait Surroundings: Send + Sync + 'static {
    /// Appends a command to the ledger, and returns its outcome.
    async fn propose(&self, body: CommandBody) -> Outcome;

    /// The conductor's time of day.
    fn now(&self) -> Timestamp;

    /// The BMC at the node's address.
    ///
    /// # Errors
    /// If the node has no usable address.
    fn bmc(&self, node: &Node, epoch: u64) -> Result<Box<dyn Bmc>, HardwareError>;

    /// The image cache's response to a request for an image.
    async fn prepare(&self, source: &str) -> Result<v1::ResolvedImage, PrepareError>;

    /// Sets a switch port or binds a Neutron port. The error is the service's refusal.
    async fn connect(&self, _: &Binding, _: PortChange) -> Result<(), String> {
        Ok(())
    }

    /// Runs a playbook, and returns the last line of its output.
    async fn run_playbook(&self) -> String {
        String::new()
    }
}

/// A change to a [`Binding`].
#[derive(Debug, Clone, Copy)]
pub enum PortChange {
    Apply,
    /// With the VLAN that a switch port then gets.
    Reset(Option<u16>),
}

/// One incarnation of a conductor. The caller maintains its state and its lease.
pub struct Embedded {
    workers: Workers,
    sessions: Sessions,
}

impl std::fmt::Debug for Embedded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.workers.steps.cluster.own.fmt(f)
    }
}

impl Embedded {
    #[must_use]
    pub fn new(
        surroundings: impl Surroundings,
        (id, incarnation): (ConductorId, Incarnation),
        state: watch::Receiver<State>,
        lease: watch::Receiver<OwnLease>,
        limits: AgentLimits,
        ansible: Option<AnsibleConfig>,
    ) -> Self {
        let outside = Arc::new(Outside(Box::new(surroundings)));
        let cluster = Cluster {
            own: Arc::new(Identity { id, incarnation }),
            replica: Replica::new(state, None),
            lease,
            proposer: outside.clone(),
        };
        let saved = SavedLogs::open(&Default::default()).expect("logs in memory need no file");
        let logs = Logs::new(saved, cluster.replica.clone());
        let sessions = Sessions::new(cluster.clone(), logs.clone());
        let gate = Gate::new(cluster.clone(), outside.clone());
        let steps = Context {
            consoles: Consoles::new(gate.clone(), logs.clone()),
            gate,
            cluster,
            agents: Arc::new(sessions.clone()),
            images: outside.clone(),
            boot_media: Arc::new(BootMedia::new(outside.clone(), None)),
            networks: outside.clone(),
            programs: outside,
            progress: Default::default(),
            boots: Default::default(),
            logs,
            settings: Settings::simulated(limits, ansible),
        };
        let power = PowerControl {
            gate: steps.gate.clone(),
            agents: Arc::clone(&steps.agents),
            logs: steps.logs.clone(),
            progress: steps.progress.clone(),
            http_url: steps.settings.http_url.clone(),
        };
        Self { workers: Workers { steps, power }, sessions }
    }

    /// Carries out one effect, and reports its result.
    pub fn perform(&self, node: NodeId, effect: Effect) -> BoxFuture<'_, ()> {
        Box::pin(perform(&self.workers, node, effect))
    }

    /// Serves an agent's session. Returns the messages for the agent.
    ///
    /// # Errors
    /// If the agent is not admitted.
    pub async fn open_session(
        &self,
        messages: impl Stream<Item = v1::AgentMessage> + Send + Unpin + 'static,
    ) -> Result<impl Stream<Item = Result<v1::ConductorMessage, Status>> + Unpin, Status> {
        self.sessions.open(Some([192, 0, 2, 1].into()), messages.map(Ok)).await
    }

    pub fn cancel_task(&self, node: NodeId, UnwantedTask { epoch, plan, index }: UnwantedTask) {
        self.sessions.cancel(node, task_id(plan, index), Epoch(epoch));
    }

    /// Ends the session of one node, or those of all.
    pub fn end_sessions(&self, node: Option<NodeId>) {
        node.map_or_else(|| self.sessions.end_all(), |node| self.sessions.end(node));
    }
}

struct Outside(Box<dyn Surroundings>);

#[tonic::async_trait]
impl Proposer for Outside {
    async fn propose(&self, body: CommandBody) -> Outcome {
        self.0.propose(body).await
    }

    fn now(&self) -> Timestamp {
        self.0.now()
    }
}

impl Drivers for Outside {
    fn machine(
        &self,
        state: &State,
        node: NodeId,
        _: &ConductorId,
        epoch: Epoch,
    ) -> Result<Box<dyn Bmc>, HardwareError> {
        let gone = HardwareError::DriverInfoMissing { key: "address", hint: "the node is gone" };
        self.0.bmc(state.node(node).ok_or(gone)?, epoch.0)
    }

    fn with_password(&self, node: &Node, _: &str) -> Result<Box<dyn Bmc>, HardwareError> {
        self.0.bmc(node, node.epoch())
    }

    fn keys(&self) -> Option<&bessemer_secrets::KeyRing> {
        None
    }
}

#[tonic::async_trait]
impl Images for Outside {
    async fn prepare(
        &self,
        _: Trace,
        request: &v1::PrepareImageRequest,
        _: OnProgress<'_>,
    ) -> Result<v1::Image, PrepareError> {
        let source = request.image.as_ref().map_or("", |image| &image.source);
        Ok(v1::Image { resolved: Some(self.0.prepare(source).await?), ..Default::default() })
    }

    async fn pin_container(
        &self,
        _: &v1::PinContainerRequest,
    ) -> Result<v1::PinnedContainer, PrepareError> {
        let reference = format!("registry/os@sha256:{}", self.0.prepare("").await?.id);
        Ok(v1::PinnedContainer { reference, ..Default::default() })
    }

    async fn container_manifest(
        &self,
        _: &v1::GetContainerManifestRequest,
    ) -> Result<v1::ContainerManifest, PrepareError> {
        Ok(v1::ContainerManifest { blobs: vec![Default::default()], ..Default::default() })
    }

    async fn describe_source(
        &self,
        _: &v1::DescribeSourceRequest,
    ) -> Result<v1::DescribeSourceResponse, PrepareError> {
        Ok(Default::default())
    }

    async fn update_relay(
        &self,
        _: &v1::UpdateRelayMemberRequest,
    ) -> Result<Option<v1::RelayPeer>, PrepareError> {
        Ok(None)
    }

    fn urls_for(&self, _: CommandId, _: &v1::Image) -> Vec<String> {
        vec!["http://cache/image".to_owned()]
    }

    async fn check_urls(&self, _: CommandId, _: &v1::Image) -> Result<(), PrepareError> {
        Ok(())
    }
}

impl Outside {
    async fn change_port(
        &self,
        call: &Call<'_>,
        binding: &Binding,
        change: PortChange,
    ) -> Result<(), NetworkError> {
        call.cluster.check_controlled(call.node.id).map_err(NetworkError::ObserveOnly)?;
        call.cluster.entitled(call.node.id, call.epoch).await;
        let changed = self.0.connect(binding, change).await;
        changed
            .map_err(|message| NetworkError::Invalid(Problem::new(Reason::NetworkFailed, message)))
    }
}

#[tonic::async_trait]
impl Networks for Outside {
    async fn check(&self, _: &Call<'_>) -> Result<(), NetworkError> {
        Ok(())
    }

    async fn apply(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        self.change_port(call, binding, PortChange::Apply).await
    }

    async fn reset(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        self.change_port(call, binding, PortChange::Reset(call.idle_vlan)).await
    }
}

#[tonic::async_trait]
impl Programs for Outside {
    async fn run_playbook(
        &self,
        _: Command,
        _: Duration,
        entitled: BoxFuture<'_, ()>,
        on_line: OnLine<'_>,
    ) -> Exit {
        entitled.await;
        let recap = self.0.run_playbook().await;
        on_line(recap.as_bytes());
        Ok(Ok((ExitStatus::default(), LastWords::default())))
    }

    async fn try_kickstart(
        &self,
        _: &Node,
        template: &str,
        _: &str,
    ) -> Result<String, KickstartError> {
        Ok(template.to_owned())
    }
}
