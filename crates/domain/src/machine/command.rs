//! Requests: what the log holds. Everything that a decision needs from outside the state is in them.

use serde::{Deserialize, Serialize};

use crate::model::allocation::AllocationSpec;
use crate::model::chassis::ChassisSpec;
use crate::model::cleaning::CleaningPolicy;
use crate::model::conductor::{PublishTarget, Registration};
use crate::model::ids::{
    AllocationId, ClusterId, CommandId, ConductorId, Incarnation, InspectionRuleId, NodeId,
    NodeName, PlanId, PortId, RolloutId, TemplateId,
};
use crate::model::inspection::InspectionRuleSpec;
use crate::model::network::Vif;
use crate::model::node::{
    BootOnce, DeploymentSpec, FieldChange, InstallerStatus, JsonMap, MachineFact, MachineHealth,
    ManagementChange, ManagementRequest, NodeSpec, PowerState, PowerTarget, RequestedStep, Step,
    StepReport, SystemIdentity,
};
use crate::model::observation::Observation;
use crate::model::order::Terms;
use crate::model::port::{MacAddress, PortChange, PortSpec};
use crate::model::portgroup::PortgroupSpec;
use crate::model::progress::Checkpoint;
use crate::model::resource::Edit;
use crate::model::rollout::{RolloutSpec, RolloutVerb};
use crate::model::site::SiteCommand;
use crate::model::template::TemplateSpec;
use crate::model::volume::{VolumeConnectorSpec, VolumeTargetSpec};
use crate::model::{FeatureLevel, Timestamp};

/// A request to change the state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Command {
    /// The same id has one outcome.
    pub id: CommandId,
    /// Tells a repeat of this request from another one that uses its id; 0 when the sender never repeats.
    #[serde(default)]
    pub fingerprint: u64,
    /// Who asks.
    pub actor: String,
    /// When it was taken.
    pub at: Timestamp,
    /// Of a repeat: when it was first sent. Unless outcomes are remembered from then on it is refused, as it may have happened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_sent_at: Option<Timestamp>,
    /// What is asked.
    pub body: CommandBody,
}

impl Command {
    /// One that is sent for the first time, by a sender whose ids nobody else uses.
    #[must_use]
    pub fn new(id: CommandId, actor: impl Into<String>, at: Timestamp, body: CommandBody) -> Self {
        Self { id, fingerprint: 0, actor: actor.into(), at, first_sent_at: None, body }
    }

    /// Reads a command's JSON. Unlike a call of serde, this is not compiled again in each crate.
    ///
    /// # Errors
    /// If the bytes are not a command that this version knows.
    pub fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        // One check of all bytes for UTF-8 is faster than one for each string.
        serde_json::from_str(str::from_utf8(json).map_err(serde::de::Error::custom)?)
    }
}

