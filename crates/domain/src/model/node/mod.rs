//! The node aggregate: a machine, what was asked of it and where it stands.

mod bmc_target;
mod boot;
mod boot_interface;
mod choice;
mod config_drive;
mod container;
mod controller_raid;
mod deploy_interface;
mod deployment;
mod disk_hint;
mod disk_policy;
mod feature_level;
mod firmware;
mod firmware_expectation;
mod hardware_type;
mod identity;
mod installation;
mod interfaces;
mod inventory;
mod kernel_arguments;
mod keys;
mod machine;
mod management;
mod network;
mod offered_step;
mod partitions;
mod plan;
mod power;
mod provision_state;
mod raid;
mod read_back;
mod request;
mod requested_step;
mod spec;
mod standby;
mod static_network;
mod step;
mod step_info;
mod step_kind;
mod traits;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::model::ids::{AllocationId, ConductorId, Incarnation, NodeId, NodeName};
use crate::model::{FeatureLevel, Invalid, Revision, Timestamp};

pub(crate) use bmc_target::BmcTarget;
pub use boot::{BootMode, BootRequest, ImageBoot, SKIP_BOOT_CHECK, capabilities};
pub(crate) use boot::{parse_bool, text_of};
pub use boot_interface::BootInterface;
pub use config_drive::{CONFIG_DRIVE_BYTES_MAX, ConfigDrive, ConfigDriveFile};
pub use container::{
    AUTHORIZED_KEYS_BYTES_MAX, BootcOptions, INSTALL_LOG_BYTES_MAX, InstallReport, PinnedContainer,
    RootFilesystem,
};
pub use controller_raid::{ApplyRaid, RaidVolume, VolumeRequest, Volumes};
pub use deploy_interface::DeployInterface;
pub use deployment::{
    Deployment, DeploymentSpec, DiskFormat, HashAlgorithm, ImageChecksum, ImageDownloadSource,
    ImageInput, ImageSpec, ImageType, KernelAndRamdisk, ResolvedImage, WriteReport, glance_image,
};
pub use disk_hint::DiskHints;
pub use disk_policy::DiskPolicy;
pub use firmware::{Firmware, FirmwareComponent, FirmwareImage, FirmwareStep};
pub use firmware_expectation::FirmwareExpectation;
pub use hardware_type::HardwareType;
pub use identity::{SystemIdentity, completed, differs};
pub use installation::{
    INSTALLER_MESSAGE_CHARACTERS_MAX, InstallSource, Installation, InstallationInput,
    InstallerReport, InstallerStatus, KS_TEMPLATE_BYTES_MAX, KsTemplate, kickstart_disk,
    names_image_file,
};
pub use interfaces::{BOOT_ALIASES, implementations};
pub use inventory::{
    Disk, InterfaceDetails, Inventory, InventoryDetails, Neighbour, NetworkInterface, NumaNode,
    PciDevice,
};
pub use kernel_arguments::KernelArguments;
pub(crate) use keys::key_findings;
pub use keys::{KEYS, Key, KeyProblem, Support, key_problems};
pub use machine::{
    Architecture, BootChangeCause, Machine, MachineFact, MachineHealth, MachineModel, StagedImage,
};
pub(crate) use management::MANAGEMENT_LIMIT;
pub use management::{IndicatorState, Management, ManagementChange, ManagementRequest};
pub use offered_step::{Argument, ArgumentType, OfferedStep, check_offered};
pub use partitions::{Ephemeral, EphemeralFormat, PartitionInput, PartitionLayout};
pub use plan::{
    ErasedDevice, Inspected, Plan, PlanKind, PlannedStep, StepReport, StepResult, StepStatus,
};
pub(crate) use power::POWER_CHANGE_LIMIT;
pub use power::{BootOnce, Power, PowerCause, PowerRequest, PowerState, PowerTarget};
pub use provision_state::{ProvisionState, TRANSITIONS, Transition, Trigger, Verb};
pub use raid::{LogicalDisk, Max, RaidArray, RaidConfig, RaidController, RaidLevel, RaidSize};
pub(crate) use request::check_boot_url;
pub use requested_step::{
    AGENT_PRIORITIES, REQUESTED_STEPS_MAX, RequestedStep, STEP_ARGS_BYTES_MAX,
    STEP_LIMIT_SECONDS_MAX, UniversalStep, check_clean_steps, check_service_steps,
};
pub(crate) use requested_step::{check_agent_steps, check_template_steps};
pub(crate) use spec::set_key;
pub use spec::{FieldChange, JsonMap, NodeSpec};
pub use standby::{EarlyBoot, IdleAgent};
pub use static_network::StaticNetwork;
pub use step::Step;
pub use step_kind::StepKind;
pub use traits::{TRAITS_MAX, Trait};

