//! Nodes: the record of one machine, with what its operator has asked for and its current state.
//!
//! A caller sets the [`NodeSpec`]. Everything else follows from events. The [`ProvisionState`] changes
//! only by the [`TRANSITIONS`] of Ironic's table, and one conductor at a time holds the [`Claim`] that
//! allows work on the machine. An observed node is only read, and a node that a restore has put on
//! hold takes no order that could destroy data.

pub(crate) mod decide;
mod failure;
pub(crate) mod fold;
mod hardware_type;
mod interfaces;
mod keys;
pub mod observation;
mod provision_state;
pub mod queries;
pub mod rules;
mod safety_keys;
mod spec;
mod traits;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::bmc::{Management, Power};
use crate::boot::{drive_network_problem, static_network};
use crate::deployment::{Deployment, DeploymentSpec};
use crate::disk::RaidArray;
use crate::identity::{Machine, SystemIdentity};
use crate::inspection::Inventory;
use crate::model::ids::{AllocationId, ConductorId, Incarnation, NodeId, NodeName};
use crate::model::{Invalid, JsonMap, Revision, Timestamp};
use crate::plan::{Plan, PlanKind, PlannedStep, Step};

pub use self::hardware_type::HardwareType;
pub use self::interfaces::{BOOT_ALIASES, implementations};
pub use self::keys::{KEYS, Key, KeyProblem, Support, key_problems};
pub(crate) use self::keys::{is_listed_as_secret, key_findings, misplaced_keys, resembles_secret};
pub use self::provision_state::{ProvisionState, TRANSITIONS, Transition, Trigger, Verb};
pub(crate) use self::safety_keys::near_miss;
pub use self::safety_keys::safety_key_like;
pub use self::spec::{FieldChange, NodeSpec};
pub use self::traits::{TRAITS_MAX, Trait};

/// A managed machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// The node's id.
    pub id: NodeId,
    /// The node's name, if it has one.
    pub name: Option<NodeName>,
    /// The number of events recorded for the node.
    pub version: u64,
    /// When it was enrolled.
    pub created_at: Timestamp,
    /// When it last changed.
    pub updated_at: Timestamp,
    /// The fields that the caller sets. Shared with the event that they come from.
    pub spec: Arc<NodeSpec>,
    /// The provision state.
    pub provision: Provision,
    /// The last observed power state, and any pending change.
    pub power: Power,
    /// Set while the node is in maintenance, during which conductors do not act on it.
    pub maintenance: Option<Maintenance>,
    /// The most recent error, until a later operation succeeds.
    pub last_error: Option<String>,
    /// The conductor's claim on the node. Kept while the node is idle, so that the next operation
    /// needs no new claim.
    pub claim: Option<Claim>,
    /// The current or in-progress deployment.
    pub deployment: Option<Box<Deployment>>,
    /// The running plan, or else the most recent one.
    pub plan: Option<Plan>,
    /// The agent bound to the node since its last boot.
    pub agent: Option<AgentBinding>,
    /// The hardware inventory, once it has been reported.
    pub inventory: Option<Box<Inventory>>,
    /// The revision of the latest event that describes the firmware. The data itself is too large
    /// to keep here for every machine of a fleet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firmware: Option<Revision>,
    /// The allocation that holds the node, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allocation: Option<AllocationId>,
    /// A fault that persists after the operation that hit it. Cleared when another operation
    /// starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Fault>,
    /// The software RAID arrays that cleaning has created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub raid: Vec<RaidArray>,
    /// The password hash of the rescue in progress, until the agent has received it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescue_password_hash: Option<String>,
    /// The state of the indicator light and the virtual CD drive.
    #[serde(default, skip_serializing_if = "Management::is_empty")]
    pub management: Management,
    /// The machine's identity and boot settings.
    #[serde(default, skip_serializing_if = "Machine::is_unknown")]
    pub machine: Machine,
}

/// A machine's fault. The names are Ironic's, and are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Fault {
    /// A power change failed.
    #[serde(rename = "power failure")]
    #[strum(serialize = "power failure")]
    Power,
    /// Cleaning failed.
    #[serde(rename = "clean failure")]
    #[strum(serialize = "clean failure")]
    Clean,
    /// A failed rescue could not be torn down.
    #[serde(rename = "rescue abort failure")]
    #[strum(serialize = "rescue abort failure")]
    RescueAbort,
    /// Servicing failed.
    #[serde(rename = "service failure")]
    #[strum(serialize = "service failure")]
    Service,
}