/// What is asked. Names are stored: never rename or reuse one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum CommandBody {
    /// Gives a new cluster its identity.
    InitialiseCluster {
        /// Drawn by the member that forms the cluster.
        cluster_id: ClusterId,
        /// What all of its first members support.
        #[serde(default, skip_serializing_if = "FeatureLevel::is_first")]
        feature_level: FeatureLevel,
    },
    /// Has the cluster use what every member supports now.
    RaiseFeatureLevel {
        /// The highest that all of them have said to support.
        to: FeatureLevel,
    },
    /// Sets the site's erase priorities for cleanings that start from now on.
    ConfigureCleaning {
        /// From the leader's configuration.
        policy: CleaningPolicy,
    },
    /// Adds the agent's own steps to a `custom-agent` deployment.
    ExtendPlan {
        /// The node.
        node: NodeId,
        /// Epoch of the conductor's claim.
        epoch: u64,
        /// The plan in progress.
        plan: PlanId,
        /// With the priorities that the agent gives them.
        steps: Vec<RequestedStep>,
    },
    /// Moves a node from `enroll` to `available` unverified, as Ironic does for clients below API version 1.11.
    MakeAvailable {
        /// The node.
        node: NodeId,
    },
    /// Enrols a machine.
    CreateNode {
        /// Its identity.
        node: NodeId,
        /// Its name, if any.
        name: Option<NodeName>,
        /// What the caller says of it.
        spec: Box<NodeSpec>,
        /// Its network interfaces.
        ports: Vec<(PortId, MacAddress)>,
    },
    /// Changes the caller's part of a node.
    UpdateNode {
        /// Which.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// Each named field, alone.
        changes: Vec<FieldChange>,
    },
    /// Forgets a machine.
    DeleteNode {
        /// Which.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
    },
    /// Starts a provision verb.
    Provision {
        /// Which.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// What to do.
        verb: ProvisionVerb,
    },
    /// Asks for a power change.
    SetPower {
        /// Which.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// To what.
        target: PowerTarget,
        /// How long it may take; unset leaves it to us.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limit_seconds: Option<u32>,
        /// What the machine boots then; what it would anyway, when unset.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        boot_device: Option<BootOnce>,
    },
    /// Asks for a change of the indicator, the virtual CD drive, the boot mode or Secure Boot.
    SetManagement {
        /// Which.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// To what.
        change: ManagementChange,
    },
    /// Sets (`Some(reason)`) or clears maintenance.
    SetMaintenance {
        /// Which.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// Why, or `None` to clear it.
        reason: Option<String>,
    },
    /// Adds a network interface.
    CreatePort {
        /// Its identity.
        port: PortId,
        /// What the caller says of it.
        spec: Box<PortSpec>,
    },
    /// Changes what the caller says of a network interface.
    UpdatePort {
        /// Which.
        port: PortId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// Each named field, alone.
        changes: Vec<PortChange>,
    },
    /// Removes a network interface.
    DeletePort {
        /// Which.
        port: PortId,
    },
    /// Makes, changes or removes a port group.
    Portgroup(Edit<PortgroupSpec>),
    /// Makes, changes or removes a volume of a node.
    VolumeTarget(Edit<VolumeTargetSpec>),
    /// Makes, changes or removes a volume connector of a node.
    VolumeConnector(Edit<VolumeConnectorSpec>),
    /// Makes, changes or removes a chassis.
    Chassis(Edit<ChassisSpec>),
    /// Asks for a node that fits, or names one that is active already.
    CreateAllocation {
        /// Its identity.
        allocation: AllocationId,
        /// What the node has to have.
        spec: Box<AllocationSpec>,
        /// The node that gets it, if it is to be that one.
        node: Option<NodeId>,
    },
    /// Replaces an allocation's name and what is free for its caller.
    UpdateAllocation {
        /// Which.
        allocation: AllocationId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// Its name from now on, if any.
        name: Option<NodeName>,
        /// Its `extra` from now on.
        extra: JsonMap,
    },
    /// Gives an allocation's node back.
    DeleteAllocation {
        /// Which.
        allocation: AllocationId,
    },
    /// Makes a deploy template or a runbook.
    CreateTemplate {
        /// Its identity.
        template: TemplateId,
        /// What the caller says of it.
        spec: Box<TemplateSpec>,
    },
    /// Replaces what the caller says of a deploy template or a runbook.
    UpdateTemplate {
        /// Which.
        template: TemplateId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// What the caller says of it.
        spec: Box<TemplateSpec>,
    },
    /// Forgets a deploy template or a runbook.
    DeleteTemplate {
        /// Which.
        template: TemplateId,
    },
    /// Makes an inspection rule.
    CreateInspectionRule {
        /// Its identity.
        rule: InspectionRuleId,
        /// What the caller says of it.
        spec: Box<InspectionRuleSpec>,
    },
    /// Replaces what the caller says of an inspection rule.
    UpdateInspectionRule {
        /// Which.
        rule: InspectionRuleId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// What the caller says of it.
        spec: Box<InspectionRuleSpec>,
    },
    /// Forgets an inspection rule.
    DeleteInspectionRule {
        /// Which.
        rule: InspectionRuleId,
    },
    /// Begins a rollout.
    CreateRollout {
        /// Its identity.
        rollout: RolloutId,
        /// What the caller says of it.
        spec: Box<RolloutSpec>,
        /// The machines that are meant, in the order of their turns. Those that cannot take part are left out.
        nodes: Vec<NodeId>,
        /// Size of the image when written, if it was prepared before.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        image_bytes: Option<u64>,
    },
    /// Holds a rollout, has it go on, or ends it.
    SteerRollout {
        /// Which.
        rollout: RolloutId,
        /// What is asked.
        verb: RolloutVerb,
    },
    /// A conductor has asked a machine, which a rollout has deployed, whether it is well.
    ReportHealth {
        /// For which rollout.
        rollout: RolloutId,
        /// Which machine.
        node: NodeId,
        /// Who asked.
        conductor: ConductorId,
        /// Which life of it.
        incarnation: Incarnation,
        /// What it said last when its time was over; none when it is well.
        failure: Option<String>,
    },
    /// Somebody who knows says whether a machine, which a rollout has deployed, is well.
    CallBack {
        /// For which rollout.
        rollout: RolloutId,
        /// Which machine.
        node: NodeId,
        /// What is wrong with it; none when it is well.
        failure: Option<String>,
    },
    /// A conductor starts.
    RegisterConductor {
        /// Who.
        conductor: ConductorId,
        /// What it says of itself.
        registration: Box<Registration>,
    },
    /// A conductor stops on purpose.
    UnregisterConductor {
        /// Who.
        conductor: ConductorId,
        /// Which life of it.
        incarnation: Incarnation,
    },
    /// The leader has not heard of a conductor for longer than its lease.
    ExpireConductor {
        /// Who.
        conductor: ConductorId,
        /// Which life of it.
        incarnation: Incarnation,
    },
    /// A conductor hands its nodes over and gets no others, until that is ended.
    DrainConductor {
        /// Which.
        conductor: ConductorId,
        /// Also if nobody can take nodes over.
        force: bool,
    },
    /// A conductor gets nodes again.
    ResumeConductor {
        /// Which.
        conductor: ConductorId,
    },
    /// A conductor takes a node.
    ClaimNode {
        /// Which.
        node: NodeId,
        /// Who.
        conductor: ConductorId,
        /// Which life of it.
        incarnation: Incarnation,
    },
    /// A conductor lets go of a node that the ring has given to another one. It no longer does anything to the machine.
    ReleaseNode {
        /// Which.
        node: NodeId,
        /// Epoch of its claim.
        epoch: u64,
    },
    /// A conductor says how a step goes.
    ReportStep {
        /// Which node.
        node: NodeId,
        /// Epoch of its claim.
        epoch: u64,
        /// The plan.
        plan: PlanId,
        /// Place of the step in it.
        index: usize,
        /// How it goes.
        report: StepReport,
    },
    /// A conductor is about to carry out a power request that must not be carried out twice.
    BeginPower {
        /// Which node.
        node: NodeId,
        /// Epoch of its claim.
        epoch: u64,
        /// When it was asked for: by now there may be another request.
        requested_at: Timestamp,
    },
    /// A conductor says what became of a power request, or what it saw.
    ReportPower {
        /// Which node.
        node: NodeId,
        /// Epoch of its claim.
        epoch: u64,
        /// When the change was asked for: by now there may be another request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        requested_at: Option<Timestamp>,
        /// The state seen, or what the hardware said.
        result: Result<PowerState, String>,
    },
    /// A conductor says what became of a request about the indicator or the virtual CD drive.
    ReportManagement {
        /// Which node.
        node: NodeId,
        /// Epoch of its claim.
        epoch: u64,
        /// The request: by now there may be another one.
        request: Box<ManagementRequest>,
        /// Why it was given up; none when it was carried out.
        failure: Option<String>,
    },
    /// A conductor looked at the power of a node that it owns, and found something that is not recorded.
    SyncPower {
        /// Which node.
        node: NodeId,
        /// The version that it had before the look: what was seen is old if it has another one now.
        version: u64,
        /// Who looked.
        conductor: ConductorId,
        /// Which life of it.
        incarnation: Incarnation,
        /// The state seen, or why none could be.
        seen: Result<PowerState, String>,
        /// Whether a machine that was switched outside is to be switched back.
        force: bool,
    },
    /// A conductor is about to boot the agent anew.
    ResetAgent {
        /// Which node.
        node: NodeId,
        /// Epoch of its claim.
        epoch: u64,
    },
    /// Writes an image to an `available` machine ahead of its deployment.
    StageImage {
        /// The node.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// The image, its disk and its partitions.
        spec: Box<DeploymentSpec>,
    },
    /// A conductor reports that an idle agent has reached its limit.
    ExpireIdleAgent {
        /// The node.
        node: NodeId,
        /// Epoch of its claim.
        epoch: u64,
        /// The limit, which tells two idle periods apart.
        until: Timestamp,
    },
    /// A deployed system called a conductor after its first boot.
    ReportBoot {
        /// The node.
        node: NodeId,
        /// The deployment that the system is from.
        deployment: CommandId,
        /// Its IP addresses.
        addresses: Vec<std::net::IpAddr>,
    },
    /// A conductor read another overall health from the BMC of a node that it owns.
    SyncHealth {
        /// The node.
        node: NodeId,
        /// The conductor.
        conductor: ConductorId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// The health.
        health: MachineHealth,
    },
    /// A conductor reports facts about the machine.
    RecordMachine {
        /// The node.
        node: NodeId,
        /// Epoch of the conductor's claim.
        epoch: u64,
        /// At most one fact of each kind.
        facts: Vec<MachineFact>,
    },
    /// A member could not resolve an agent's lookup.
    RecordLookupConflict {
        /// The nodes that the agent's evidence pointed to.
        nodes: Vec<NodeId>,
        /// The conflict and its remedy.
        message: String,
    },
    /// An agent looked up its node.
    BindAgent {
        /// Which node.
        node: NodeId,
        /// SHA-256 of the new token, hexadecimal.
        token_digest: String,
        /// SHA-256 of the token the agent held, if it held one.
        held_digest: Option<String>,
    },
    /// An installer was given its kickstart, or says how far it is.
    ReportInstaller {
        /// Which node.
        node: NodeId,
        /// SHA-256 of the token in the kickstart, hexadecimal.
        token_digest: String,
        /// How far it is.
        status: InstallerStatus,
        /// In its own words.
        message: String,
    },
    /// A conductor reports that a part of a step is done.
    RecordCheckpoint {
        /// The node.
        node: NodeId,
        /// Epoch of the conductor's claim.
        epoch: u64,
        /// The plan in progress.
        plan: PlanId,
        /// The step's index in it.
        index: usize,
        /// The part.
        checkpoint: Checkpoint,
    },
    /// Checks a deployment, cleans a `manageable` node, and deploys it.
    ProvideAndDeploy {
        /// The node.
        node: NodeId,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// The deployment.
        spec: Box<DeploymentSpec>,
    },
    /// Records what was seen of a machine.
    Observe {
        /// The node.
        node: NodeId,
        /// The epoch of its claim.
        epoch: u64,
        /// The observed fact.
        observation: Box<Observation>,
    },
    /// Accepts another machine or board for a node.
    AcceptMachine {
        /// The node.
        node: NodeId,
        /// The version that the caller read.
        expected_version: Option<u64>,
        /// The identity that the BMC reports now.
        identity: SystemIdentity,
        /// If not empty, these replace the node's ports.
        ports: Vec<(PortId, MacAddress)>,
        /// Whether another node may have the same identity.
        force: bool,
    },
    /// Releases nodes after a restore.
    ReleaseHolds {
        /// The nodes.
        nodes: Vec<NodeId>,
        /// Whether their pending work continues. Otherwise that is cancelled.
        resume: bool,
        /// Whether unused nodes stay `available`. Otherwise they become `manageable`.
        keep_available: bool,
    },
    /// An order for a machine, or a rollout, with its terms.
    WithTerms {
        /// The order.
        order: Box<Self>,
        /// Its terms.
        terms: Box<Terms>,
    },
    /// Sets the site's default for `automated_clean`.
    SetAutomatedClean {
        /// Whether nodes without a setting of their own are cleaned.
        enabled: bool,
    },
    /// Changes the site. All changes are made, or none.
    ChangeSite {
        /// The changes, in order.
        changes: Vec<SiteCommand>,
    },
    /// Completes the deployments and rollouts that were given an image before its raw digest was
    /// computed.
    RecordImageDigest {
        /// The image's id.
        image: String,
        /// The digest's algorithm.
        algorithm: String,
        /// The digest, in hexadecimal.
        digest: String,
    },
    /// Removes an offline conductor.
    ForgetConductor {
        /// The conductor.
        conductor: ConductorId,
    },
    /// Records whether a conductor publishes events.
    AnnouncePublishing {
        /// The conductor.
        conductor: ConductorId,
        /// The servers that it publishes to, if any.
        target: Option<PublishTarget>,
    },
    /// Records where a conductor accepts boot reports.
    AnnounceHttpUrl {
        /// The conductor.
        conductor: ConductorId,
        /// The base URL of its `[http]`, if it has one.
        url: Option<String>,
    },
    /// Attaches a tenant's Neutron port.
    AttachVif {
        /// The node.
        node: NodeId,
        /// The Neutron port, and the port or port group that it must go to, if any.
        vif: Vif,
        /// The physical networks of the Neutron port's network.
        physical_networks: Vec<String>,
    },
    /// Detaches a tenant's Neutron port.
    DetachVif {
        /// The node.
        node: NodeId,
        /// The UUID of the Neutron port.
        id: String,
    },
}