/// A managed machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// Its identity.
    pub id: NodeId,
    /// Its name, if it has one.
    pub name: Option<NodeName>,
    /// Count of its events.
    pub version: u64,
    /// When it was enrolled.
    pub created_at: Timestamp,
    /// When it last changed.
    pub updated_at: Timestamp,
    /// The caller's part. Shared with the event that it is from.
    pub spec: Arc<NodeSpec>,
    /// Where it stands in the table of provision states.
    pub provision: Provision,
    /// Its power, as last seen and as asked for.
    pub power: Power,
    /// Why conductors leave it alone, if they do.
    pub maintenance: Option<Maintenance>,
    /// What went wrong last, until something goes right.
    pub last_error: Option<String>,
    /// Who drives it. Kept while nothing is to be done, so that the next work needs no new claim.
    pub claim: Option<Claim>,
    /// The deployment it holds or is getting.
    pub deployment: Option<Box<Deployment>>,
    /// The steps in progress, or the last ones.
    pub plan: Option<Plan>,
    /// The agent that runs on it since its last boot.
    pub agent: Option<AgentBinding>,
    /// What it is made of, once an agent has said.
    pub inventory: Option<Box<Inventory>>,
    /// The newest event that tells of its firmware, which is too much to keep here for every machine of a fleet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firmware: Option<Revision>,
    /// Whose it is, while it is an allocation's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allocation: Option<AllocationId>,
    /// What is wrong with it that outlasts the work that met it; none once other work has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Fault>,
    /// The arrays that its disks form, as far as cleaning has made them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub raid: Vec<RaidArray>,
    /// Of the rescue in progress, until the agent has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescue_password_hash: Option<String>,
    /// Its indicator and its virtual CD drive.
    #[serde(default, skip_serializing_if = "Management::is_empty")]
    pub management: Management,
    /// The machine's identity and boot settings.
    #[serde(default, skip_serializing_if = "Machine::is_unknown")]
    pub machine: Machine,
}

/// What is wrong with a machine. Names are Ironic's, and stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum Fault {
    /// Its power could not be changed.
    #[serde(rename = "power failure")]
    Power,
    /// It could not be cleaned.
    #[serde(rename = "clean failure")]
    Clean,
    /// A rescue that failed could not be ended.
    #[serde(rename = "rescue abort failure")]
    RescueAbort,
    /// It could not be serviced.
    #[serde(rename = "service failure")]
    Service,
}

impl Fault {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Power => "power failure",
            Self::Clean => "clean failure",
            Self::RescueAbort => "rescue abort failure",
            Self::Service => "service failure",
        }
    }
}

/// Where a node stands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provision {
    /// The state.
    pub state: ProvisionState,
    /// Since when.
    pub since: Timestamp,
    /// Where it is heading, if anywhere.
    pub target: Option<ProvisionState>,
}

/// Why conductors leave a node alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// In the operator's words, or what went wrong.
    pub reason: String,
    /// Since when.
    pub since: Timestamp,
    /// What has to be over for it to end by itself; none while only a person ends it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Fault>,
}

/// The right to drive a node. Whatever carries an older epoch is refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Who.
    pub conductor: ConductorId,
    /// Which life of it.
    pub incarnation: Incarnation,
    /// Grows with every claim of the node, and with every release.
    pub epoch: u64,
    /// Since when.
    pub at: Timestamp,
    /// Whether it was let go of.
    #[serde(default)]
    pub released: bool,
}

/// The agent that may speak for a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentBinding {
    /// SHA-256 of its token, hexadecimal.
    pub token_digest: String,
    /// When it looked up.
    pub at: Timestamp,
}