/// A node's current and target provision state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provision {
    /// The current state.
    pub state: ProvisionState,
    /// When the node entered the state.
    pub since: Timestamp,
    /// The target state, if any.
    pub target: Option<ProvisionState>,
}

/// Maintenance mode, in which conductors do not act on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// The operator's reason, or an error message.
    pub reason: String,
    /// When maintenance began.
    pub since: Timestamp,
    /// The fault whose resolution ends maintenance automatically; `None` if only an operator can
    /// end it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Fault>,
}

/// A conductor's exclusive right to operate on a node. The epoch is a fencing token: anything that
/// carries an older one is rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The conductor that made the claim.
    pub conductor: ConductorId,
    /// The incarnation of that conductor.
    pub incarnation: Incarnation,
    /// Increases with every claim and every release of the node.
    pub epoch: u64,
    /// When the claim was made.
    pub at: Timestamp,
    /// Whether the claim was released.
    #[serde(default)]
    pub released: bool,
}

/// The agent that is authorized to act for a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentBinding {
    /// SHA-256 of its token, hexadecimal.
    pub token_digest: String,
    /// When the agent performed its lookup.
    pub at: Timestamp,
}

impl Claim {
    /// Whether this incarnation of this conductor holds the claim.
    #[must_use]
    pub fn is_held_by(&self, conductor: &ConductorId, incarnation: Incarnation) -> bool {
        !self.released && self.conductor == *conductor && self.incarnation == incarnation
    }
}

impl Node {
    /// The node's label in messages: its name, or else its id.
    #[must_use]
    pub fn label(&self) -> String {
        self.name.as_ref().map_or_else(|| self.id.to_string(), ToString::to_string)
    }

    /// The next or running step, with its plan and index. `None` if no plan is running.
    #[must_use]
    pub fn current_step(&self) -> Option<(&Plan, usize, &PlannedStep)> {
        if !self.provision.state.is_transient() {
            return None;
        }
        let plan = self.plan.as_ref()?;
        let (index, step) = plan.current()?;
        Some((plan, index, step))
    }

    /// The machine's identity: the operator's values in `properties`, else the BMC's.
    #[must_use]
    pub fn identity(&self) -> SystemIdentity {
        let serial =
            self.spec.properties.get("system_serial").and_then(crate::model::json::text_of);
        let given = SystemIdentity::new("", serial).serials;
        let serials = if given.is_empty() { self.machine.identity.serials.clone() } else { given };
        SystemIdentity { uuid: self.system_uuid(), serials }
    }

    pub(crate) fn system_uuid(&self) -> Option<String> {
        self.spec.system_uuid().or_else(|| self.machine.identity.uuid.clone())
    }

    /// Whether an agent is expected on the machine now.
    #[must_use]
    pub fn expects_agent(&self) -> bool {
        self.current_step()
            .is_some_and(|(plan, _, planned)| plan.uses_agent() && !planned.step.awaits_system())
    }

    /// Whether the system of this deployment may have been started, and has not reported in yet.
    #[must_use]
    pub fn expects_boot_report(&self, deployment: crate::model::ids::CommandId) -> bool {
        let is_started = |(.., planned): (_, _, &PlannedStep)| {
            matches!(planned.step, Step::BootInstance | Step::BootRamdisk | Step::WaitForBoot(_))
        };
        self.deployment.as_ref().is_some_and(|it| {
            it.id == deployment && self.asks_for_boot_report() && it.addresses.is_none()
        }) && self.current_step().is_some_and(is_started)
    }

    /// Whether an installer is expected on the machine now, and may fetch its kickstart and report.
    #[must_use]
    pub fn expects_installer(&self) -> bool {
        self.current_step().is_some_and(|(.., planned)| planned.step == Step::RunInstaller)
    }

    /// Checks that the deployment is valid for this node, regardless of the node's current state.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path, relative to the deployment.
    pub fn check_deployment(&self, spec: &DeploymentSpec) -> Result<(), Invalid> {
        spec.on(&self.spec)?.check()?;
        self.check_fit(spec)
    }

