//! The dependencies of steps.

use std::sync::Arc;

use bessemer_domain::deployment::Deployment;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{NodeId, PlanId};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::queries::readiness::Ramdisks;
use bessemer_domain::plan::queries::{Begun, begun};
use bessemer_domain::plan::{Plan, PlanKind, Step};
use bessemer_domain::{Reason, State};
use bessemer_hardware::HardwareError;
use bessemer_runtime::chain;
use bessemer_runtime::proxy::ProxyChoice;
use bessemer_runtime::tls::Transport;
use bessemer_secrets::{KeyRing, Section, node_values};

use super::job::{Failure, Job};
use super::programs::Programs;
use crate::agent::sessions::Agents;
use crate::bmc::consoles::Consoles;
use crate::bmc::gate::{Bmc, Gate};
use crate::boots::Boots;
use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;
use crate::config::{
    AgentLimits, AnacondaConfig, AnsibleConfig, FastTrackConfig, InspectionConfig,
};
use crate::http::boot_media::BootMedia;
use crate::images::Images;
use crate::logs::Logs;
use crate::network::Networks;
use crate::progress::ProgressBoard;

/// Steps reach the ledger, BMCs, agents, caches, switches and programs through traits, which tests
/// replace.
pub(crate) struct Context {
    pub(crate) cluster: Cluster,
    pub(crate) gate: Gate,
    pub(crate) agents: Arc<dyn Agents>,
    pub(crate) images: Arc<dyn Images>,
    pub(crate) networks: Arc<dyn Networks>,
    pub(crate) programs: Arc<dyn Programs>,
    pub(crate) boot_media: Arc<BootMedia>,
    pub(crate) progress: ProgressBoard,
    pub(crate) logs: Logs,
    pub(crate) boots: Boots,
    pub(crate) consoles: Consoles,
    pub(crate) settings: Settings,
}

/// The part of the configuration that steps read.
pub(crate) struct Settings {
    pub(crate) limits: AgentLimits,
    pub(crate) fast_track: FastTrackConfig,
    pub(crate) ansible: Option<AnsibleConfig>,
    pub(crate) anaconda: AnacondaConfig,
    pub(crate) inspection: InspectionConfig,
    /// The base URL of the files that this conductor serves.
    pub(crate) http_url: Option<String>,
    /// The same server's URL on the BMCs' network, for messages.
    pub(crate) bmc_url: Option<String>,
    /// The deploy ramdisks for nodes that name none.
    pub(crate) ramdisks: Ramdisks,
    /// The files of the deploy ramdisk that this conductor serves.
    pub(crate) ramdisk: Option<crate::http::network_boot::DeployRamdisk>,
    pub(crate) keys: Option<KeyRing>,
    pub(crate) transport: Transport,
    pub(crate) proxy: ProxyChoice,
}

impl Settings {
    /// The settings of a conductor whose surroundings are simulated. It has every kind of ramdisk.
    pub(crate) fn simulated(limits: AgentLimits, ansible: Option<AnsibleConfig>) -> Self {
        Self {
            limits,
            fast_track: Default::default(),
            ansible,
            anaconda: Default::default(),
            inspection: Default::default(),
            http_url: Some("http://conductor".to_owned()),
            bmc_url: Some("http://conductor".to_owned()),
            ramdisk: None,
            ramdisks: Ramdisks {
                iso: true,
                own_iso: true,
                network: true,
                serves_files: true,
                ..Ramdisks::default()
            },
            keys: None,
            transport: Transport::plain(),
            proxy: Default::default(),
        }
    }
}

/// The node as it is now. Its root device hints select only the root disk, once that is chosen.
pub(crate) fn node_of(context: &Context, job: &Job) -> Result<Arc<Node>, Failure> {
    read(context, job, with_root_disk)
}

fn with_root_disk(state: &State, node: &Node) -> Arc<Node> {
    let unchanged = state.shared_node(node.id).filter(|_| state.root_disk(node).is_none());
    unchanged.map_or_else(|| state.with_root_disk(node).into(), Arc::clone)
}

/// [`node_of`] if the node exists and meets a condition, which saves most steps a copy of it.
pub(crate) fn node_if(
    context: &Context,
    job: &Job,
    condition: impl FnOnce(&Node) -> bool,
) -> Option<Arc<Node>> {
    read(context, job, |state, node| condition(node).then(|| with_root_disk(state, node))).ok()?
}

/// [`node_values`], with this conductor's keys.
pub(crate) fn values_of(
    context: &Context,
    node: &Node,
    section: Section,
    wanted: impl Fn(&str) -> bool,
) -> Result<JsonMap, Failure> {
    node_values(context.settings.keys.as_ref(), node, section, wanted)
        .map_err(|error| Failure::new(Reason::SecretNotOpened, error.to_string()))
}

/// Reads the state, with the node as it is recorded.
pub(crate) fn read<T>(
    context: &Context,
    job: &Job,
    read: impl FnOnce(&State, &Node) -> T,
) -> Result<T, Failure> {
    context
        .cluster
        .replica
        .look(|state| Some(read(state, state.node(job.node)?)))
        .ok_or_else(|| Failure::new(Reason::NodeNotFound, format!("node {} is gone", job.node)))
}

pub(crate) fn begun_here(context: &Context, job: &Job) -> Option<Begun> {
    let now = context.cluster.now();
    read(context, job, |_, node| begun(node, now)).ok()?
}

/// The BMC of the job's node, under the job's claim.
pub(crate) fn bmc<'a>(context: &'a Context, job: &Job) -> Result<Bmc<'a>, Failure> {
    try_bmc(context, job).map_err(|error| Failure::new(Reason::Hardware, chain(&error)))
}

/// [`bmc`], for a step that can do without it.
pub(crate) fn try_bmc<'a>(context: &'a Context, job: &Job) -> Result<Bmc<'a>, HardwareError> {
    Ok(context.gate.bmc(job.node, job.epoch)?.for_plan(job.plan).within(job.scope.clone()))
}

pub(crate) fn deployment_of(context: &Context, job: &Job) -> Result<Deployment, Failure> {
    node_of(context, job)?.deployment.as_deref().cloned().ok_or_else(|| {
        Failure::new(Reason::DeploymentMissing, format!("node {} holds no deployment", job.node))
    })
}

/// The plan of the deployment that runs now, or that follows the cleaning in progress.
pub(crate) fn deploy_plan(node: &Node) -> Option<Plan> {
    match node.pending_deployment() {
        Some(pending) => Some(Plan::deploy(pending.id, &pending.spec)),
        None => node.plan.clone().filter(|plan| plan.kind == PlanKind::Deploy),
    }
}

pub(crate) async fn observe(
    context: &Context,
    job: &Job,
    observation: Observation,
) -> Result<(), Failure> {
    let recorded = context.cluster.observe(job.node, job.epoch, observation).await;
    recorded.map_err(|rejection| Failure::new(Reason::ClaimLost, rejection.to_string()))
}

impl Context {
    pub(crate) fn job(
        &self,
        node: NodeId,
        epoch: Epoch,
        plan: PlanId,
        index: usize,
        step: Step,
    ) -> Job {
        Job::new(node, epoch, plan, index, step, self.progress.clone(), self.logs.clone())
    }
}