impl CommandBody {
    /// The stored name of the kind of command.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::InitialiseCluster { .. } => "initialise_cluster",
            Self::RaiseFeatureLevel { .. } => "raise_feature_level",
            Self::ConfigureCleaning { .. } => "configure_cleaning",
            Self::RecordCheckpoint { .. } => "record_checkpoint",
            Self::ProvideAndDeploy { .. } => "provide_and_deploy",
            Self::ExtendPlan { .. } => "extend_plan",
            Self::MakeAvailable { .. } => "make_available",
            Self::CreateNode { .. } => "create_node",
            Self::UpdateNode { .. } => "update_node",
            Self::DeleteNode { .. } => "delete_node",
            Self::Provision { .. } => "provision",
            Self::SetPower { .. } => "set_power",
            Self::SetManagement { .. } => "set_management",
            Self::SetMaintenance { .. } => "set_maintenance",
            Self::CreatePort { .. } => "create_port",
            Self::UpdatePort { .. } => "update_port",
            Self::DeletePort { .. } => "delete_port",
            Self::Portgroup(_) => "portgroup",
            Self::VolumeTarget(_) => "volume_target",
            Self::VolumeConnector(_) => "volume_connector",
            Self::Chassis(_) => "chassis",
            Self::CreateAllocation { .. } => "create_allocation",
            Self::UpdateAllocation { .. } => "update_allocation",
            Self::DeleteAllocation { .. } => "delete_allocation",
            Self::CreateTemplate { .. } => "create_template",
            Self::UpdateTemplate { .. } => "update_template",
            Self::DeleteTemplate { .. } => "delete_template",
            Self::CreateInspectionRule { .. } => "create_inspection_rule",
            Self::UpdateInspectionRule { .. } => "update_inspection_rule",
            Self::DeleteInspectionRule { .. } => "delete_inspection_rule",
            Self::CreateRollout { .. } => "create_rollout",
            Self::SteerRollout { .. } => "steer_rollout",
            Self::ReportHealth { .. } => "report_health",
            Self::CallBack { .. } => "call_back",
            Self::RegisterConductor { .. } => "register_conductor",
            Self::UnregisterConductor { .. } => "unregister_conductor",
            Self::ExpireConductor { .. } => "expire_conductor",
            Self::DrainConductor { .. } => "drain_conductor",
            Self::ResumeConductor { .. } => "resume_conductor",
            Self::ClaimNode { .. } => "claim_node",
            Self::ReleaseNode { .. } => "release_node",
            Self::ReportStep { .. } => "report_step",
            Self::BeginPower { .. } => "begin_power",
            Self::ReportPower { .. } => "report_power",
            Self::ReportManagement { .. } => "report_management",
            Self::SyncPower { .. } => "sync_power",
            Self::StageImage { .. } => "stage_image",
            Self::ExpireIdleAgent { .. } => "expire_idle_agent",
            Self::ReportBoot { .. } => "report_boot",
            Self::SyncHealth { .. } => "sync_health",
            Self::ResetAgent { .. } => "reset_agent",
            Self::RecordMachine { .. } => "record_machine",
            Self::RecordLookupConflict { .. } => "record_lookup_conflict",
            Self::Observe { .. } => "observe",
            Self::AcceptMachine { .. } => "accept_machine",
            Self::ReleaseHolds { .. } => "release_holds",
            Self::WithTerms { order, .. } => order.name(),
            Self::ChangeSite { .. } => "change_site",
            Self::RecordImageDigest { .. } => "record_image_digest",
            Self::ForgetConductor { .. } => "forget_conductor",
            Self::AnnouncePublishing { .. } => "announce_publishing",
            Self::SetAutomatedClean { .. } => "set_automated_clean",
            Self::AnnounceHttpUrl { .. } => "announce_http_url",
            Self::AttachVif { .. } => "attach_vif",
            Self::DetachVif { .. } => "detach_vif",
            Self::BindAgent { .. } => "bind_agent",
            Self::ReportInstaller { .. } => "report_installer",
        }
    }

    /// The command without its terms.
    #[must_use]
    pub fn order(&self) -> &Self {
        if let Self::WithTerms { order, .. } = self { order } else { self }
    }

    /// The terms to which the command is bound, if it has any.
    #[must_use]
    pub fn terms(&self) -> Option<&Terms> {
        if let Self::WithTerms { terms, .. } = self { Some(terms) } else { None }
    }

    /// The command with these terms, unless they are empty or `level` has none.
    #[must_use]
    pub fn with_terms(self, terms: Terms, level: FeatureLevel) -> Self {
        if terms == Terms::default() || level < FeatureLevel::BINDS_ORDERS {
            return self;
        }
        Self::WithTerms { order: Box::new(self), terms: Box::new(terms) }
    }
}

/// The verbs that move a node's provision state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum ProvisionVerb {
    /// Take the machine under management; verifies its power control first.
    Manage,
    /// Find out what it is made of.
    Inspect,
    /// Take it over with what runs on it, which is described as a deployment.
    Adopt(Box<DeploymentSpec>),
    /// Do these steps of cleaning, and offer it to nobody.
    Clean(Vec<Step>),
    /// Make it available, cleaned.
    Provide,
    /// Put an image on it.
    Deploy(Box<DeploymentSpec>),
    /// Put an image on it again; `None` repeats the request it holds.
    Rebuild(Option<Box<DeploymentSpec>>),
    /// Take the image off it.
    Undeploy,
    /// Stop what is going on.
    Abort,
    /// Boot a ramdisk that a person can log in to.
    Rescue {
        /// Of user `rescue`, as crypt(3) has it. The password itself is never stored.
        password_hash: String,
    },
    /// Boot its own system again.
    Unrescue,
    /// Do these steps on a machine that holds a deployment, which stays.
    Service(Vec<RequestedStep>),
    /// Go on after a hold.
    Unhold,
}