    /// Checks that an otherwise valid deployment fits this node's boot interface.
    pub(crate) fn check_fit(&self, spec: &DeploymentSpec) -> Result<(), Invalid> {
        spec.on(&self.spec)?.check_bootable_by(self.spec.boot_interface())
    }

    /// The node's `network_data`, for its config drive.
    ///
    /// # Errors
    /// [`Invalid`] if it has none, or has no form that cloud-init can use.
    pub fn own_network_data(&self) -> Result<JsonMap, Invalid> {
        if self.spec.network_data.is_empty() {
            let reason = format!("is given, but node {} has no network_data; set it", self.label());
            return Err(Invalid::new("node_network_data", "true", reason));
        }
        let document = static_network::for_cloud_init(&self.spec.network_data);
        let Some(problem) = drive_network_problem(&document) else { return Ok(document) };
        let reason = format!(
            "is given, but cloud-init cannot use the network_data of node {}: it {problem}",
            self.label()
        );
        Err(Invalid::new("node_network_data", "true", reason))
    }

    /// The deployment that starts when the cleaning in progress ends.
    #[must_use]
    pub fn pending_deployment(&self) -> Option<&Deployment> {
        let (plan, ..) = self.current_step()?;
        self.deployment.as_deref().filter(|_| plan.kind == PlanKind::Clean)
    }

    /// Whether the deployment would use the image that is staged on the machine.
    pub(crate) fn has_staged(&self, spec: &DeploymentSpec) -> bool {
        let sources = self.machine.staged.as_ref().zip(spec.image.as_ref());
        // A signature changes with each request, and may be sealed.
        let place = |url: &str| url.split('?').next().map(str::to_owned);
        sources.is_some_and(|(staged, image)| place(&staged.source) == place(&image.source))
    }

    /// Whether the node's deployment asks its system for a boot report: at its caller's request, or
    /// as the canary of a rollout.
    #[must_use]
    pub fn asks_for_boot_report(&self) -> bool {
        self.deployment.as_ref().is_some_and(|it| it.spec.boot_timeout_seconds.is_some())
            || self.is_canary()
    }

    /// Whether the last plan waits for a boot that its deployment has not asked for. That wait never
    /// fails the deployment.
    #[must_use]
    pub fn is_canary(&self) -> bool {
        let mut steps = self.plan.iter().flat_map(|it| &it.steps);
        steps.any(|it| matches!(it.step, Step::WaitForBoot(_)))
            && self.deployment.as_ref().is_some_and(|it| it.spec.boot_timeout_seconds.is_none())
    }

    /// The name that its system gets, unless the request has one.
    #[must_use]
    pub fn host_name(&self) -> String {
        let member = self.deployment.as_ref().and_then(|deployment| deployment.member.as_ref());
        member.and_then(|member| member.host_name.clone()).unwrap_or_else(|| self.label())
    }

    /// Whether the node can be allocated.
    #[must_use]
    pub fn is_offered(&self) -> bool {
        self.provision.state == ProvisionState::Available
            && self.maintenance.is_none()
            && self.allocation.is_none()
            && self.spec.retired.is_none()
    }

    /// The node's sort key among allocatable nodes: by resource class, then longest available
    /// first. `None` if it cannot be allocated.
    pub(crate) fn offer_key(&self) -> Option<(String, Timestamp, NodeId)> {
        let place = || (self.spec.resource_class.clone(), self.provision.since, self.id);
        self.is_offered().then(place)
    }

    /// The epoch of the last claim; 0 if the node was never claimed.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.claim.as_ref().map_or(0, |claim| claim.epoch)
    }
}

impl Node {
    /// The node's name if everyone who may see `viewer` may also see this node, otherwise its id.
    pub(crate) fn label_for(&self, viewer: &Self) -> String {
        let sees = |own: &String, others: &String| own.is_empty() || own == others;
        let is_visible = sees(&viewer.spec.owner, &self.spec.owner)
            && sees(&viewer.spec.lessee, &self.spec.lessee);
        if is_visible { self.label() } else { self.id.to_string() }
    }
}