impl Claim {
    /// Whether this life of this conductor holds it.
    #[must_use]
    pub fn is_held_by(&self, conductor: &ConductorId, incarnation: Incarnation) -> bool {
        !self.released && self.conductor == *conductor && self.incarnation == incarnation
    }
}

impl Node {
    /// The name if there is one, else the id: how people are told which node is meant.
    #[must_use]
    pub fn label(&self) -> String {
        self.name.as_ref().map_or_else(|| self.id.to_string(), ToString::to_string)
    }

    /// The step to be done or in progress, with its place in the plan. None when no plan is running.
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
        let serial = self.spec.properties.get("system_serial").and_then(boot::text_of);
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
        self.current_step().is_some_and(|(plan, _, planned)| {
            plan.uses_agent() && !matches!(planned.step, Step::WaitForBoot(_))
        })
    }

    /// Whether the system of this deployment may have been started, and has not reported in yet.
    #[must_use]
    pub fn expects_boot_report(&self, deployment: crate::model::ids::CommandId) -> bool {
        let is_started = |(.., planned): (_, _, &PlannedStep)| {
            matches!(planned.step, Step::BootInstance | Step::BootRamdisk | Step::WaitForBoot(_))
        };
        self.deployment.as_ref().is_some_and(|it| {
            it.id == deployment && it.spec.boot_timeout_seconds.is_some() && it.addresses.is_none()
        }) && self.current_step().is_some_and(is_started)
    }

    /// Whether an installer is expected on the machine now, which is given its kickstart and heard.
    #[must_use]
    pub fn expects_installer(&self) -> bool {
        self.current_step().is_some_and(|(.., planned)| planned.step == Step::RunInstaller)
    }

    /// Whether the machine could have the deployment, whatever it is doing now.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from the deployment.
    pub fn check_deployment(&self, spec: &DeploymentSpec) -> Result<(), Invalid> {
        self.check_deployment_at(FeatureLevel::SUPPORTED, spec)
    }

    /// The same by the rules of a feature level.
    pub(crate) fn check_deployment_at(
        &self,
        level: FeatureLevel,
        spec: &DeploymentSpec,
    ) -> Result<(), Invalid> {
        spec.on(&self.spec)?.check()?;
        self.check_fit(level, spec)
    }

    /// The same for a deployment that is right in itself.
    pub(crate) fn check_fit(
        &self,
        level: FeatureLevel,
        spec: &DeploymentSpec,
    ) -> Result<(), Invalid> {
        let spec = spec.on(&self.spec)?;
        if level < FeatureLevel::EXTENDS_DEPLOYMENTS {
            spec.check_bootable_before_level_5(self.spec.boot_interface())?;
        }
        spec.check_bootable_by(self.spec.boot_interface())?;
        spec.check_disks(self.inventory.as_deref())
    }

    /// The deployment that starts when the cleaning in progress ends.
    #[must_use]
    pub fn pending_deployment(&self) -> Option<&Deployment> {
        let (plan, ..) = self.current_step()?;
        self.deployment.as_deref().filter(|_| plan.kind == PlanKind::Clean)
    }

    /// Whether an allocation may have it.
    #[must_use]
    pub fn is_offered(&self) -> bool {
        self.provision.state == ProvisionState::Available
            && self.maintenance.is_none()
            && self.allocation.is_none()
    }

    /// Its place among those that allocations may have, if it is one of them: those of a resource class together, who has
    /// been offered longest first.
    pub(crate) fn place_in_line(&self) -> Option<(String, Timestamp, NodeId)> {
        let place = || (self.spec.resource_class.clone(), self.provision.since, self.id);
        self.is_offered().then(place)
    }

    /// The epoch of the last claim; 0 when there was none.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.claim.as_ref().map_or(0, |claim| claim.epoch)
    }
}

impl Node {
    /// Its name if everyone who may see `viewer` may also see this node, and else its id.
    pub(crate) fn label_for(&self, viewer: &Self) -> String {
        let sees = |own: &String, others: &String| own.is_empty() || own == others;
        let is_visible = sees(&viewer.spec.owner, &self.spec.owner)
            && sees(&viewer.spec.lessee, &self.spec.lessee);
        if is_visible { self.label() } else { self.id.to_string() }
    }
}
