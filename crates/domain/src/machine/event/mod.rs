//! Events: the facts that are stored, watched and published.

mod record;
mod rollout;
#[cfg(test)]
mod schema;

use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use crate::agent::EarlyBoot;
use crate::allocation::{AllocationOutcome, AllocationSpec, Expiry, Membership};
use crate::bmc::login::{Candidate, Derivation};
use crate::bmc::{BootOnce, ManagementChange, PowerCause, PowerState, PowerTarget};
use crate::boot::BootMode;
use crate::conductor::{PublishTarget, Registration};
use crate::deployment::{ConfigDrive, Deployment, DriveSlot, ImageChecksum, InstallerStatus};
use crate::firmware::Firmware;
use crate::fitness::{Alert, PartCounts};
use crate::identity::{
    BootChangeCause, Duplicate, MachineHealth, MachineModel, StagedImage, SystemIdentity,
};
use crate::inspection::{Disk, InspectionRuleSpec, Inventory};
use crate::model::ids::{
    AllocationId, ClusterId, CommandId, ConductorId, Incarnation, NodeId, NodeName, RestorationId,
};
use crate::model::{FeatureLevel, Revision, Timestamp, Topic};
use crate::network::port::PortSpec;
use crate::network::portgroup::PortgroupSpec;
use crate::network::{Move, Placement, Vif};
use crate::node::{Fault, NodeSpec, ProvisionState, Trigger};
use crate::order::operation::{AcceptedOrder, OperationId, OperationResult};
use crate::plan::cleaning::CleaningPolicy;
use crate::plan::progress::Checkpoint;
use crate::plan::template::TemplateSpec;
use crate::plan::{Plan, RequestedStep, StepResult};
use crate::resource::chassis::ChassisSpec;
use crate::resource::volume::{VolumeConnectorSpec, VolumeTargetSpec};
use crate::rollout::{RolloutPlan, Schedule, Standing};
use crate::site::SiteChange;
use crate::tenant::{Item, Tenure, Transfer};

pub use self::record::{EventRecord, SealedEvent};
pub use self::rollout::{RecordedBinding, RecordedRollout};
pub use crate::model::subject::Subject;

/// An event's type and data. Names are stored permanently: never rename or reuse one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", content = "data")]
#[derive(IntoStaticStr, VariantNames)]
#[strum(const_into_str)]
pub enum Event {
    /// The first event of a site.
    #[serde(rename = "cluster.initialised")]
    #[strum(serialize = "cluster.initialised")]
    ClusterInitialised {
        /// The cluster's id.
        cluster_id: ClusterId,
        /// The feature level of the version that founded the cluster.
        #[serde(default, skip_serializing_if = "FeatureLevel::is_first")]
        feature_level: FeatureLevel,
    },
    /// The site was upgraded, and the rules of a higher feature level are now in effect.
    #[serde(rename = "cluster.feature_level_raised")]
    #[strum(serialize = "cluster.feature_level_raised")]
    FeatureLevelRaised {
        /// The new feature level.
        to: FeatureLevel,
        /// The feature level until now. Versions up to 0.4.0 omit it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<FeatureLevel>,
    },
    /// The site's erase priorities changed.
    #[serde(rename = "cluster.cleaning_configured")]
    #[strum(serialize = "cluster.cleaning_configured")]
    CleaningConfigured {
        /// Applies to cleanings that start from now on.
        policy: CleaningPolicy,
    },
    /// The agent's own steps were added to the plan in progress.
    #[serde(rename = "node.plan_extended")]
    #[strum(serialize = "node.plan_extended")]
    PlanExtended {
        /// The steps, each inserted among the pending ones by priority.
        steps: Vec<RequestedStep>,
    },
    /// The site was restored from a backup; events after the backup are lost.
    #[serde(rename = "cluster.restored")]
    #[strum(serialize = "cluster.restored")]
    ClusterRestored {
        /// The restore's id.
        restoration: RestorationId,
        /// The newest event of the backup.
        from_revision: Revision,
    },
    /// A machine was enrolled.
    #[serde(rename = "node.created")]
    #[strum(serialize = "node.created")]
    NodeCreated {
        /// The node's name, if any.
        name: Option<NodeName>,
        /// The spec that the caller supplied.
        spec: Arc<NodeSpec>,
    },
    /// A node's name or spec changed.
    #[serde(rename = "node.updated")]
    #[strum(serialize = "node.updated")]
    NodeUpdated {
        /// The new name.
        name: Option<NodeName>,
        /// The new spec.
        spec: Arc<NodeSpec>,
    },
    /// A node was deleted.
    #[serde(rename = "node.deleted")]
    #[strum(serialize = "node.deleted")]
    NodeDeleted {},
    /// A conductor claimed the node; older epochs are refused from now on.
    #[serde(rename = "node.claimed")]
    #[strum(serialize = "node.claimed")]
    NodeClaimed {
        /// The conductor.
        conductor: ConductorId,
        /// The conductor's incarnation.
        incarnation: Incarnation,
        /// The fencing token.
        epoch: u64,
    },
    /// A conductor released its claim, so another may claim the node.
    #[serde(rename = "node.released")]
    #[strum(serialize = "node.released")]
    NodeReleased {
        /// The new fencing token. Requests with the released claim's epoch are rejected.
        epoch: u64,
    },
    /// The node's provision state changed.
    #[serde(rename = "node.provision_state_changed")]
    #[strum(serialize = "node.provision_state_changed")]
    ProvisionStateChanged {
        /// The state it left.
        from: ProvisionState,
        /// The state it entered.
        to: ProvisionState,
        /// The verb or internal trigger that caused the transition.
        trigger: Trigger,
        /// The target state, if any.
        target: Option<ProvisionState>,
    },
    /// Maintenance mode was turned on, by a caller or because of a fault.
    #[serde(rename = "node.maintenance_set")]
    #[strum(serialize = "node.maintenance_set")]
    MaintenanceSet {
        /// The reason for the maintenance.
        reason: String,
        /// The fault whose recovery ends the maintenance. Absent if it must be cleared manually.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fault: Option<Fault>,
    },
    /// Maintenance mode was turned off.
    #[serde(rename = "node.maintenance_cleared")]
    #[strum(serialize = "node.maintenance_cleared")]
    MaintenanceCleared {
        /// The running step's deadline, extended by the pause. Absent if no step is running.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        until: Option<Timestamp>,
    },
    /// A power change was requested.
    #[serde(rename = "node.power_requested")]
    #[strum(serialize = "node.power_requested")]
    PowerRequested {
        /// The requested power action.
        target: PowerTarget,
        /// The request's deadline.
        until: Timestamp,
        /// A one-time boot device. Absent if there is no override.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        boot_device: Option<BootOnce>,
    },
    /// A conductor is about to execute a power request that must not be repeated.
    #[serde(rename = "node.power_begun")]
    #[strum(serialize = "node.power_begun")]
    PowerBegun {},
    /// The power state changed; `cause` gives the origin of the change.
    #[serde(rename = "node.power_changed")]
    #[strum(serialize = "node.power_changed")]
    PowerChanged {
        /// The new power state.
        state: PowerState,
        /// The cause of the change.
        #[serde(default, skip_serializing_if = "PowerCause::is_request")]
        cause: PowerCause,
    },
    /// A power change failed.
    #[serde(rename = "node.power_failed")]
    #[strum(serialize = "node.power_failed")]
    PowerFailed {
        /// The hardware's error message.
        message: String,
    },
    /// A change of the indicator LED, virtual media or a boot setting was requested.
    #[serde(rename = "node.management_requested")]
    #[strum(serialize = "node.management_requested")]
    ManagementRequested {
        /// The requested change.
        change: ManagementChange,
        /// The request's deadline.
        until: Timestamp,
    },
    /// The BMC applied the requested management change.
    #[serde(rename = "node.management_changed")]
    #[strum(serialize = "node.management_changed")]
    ManagementChanged {
        /// The applied change.
        change: ManagementChange,
    },
    /// The requested management change failed.
    #[serde(rename = "node.management_failed")]
    #[strum(serialize = "node.management_failed")]
    ManagementFailed {
        /// The change that failed.
        change: ManagementChange,
        /// The hardware's error message.
        message: String,
    },
    /// The BMC reported a new system UUID or serial numbers.
    #[serde(rename = "node.identity_recorded")]
    #[strum(serialize = "node.identity_recorded")]
    IdentityRecorded {
        /// System UUID and serial numbers.
        identity: SystemIdentity,
    },
    /// The BMC reported a new vendor, product or architecture.
    #[serde(rename = "node.model_recorded")]
    #[strum(serialize = "node.model_recorded")]
    ModelRecorded {
        /// Vendor, product and architecture.
        model: MachineModel,
    },
    /// The agent is being booted while the image is prepared.
    #[serde(rename = "node.early_boot_advanced")]
    #[strum(serialize = "node.early_boot_advanced")]
    EarlyBootAdvanced {
        /// `started` or `powered_on`.
        phase: EarlyBoot,
    },
    /// An image is to be written ahead of a deployment.
    #[serde(rename = "node.staging_requested")]
    #[strum(serialize = "node.staging_requested")]
    StagingRequested {
        /// The image and its disk, in the form of a deployment.
        deployment: Box<Deployment>,
    },
    /// Staging has ended.
    #[serde(rename = "node.staging_ended")]
    #[strum(serialize = "node.staging_ended")]
    StagingEnded {
        /// The image that is on the disk; null if staging failed or was aborted.
        image: Option<Box<StagedImage>>,
    },
    /// The deployed system reported its first boot.
    #[serde(rename = "node.instance_booted")]
    #[strum(serialize = "node.instance_booted")]
    InstanceBooted {
        /// Its IP addresses.
        addresses: Vec<IpAddr>,
    },
    /// The BMC reported a new overall health: `OK`, `Warning` or `Critical`.
    #[serde(rename = "node.health_changed")]
    #[strum(serialize = "node.health_changed")]
    HealthChanged {
        /// The new health.
        health: MachineHealth,
    },
    /// A conductor put a token into the virtual media from which the machine boots its agent.
    #[serde(rename = "node.boot_token_issued")]
    #[strum(serialize = "node.boot_token_issued")]
    BootTokenIssued {
        /// SHA-256 of the token, in hexadecimal.
        token_digest: String,
    },
    /// An agent's lookup was refused, because its evidence matched the node only in part.
    #[serde(rename = "node.lookup_conflict_recorded")]
    #[strum(serialize = "node.lookup_conflict_recorded")]
    LookupConflictRecorded {
        /// The conflict and its remedy.
        message: String,
    },
    /// The boot mode was changed for a deployment, or found to differ from the recorded one.
    #[serde(rename = "node.boot_mode_changed")]
    #[strum(serialize = "node.boot_mode_changed")]
    BootModeChanged {
        /// The new boot mode.
        mode: BootMode,
        /// The cause of the change.
        cause: BootChangeCause,
    },
    /// Secure Boot was changed for a deployment, or found to differ from the recorded state.
    #[serde(rename = "node.secure_boot_changed")]
    #[strum(serialize = "node.secure_boot_changed")]
    SecureBootChanged {
        /// Whether Secure Boot is now enabled.
        enabled: bool,
        /// The cause of the change.
        cause: BootChangeCause,
    },
    /// A deployment was accepted.
    #[serde(rename = "node.deployment_requested")]
    #[strum(serialize = "node.deployment_requested")]
    DeploymentRequested {
        /// The accepted request.
        deployment: Box<Deployment>,
    },
    /// A rescue was accepted.
    #[serde(rename = "node.rescue_requested")]
    #[strum(serialize = "node.rescue_requested")]
    RescueRequested {
        /// The crypt(3) hash of the password for user `rescue`.
        password_hash: String,
    },
    /// The node's deployment was removed.
    #[serde(rename = "node.deployment_cleared")]
    #[strum(serialize = "node.deployment_cleared")]
    DeploymentCleared {},
    /// A plan of steps was recorded.
    #[serde(rename = "node.plan_started")]
    #[strum(serialize = "node.plan_started")]
    PlanStarted {
        /// The plan.
        plan: Box<Plan>,
    },
    /// A provision verb aborted the plan.
    #[serde(rename = "node.plan_aborted")]
    #[strum(serialize = "node.plan_aborted")]
    PlanAborted {
        /// The reason for the abort.
        message: String,
    },
    /// A conductor began a step, or took it over.
    #[serde(rename = "node.step_started")]
    #[strum(serialize = "node.step_started")]
    StepStarted {
        /// The step's index in the plan.
        index: usize,
        /// Full name, `interface.step`.
        step: String,
        /// The attempt number, from 1.
        attempt: u32,
        /// The step's deadline.
        until: Timestamp,
    },
    /// A step succeeded.
    #[serde(rename = "node.step_completed")]
    #[strum(serialize = "node.step_completed")]
    StepCompleted {
        /// The step's index in the plan.
        index: usize,
        /// Full name, `interface.step`.
        step: String,
        /// The step's result.
        result: Box<StepResult>,
    },
    /// A step failed, which ends the plan.
    #[serde(rename = "node.step_failed")]
    #[strum(serialize = "node.step_failed")]
    StepFailed {
        /// The step's index in the plan.
        index: usize,
        /// Full name, `interface.step`.
        step: String,
        /// Stable reason, such as `IMAGE_CHECKSUM_MISMATCH`.
        reason: String,
        /// A human-readable error message.
        message: String,
    },
    /// An agent looked the node up and holds its token.
    #[serde(rename = "node.agent_bound")]
    #[strum(serialize = "node.agent_bound")]
    AgentBound {
        /// SHA-256 of the token, hexadecimal.
        token_digest: String,
    },
    /// The machine is about to reboot; the previous agent is no longer trusted.
    #[serde(rename = "node.agent_reset")]
    #[strum(serialize = "node.agent_reset")]
    AgentReset {},
    /// The installer on the machine reported its status.
    #[serde(rename = "node.installer_reported")]
    #[strum(serialize = "node.installer_reported")]
    InstallerReported {
        /// The installer's progress.
        status: InstallerStatus,
        /// The installer's message.
        message: String,
    },
    /// The hardware inventory was recorded.
    #[serde(rename = "node.inventory_recorded")]
    #[strum(serialize = "node.inventory_recorded")]
    InventoryRecorded {
        /// The inventory that the agent reported.
        inventory: Box<Inventory>,
    },
    /// Firmware versions and BIOS settings were recorded.
    #[serde(rename = "node.firmware_recorded")]
    #[strum(serialize = "node.firmware_recorded")]
    FirmwareRecorded {
        /// The versions and settings that the BMC reported.
        firmware: Box<Firmware>,
    },
    /// A reading found the recorded firmware unchanged.
    #[serde(rename = "node.firmware_confirmed")]
    #[strum(serialize = "node.firmware_confirmed")]
    FirmwareConfirmed {},
    /// A system was removed whose user could change the firmware, so the last reading is stale.
    #[serde(rename = "node.firmware_outdated")]
    #[strum(serialize = "node.firmware_outdated")]
    FirmwareOutdated {},
    /// The machine has booted an agent in another time than before.
    #[serde(rename = "node.boot_timed")]
    #[strum(serialize = "node.boot_timed")]
    BootTimed {
        /// The time from the power-on to the agent's call.
        seconds: u32,
    },
    /// A port was created.
    #[serde(rename = "port.created")]
    #[strum(serialize = "port.created")]
    PortCreated {
        /// The spec that the caller supplied.
        spec: Box<PortSpec>,
    },
    /// A port was updated.
    #[serde(rename = "port.updated")]
    #[strum(serialize = "port.updated")]
    PortUpdated {
        /// The new spec.
        spec: Box<PortSpec>,
    },
    /// A port was deleted.
    #[serde(rename = "port.deleted")]
    #[strum(serialize = "port.deleted")]
    PortDeleted {},
    /// A port group was created.
    #[serde(rename = "portgroup.created")]
    #[strum(serialize = "portgroup.created")]
    PortgroupCreated {
        /// The spec that the caller supplied.
        spec: Box<PortgroupSpec>,
    },
    /// A port group was updated.
    #[serde(rename = "portgroup.updated")]
    #[strum(serialize = "portgroup.updated")]
    PortgroupUpdated {
        /// The new spec.
        spec: Box<PortgroupSpec>,
    },
    /// A port group was deleted.
    #[serde(rename = "portgroup.deleted")]
    #[strum(serialize = "portgroup.deleted")]
    PortgroupDeleted {},
    /// A volume target was created.
    #[serde(rename = "volume_target.created")]
    #[strum(serialize = "volume_target.created")]
    VolumeTargetCreated {
        /// The spec that the caller supplied.
        spec: Box<VolumeTargetSpec>,
    },
    /// A volume target was updated.
    #[serde(rename = "volume_target.updated")]
    #[strum(serialize = "volume_target.updated")]
    VolumeTargetUpdated {
        /// The new spec.
        spec: Box<VolumeTargetSpec>,
    },
    /// A volume target was deleted.
    #[serde(rename = "volume_target.deleted")]
    #[strum(serialize = "volume_target.deleted")]
    VolumeTargetDeleted {},
    /// A volume connector was created.
    #[serde(rename = "volume_connector.created")]
    #[strum(serialize = "volume_connector.created")]
    VolumeConnectorCreated {
        /// The spec that the caller supplied.
        spec: Box<VolumeConnectorSpec>,
    },
    /// A volume connector was updated.
    #[serde(rename = "volume_connector.updated")]
    #[strum(serialize = "volume_connector.updated")]
    VolumeConnectorUpdated {
        /// The new spec.
        spec: Box<VolumeConnectorSpec>,
    },
    /// A volume connector was deleted.
    #[serde(rename = "volume_connector.deleted")]
    #[strum(serialize = "volume_connector.deleted")]
    VolumeConnectorDeleted {},
    /// A chassis was created.
    #[serde(rename = "chassis.created")]
    #[strum(serialize = "chassis.created")]
    ChassisCreated {
        /// The spec that the caller supplied.
        spec: Box<ChassisSpec>,
    },
    /// A chassis was updated.
    #[serde(rename = "chassis.updated")]
    #[strum(serialize = "chassis.updated")]
    ChassisUpdated {
        /// The new spec.
        spec: Box<ChassisSpec>,
    },
    /// A chassis was deleted.
    #[serde(rename = "chassis.deleted")]
    #[strum(serialize = "chassis.deleted")]
    ChassisDeleted {},
    /// An allocation was created; `outcome` holds its node or its error.
    #[serde(rename = "allocation.created")]
    #[strum(serialize = "allocation.created")]
    AllocationCreated {
        /// The spec that the caller supplied.
        spec: Box<AllocationSpec>,
        /// The allocated node, or the error.
        outcome: AllocationOutcome,
        /// The condition that left no node, such as `traits`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failed_condition: Option<String>,
    },
    /// An allocation's name or `extra` changed.
    #[serde(rename = "allocation.updated")]
    #[strum(serialize = "allocation.updated")]
    AllocationUpdated {
        /// The new spec.
        spec: Box<AllocationSpec>,
    },
    /// An allocation was deleted.
    #[serde(rename = "allocation.deleted")]
    #[strum(serialize = "allocation.deleted")]
    AllocationDeleted {},
    /// A deploy template or a runbook was created.
    #[serde(rename = "template.created")]
    #[strum(serialize = "template.created")]
    TemplateCreated {
        /// The spec that the caller supplied.
        spec: Box<TemplateSpec>,
    },
    /// A deploy template or a runbook changed.
    #[serde(rename = "template.updated")]
    #[strum(serialize = "template.updated")]
    TemplateUpdated {
        /// The new spec.
        spec: Box<TemplateSpec>,
    },
    /// A deploy template or a runbook was deleted.
    #[serde(rename = "template.deleted")]
    #[strum(serialize = "template.deleted")]
    TemplateDeleted {},
    /// An inspection rule was created.
    #[serde(rename = "inspection_rule.created")]
    #[strum(serialize = "inspection_rule.created")]
    InspectionRuleCreated {
        /// The spec that the caller supplied.
        spec: Box<InspectionRuleSpec>,
    },
    /// An inspection rule changed.
    #[serde(rename = "inspection_rule.updated")]
    #[strum(serialize = "inspection_rule.updated")]
    InspectionRuleUpdated {
        /// The new spec.
        spec: Box<InspectionRuleSpec>,
    },
    /// An inspection rule was deleted.
    #[serde(rename = "inspection_rule.deleted")]
    #[strum(serialize = "inspection_rule.deleted")]
    InspectionRuleDeleted {},
    /// A rollout was created and its nodes were selected.
    #[serde(rename = "rollout.created")]
    #[strum(serialize = "rollout.created")]
    RolloutCreated {
        /// The spec that the caller supplied.
        spec: Box<RecordedRollout>,
        /// The selected and the skipped nodes.
        plan: Box<RolloutPlan>,
    },
    /// A rollout started a node's deployment or runbook.
    #[serde(rename = "rollout.node_begun")]
    #[strum(serialize = "rollout.node_begun")]
    RolloutNodeBegun {
        /// The node.
        node: NodeId,
    },
    /// A node's turn in a rollout succeeded or failed.
    #[serde(rename = "rollout.node_ended")]
    #[strum(serialize = "rollout.node_ended")]
    RolloutNodeEnded {
        /// The node.
        node: NodeId,
        /// The reason for the failure. Absent on success.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failure: Option<String>,
    },
    /// A rollout was resumed, paused, stopped, aborted or completed.
    #[serde(rename = "rollout.state_changed")]
    #[strum(serialize = "rollout.state_changed")]
    RolloutStateChanged {
        /// The rollout's new state.
        #[serde(flatten)]
        standing: Standing,
    },
    /// An old, ended rollout was removed from the state; its events remain.
    #[serde(rename = "rollout.forgotten")]
    #[strum(serialize = "rollout.forgotten")]
    RolloutForgotten {},
    /// The node was assigned to an allocation.
    #[serde(rename = "node.allocated")]
    #[strum(serialize = "node.allocated")]
    NodeAllocated {
        /// The allocation.
        allocation: AllocationId,
    },
    /// The node was released from its allocation.
    #[serde(rename = "node.returned")]
    #[strum(serialize = "node.returned")]
    NodeReturned {},
    /// A conductor started.
    #[serde(rename = "conductor.registered")]
    #[strum(serialize = "conductor.registered")]
    ConductorRegistered {
        /// The conductor's incarnation, group, hardware types and address.
        registration: Box<Registration>,
    },
    /// A conductor's lease expired.
    #[serde(rename = "conductor.lost")]
    #[strum(serialize = "conductor.lost")]
    ConductorLost {},
    /// A conductor shut down cleanly.
    #[serde(rename = "conductor.unregistered")]
    #[strum(serialize = "conductor.unregistered")]
    ConductorUnregistered {},
    /// A conductor started to drain: it hands over its nodes and gets no new ones.
    #[serde(rename = "conductor.drain_started")]
    #[strum(serialize = "conductor.drain_started")]
    ConductorDrainStarted {},
    /// A drained conductor was resumed.
    #[serde(rename = "conductor.drain_ended")]
    #[strum(serialize = "conductor.drain_ended")]
    ConductorDrainEnded {},
    /// A part of the running step is done, and is not repeated after a takeover.
    #[serde(rename = "node.checkpoint_reached")]
    #[strum(serialize = "node.checkpoint_reached")]
    CheckpointReached {
        /// The part.
        checkpoint: Checkpoint,
    },
    /// A step has recorded what it read back, or why it could not verify its result.
    #[serde(rename = "node.step_noted")]
    #[strum(serialize = "node.step_noted")]
    StepNoted {
        /// The step's position in the plan.
        index: usize,
        /// The finding. It starts with `not verified` if the result is unknown.
        note: String,
    },
    /// An erase step has reported the result for each medium.
    #[serde(rename = "node.erasure_recorded")]
    #[strum(serialize = "node.erasure_recorded")]
    ErasureRecorded {
        /// The report.
        report: Arc<crate::disk::erasure::EraseReport>,
    },
    /// A warning about the node was raised or cleared.
    #[serde(rename = "node.warning_changed")]
    #[strum(serialize = "node.warning_changed")]
    WarningChanged {
        /// The subject of the warning.
        topic: Topic,
        /// The warning, or null if it is cleared.
        message: Option<String>,
    },
    /// The agent reported the identity in the machine's firmware.
    #[serde(rename = "node.agent_identified")]
    #[strum(serialize = "node.agent_identified")]
    AgentIdentified {
        /// The identity.
        identity: SystemIdentity,
    },
    /// An operator accepted another machine or board for the node.
    #[serde(rename = "node.machine_accepted")]
    #[strum(serialize = "node.machine_accepted")]
    MachineAccepted {
        /// The identity that its BMC reports.
        identity: SystemIdentity,
    },
    /// The idle timeout will not power the machine off.
    #[serde(rename = "node.idle_timeout_cancelled")]
    #[strum(serialize = "node.idle_timeout_cancelled")]
    IdleTimeoutCancelled {
        /// The reason for the cancellation.
        reason: String,
    },
    /// A machine that is unused according to the backup was found off, with empty disks.
    #[serde(rename = "node.vacancy_confirmed")]
    #[strum(serialize = "node.vacancy_confirmed")]
    VacancyConfirmed {},
    /// An upgrade after a crash has decided the node's last request again. The work waits for an
    /// operator, because the earlier version may have refused that request.
    #[serde(rename = "node.held")]
    #[strum(serialize = "node.held")]
    NodeHeld {},
    /// An operator released the node from its hold.
    #[serde(rename = "node.hold_released")]
    #[strum(serialize = "node.hold_released")]
    HoldReleased {
        /// Whether its pending work continues. Otherwise that is cancelled.
        resume: bool,
    },
    /// A rollout skipped a node: it changed before its turn, needed nothing, or a client asked.
    #[serde(rename = "rollout.node_skipped")]
    #[strum(serialize = "rollout.node_skipped")]
    RolloutNodeSkipped {
        /// The node.
        node: NodeId,
        /// The cause.
        reason: String,
    },
    /// From now on, the lookup of the node's agent needs the token of its virtual media, or does not.
    #[serde(rename = "node.boot_token_rule_changed")]
    #[strum(serialize = "node.boot_token_rule_changed")]
    BootTokenRuleChanged {
        /// Whether the ISO that the machine boots has the token.
        is_required: bool,
    },
    /// The machine of the new node runs a system that is yet to be adopted.
    #[serde(rename = "node.system_declared")]
    #[strum(serialize = "node.system_declared")]
    SystemDeclared {},
    /// An agent has found the disk of the adopted system.
    #[serde(rename = "node.system_disk_found")]
    #[strum(serialize = "node.system_disk_found")]
    SystemDiskFound {
        /// The disk.
        disk: Box<Disk>,
    },
    /// The deployment writes its system to this disk.
    #[serde(rename = "node.root_disk_chosen")]
    #[strum(serialize = "node.root_disk_chosen")]
    RootDiskChosen {
        /// The disk.
        disk: Box<Disk>,
        /// Whether it is that of the previous deployment.
        is_kept: bool,
        /// The disk of the system before, if it is another. It loses its partition table.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        left: Option<Box<Disk>>,
    },
    /// A controller volume has become the root volume, was identified, or is deleted.
    #[serde(rename = "node.root_volume_changed")]
    #[strum(serialize = "node.root_volume_changed")]
    RootVolumeChanged {
        /// The volume, unless it is deleted.
        volume: Option<Box<crate::disk::survey::RootVolume>>,
    },
    /// An agent has listed the machine's disks.
    #[serde(rename = "node.disks_surveyed")]
    #[strum(serialize = "node.disks_surveyed")]
    DisksSurveyed {
        /// The disks, and their contents.
        survey: Arc<crate::disk::survey::Survey>,
        /// The disks of earlier surveys that are absent, and were not erased.
        missing: Vec<Disk>,
        /// The fate of each disk in the running order; empty if that changes none.
        fates: Vec<crate::disk::survey::Assignment>,
    },
    /// The operation may do no more to the disks than its preview has shown.
    #[serde(rename = "node.disks_previewed")]
    #[strum(serialize = "node.disks_previewed")]
    DisksPreviewed {
        /// The disks, and their fates.
        previewed: Box<crate::disk::survey::PreviewedDisks>,
    },
    /// The terms of all of the rollout's deployments were recorded.
    #[serde(rename = "rollout.terms_recorded")]
    #[strum(serialize = "rollout.terms_recorded")]
    RolloutTermsRecorded {
        /// The terms.
        terms: Box<RecordedBinding>,
    },
    /// The deployment's checksum file was read, for an image that the agent downloads itself.
    #[serde(rename = "node.source_resolved")]
    #[strum(serialize = "node.source_resolved")]
    SourceResolved {
        /// The digest that it lists.
        checksum: ImageChecksum,
    },
    /// An image cache has computed the raw digest of the deployment's image.
    #[serde(rename = "node.image_digest_recorded")]
    #[strum(serialize = "node.image_digest_recorded")]
    ImageDigestRecorded {
        /// The digest, in hexadecimal.
        digest: String,
    },
    /// The site's default for `automated_clean` changed.
    #[serde(rename = "cluster.automated_clean_set")]
    #[strum(serialize = "cluster.automated_clean_set")]
    AutomatedCleanSet {
        /// Whether nodes without a setting of their own are cleaned.
        enabled: bool,
    },
    /// The node has its previous deployment again: the failed operation had destroyed nothing.
    #[serde(rename = "node.deployment_reverted")]
    #[strum(serialize = "node.deployment_reverted")]
    DeploymentReverted {},
    /// A conductor accepts boot reports at another URL.
    #[serde(rename = "cluster.http_url_changed")]
    #[strum(serialize = "cluster.http_url_changed")]
    HttpUrlChanged {
        /// The conductor.
        conductor: ConductorId,
        /// The base URL of its `[http]`, if it has one.
        url: Option<String>,
    },
    /// A setting, host, token, rotation, image name or pin of the site changed.
    #[serde(rename = "cluster.site_changed")]
    #[strum(serialize = "cluster.site_changed")]
    SiteChanged {
        /// The changed entry.
        change: Box<SiteChange>,
    },
    /// The conductor was removed from the list. It may register again.
    #[serde(rename = "conductor.forgotten")]
    #[strum(serialize = "conductor.forgotten")]
    ConductorForgotten {},
    /// The conductor started or stopped publishing events.
    #[serde(rename = "conductor.publishing_changed")]
    #[strum(serialize = "conductor.publishing_changed")]
    PublishingChanged {
        /// The servers that it publishes to, if any.
        target: Option<PublishTarget>,
    },
    /// The request came with a preview's `facts`, and nothing had changed since.
    #[serde(rename = "node.preview_confirmed")]
    #[strum(serialize = "node.preview_confirmed")]
    PreviewConfirmed {
        /// The facts.
        facts: String,
    },
    /// A conductor generated the secret for a machine's URLs.
    #[serde(rename = "node.url_secret_chosen")]
    #[strum(serialize = "node.url_secret_chosen")]
    UrlSecretChosen {
        /// The deployment. Without one, the URLs are those of the node's own deploy ramdisk.
        deployment: Option<CommandId>,
        /// The secret.
        secret: String,
    },
    /// The node's switch ports are about to be changed.
    #[serde(rename = "node.network_move_started")]
    #[strum(serialize = "node.network_move_started")]
    NetworkMoveStarted {
        /// The settings to undo and to apply.
        change: Box<Move>,
    },
    /// The node's switch ports are on a network.
    #[serde(rename = "node.network_move_finished")]
    #[strum(serialize = "node.network_move_finished")]
    NetworkMoveFinished {
        /// The network and the applied settings.
        placement: Box<Placement>,
    },
    /// The ports of a node without a plan could not be moved to where they belong.
    #[serde(rename = "node.network_move_failed")]
    #[strum(serialize = "node.network_move_failed")]
    NetworkMoveFailed {
        /// The cause.
        message: String,
    },
    /// The network interface changed, so the settings of the switch ports are no longer known.
    #[serde(rename = "node.network_forgotten")]
    #[strum(serialize = "node.network_forgotten")]
    NetworkForgotten {},
    /// A tenant's Neutron port was attached.
    #[serde(rename = "node.vif_attached")]
    #[strum(serialize = "node.vif_attached")]
    VifAttached {
        /// The Neutron port, and the node's port or port group.
        vif: Vif,
    },
    /// A tenant's Neutron port was detached.
    #[serde(rename = "node.vif_detached")]
    #[strum(serialize = "node.vif_detached")]
    VifDetached {
        /// The UUID of the Neutron port.
        id: String,
    },
    /// Items of the node were written or removed.
    #[serde(rename = "node.labelled")]
    #[strum(serialize = "node.labelled")]
    NodeLabelled {
        /// The items.
        items: Vec<Item>,
        /// The tenure that they belong to. Unset for items that are removed, or are no tenant's.
        tenure: Option<Tenure>,
    },
    /// Items of the node have passed from one tenant to another.
    #[serde(rename = "node.handed_over")]
    #[strum(serialize = "node.handed_over")]
    NodeHandedOver {
        /// The changes of labels, which all apply at once.
        transfers: Vec<Transfer>,
    },
    /// A lease was bound to the node's deployment, or released from it.
    #[serde(rename = "node.automatic_lessee_changed")]
    #[strum(serialize = "node.automatic_lessee_changed")]
    AutomaticLesseeChanged {
        /// The project whose lease ends with the deployment, if any.
        project: Option<String>,
    },
    /// An operation was accepted. Its deployment and its steps are in the events that follow.
    #[serde(rename = "node.operation_started")]
    #[strum(serialize = "node.operation_started")]
    OperationStarted {
        /// The order.
        order: Box<AcceptedOrder>,
    },
    /// A step is about to change the power or the boot settings of the deployed system.
    #[serde(rename = "node.system_interrupted")]
    #[strum(serialize = "node.system_interrupted")]
    SystemInterrupted {},
    /// The BMC has refused the request that was announced, and the system still runs.
    #[serde(rename = "node.interruption_refused")]
    #[strum(serialize = "node.interruption_refused")]
    InterruptionRefused {},
    /// The running step has a later deadline, because it boots the machine or its BMC is slow.
    #[serde(rename = "node.step_extended")]
    #[strum(serialize = "node.step_extended")]
    StepExtended {
        /// The step's index in the plan.
        index: usize,
        /// The step's deadline.
        until: Timestamp,
    },
    /// Another node now holds this node's machine, or no longer does.
    #[serde(rename = "node.duplicate_changed")]
    #[strum(serialize = "node.duplicate_changed")]
    DuplicateChanged {
        /// The holder; absent if the node is no longer a duplicate.
        duplicate: Option<Duplicate>,
    },
    /// An operator has given the node's board to another node. The node has no identity now.
    #[serde(rename = "node.machine_moved")]
    #[strum(serialize = "node.machine_moved")]
    MachineMoved {
        /// The node that has the board.
        to: NodeId,
    },
    /// An operation has ended.
    #[serde(rename = "node.operation_ended")]
    #[strum(serialize = "node.operation_ended")]
    OperationEnded {
        /// The operation's id.
        operation: OperationId,
        /// The result.
        result: Box<OperationResult>,
    },
    /// The site's time was ahead of the hosts' clocks. The next event has an earlier time.
    #[serde(rename = "cluster.clock_corrected")]
    #[strum(serialize = "cluster.clock_corrected")]
    ClockCorrected {
        /// The time by the majority of the clocks.
        to: Timestamp,
    },
    /// The node's times and deadlines were moved back with the site's time.
    #[serde(rename = "node.times_corrected")]
    #[strum(serialize = "node.times_corrected")]
    NodeTimesCorrected {},
    /// The allocation was created as part of a group.
    #[serde(rename = "allocation.grouped")]
    #[strum(serialize = "allocation.grouped")]
    AllocationGrouped {
        /// The group, and the request's placement.
        membership: Box<Membership>,
    },
    /// The allocation was given an expiry, was renewed, or no longer expires.
    #[serde(rename = "allocation.expiry_changed")]
    #[strum(serialize = "allocation.expiry_changed")]
    AllocationExpiryChanged {
        /// The expiry; absent once the node is deployed.
        expiry: Option<Expiry>,
    },
    /// The allocation was not renewed in time. Its deletion follows.
    #[serde(rename = "allocation.expired")]
    #[strum(serialize = "allocation.expired")]
    AllocationExpired {},
    /// Ended allocations have left the state. Their events stay in the history.
    #[serde(rename = "cluster.allocations_forgotten")]
    #[strum(serialize = "cluster.allocations_forgotten")]
    AllocationsForgotten {
        /// Each allocation's id, with the sequence of its last event.
        allocations: Vec<(AllocationId, u64)>,
    },
    /// A recorded request of the node was sealed with the newest key.
    #[serde(rename = "node.request_resealed")]
    #[strum(serialize = "node.request_resealed")]
    RequestResealed {
        /// The deployment that has it.
        slot: DriveSlot,
        /// The sealed request.
        request: Box<crate::deployment::StoredRequest>,
    },
    /// The rollout's request was sealed with the newest key.
    #[serde(rename = "rollout.request_resealed")]
    #[strum(serialize = "rollout.request_resealed")]
    RolloutResealed {
        /// The sealed request.
        request: Box<crate::deployment::StoredRequest>,
    },
    /// Up to version 0.4.0: a recorded config drive of the node was sealed with the newest key.
    #[serde(rename = "node.config_drive_resealed")]
    #[strum(serialize = "node.config_drive_resealed")]
    ConfigDriveResealed {
        /// The deployment that has it.
        slot: DriveSlot,
        /// The sealed drive.
        config_drive: Box<ConfigDrive>,
    },
    /// Up to version 0.4.0: the rollout's config drive was sealed with the newest key.
    #[serde(rename = "rollout.config_drive_resealed")]
    #[strum(serialize = "rollout.config_drive_resealed")]
    RolloutDriveResealed {
        /// The sealed drive.
        config_drive: Box<ConfigDrive>,
    },
    /// The node names none of its BMC's systems, and this one is its machine.
    #[serde(rename = "node.system_chosen")]
    #[strum(serialize = "node.system_chosen")]
    SystemChosen {
        /// The Redfish path.
        path: String,
    },
    /// An agent has booted in another mode than the last one, or the BMC showed another meanwhile.
    #[serde(rename = "node.boot_seen")]
    #[strum(serialize = "node.boot_seen")]
    BootSeen {
        /// The two modes.
        boot: crate::boot::SeenBoot,
    },
    /// The start of the deployed system by kexec was requested, or has reached its next phase.
    #[serde(rename = "node.kexec_advanced")]
    #[strum(serialize = "node.kexec_advanced")]
    KexecAdvanced {
        /// The new phase.
        phase: crate::boot::kexec::KexecPhase,
    },
    /// The runbooks, the limits for keys and the groups of a new rollout were recorded.
    #[serde(rename = "rollout.scheduled")]
    #[strum(serialize = "rollout.scheduled")]
    RolloutScheduled {
        /// The options, and the group of each node.
        schedule: Arc<Schedule>,
    },
    /// A node's turn has come, and waits for its release.
    #[serde(rename = "rollout.node_waiting")]
    #[strum(serialize = "rollout.node_waiting")]
    RolloutNodeWaiting {
        /// The node.
        node: NodeId,
    },
    /// A client allowed a node's turn to start.
    #[serde(rename = "rollout.node_released")]
    #[strum(serialize = "rollout.node_released")]
    RolloutNodeReleased {
        /// The node.
        node: NodeId,
    },
    /// A new reading differs for a node that had no drift, so the node gets a turn.
    #[serde(rename = "rollout.node_drifted")]
    #[strum(serialize = "rollout.node_drifted")]
    RolloutNodeDrifted {
        /// The node.
        node: NodeId,
    },
    /// A failed node no longer counts for the rollout's limits.
    #[serde(rename = "rollout.node_dismissed")]
    #[strum(serialize = "rollout.node_dismissed")]
    RolloutNodeDismissed {
        /// The node.
        node: NodeId,
        /// The caller's reason.
        reason: String,
    },
    /// A source has reported a fault, or another message or severity for it.
    #[serde(rename = "node.alert_raised")]
    #[strum(serialize = "node.alert_raised")]
    AlertRaised {
        /// The source, such as `bmc`, `parts` or a monitor's name.
        source: String,
        /// The alert.
        alert: Box<Alert>,
    },
    /// A source's alert has ended.
    #[serde(rename = "node.alert_cleared")]
    #[strum(serialize = "node.alert_cleared")]
    AlertCleared {
        /// The source.
        source: String,
    },
    /// The machine is to have these parts from now on.
    #[serde(rename = "node.parts_expected")]
    #[strum(serialize = "node.parts_expected")]
    PartsExpected {
        /// Unset if the next agent is to count them.
        parts: Option<Arc<PartCounts>>,
    },
    /// The end of a cleaning has checked the machine's parts and health.
    #[serde(rename = "node.fitness_checked")]
    #[strum(serialize = "node.fitness_checked")]
    FitnessChecked {
        /// The parts that the agent has found. Unset if none was running.
        parts: Option<Box<PartCounts>>,
        /// The health that the BMC has reported. Unset if it has reported none.
        health: Option<MachineHealth>,
    },
    /// An operator has taken the node off offer, or out of a failure. `apply` does not provide it.
    #[serde(rename = "node.withdrawn")]
    #[strum(serialize = "node.withdrawn")]
    NodeWithdrawn {},
    /// A project has become the node's lessee, in whichever way.
    #[serde(rename = "node.lease_started")]
    #[strum(serialize = "node.lease_started")]
    LeaseStarted {
        /// The lessee.
        project: String,
        /// The node's allocation, if it has one.
        allocation: Option<AllocationId>,
    },
    /// A project has ceased to be the node's lessee.
    #[serde(rename = "node.lease_ended")]
    #[strum(serialize = "node.lease_ended")]
    LeaseEnded {
        /// The former lessee.
        project: String,
    },
    /// The node is free again, so its idle machine is powered off after all.
    #[serde(rename = "node.idle_timeout_restarted")]
    #[strum(serialize = "node.idle_timeout_restarted")]
    IdleTimeoutRestarted {
        /// The time of the power-off.
        until: Timestamp,
    },
    /// The allocation has got another node in place of its own.
    #[serde(rename = "allocation.moved")]
    #[strum(serialize = "allocation.moved")]
    AllocationMoved {
        /// The node that it had.
        from: NodeId,
        /// The node that it has now.
        to: NodeId,
    },
    /// The conductor is about to ask the BMC for a new password.
    #[serde(rename = "node.password_change_begun")]
    #[strum(serialize = "node.password_change_begun")]
    PasswordChangeBegun {
        /// The inputs of the new password, which are no secret.
        derivation: Derivation,
    },
    /// The conductor is about to send a login whose password may be wrong.
    #[serde(rename = "node.login_tried")]
    #[strum(serialize = "node.login_tried")]
    LoginTried {
        /// The password that it sends.
        candidate: Candidate,
    },
    /// The BMC has accepted the stored password.
    #[serde(rename = "node.login_accepted")]
    #[strum(serialize = "node.login_accepted")]
    LoginAccepted {
        /// False while the BMC may still carry out a change.
        is_final: bool,
    },
    /// The BMC has rejected every password that it might have.
    #[serde(rename = "node.login_rejected")]
    #[strum(serialize = "node.login_rejected")]
    LoginRejected {},
    /// The BMC has accepted a derived password. A `node.updated` stores it.
    #[serde(rename = "node.password_changed")]
    #[strum(serialize = "node.password_changed")]
    PasswordChanged {
        /// A digest by which the password is recognized.
        digest: String,
    },
    /// An admin has asked the conductor to try a derived password.
    #[serde(rename = "node.password_recovery_requested")]
    #[strum(serialize = "node.password_recovery_requested")]
    PasswordRecoveryRequested {
        /// The inputs of that password.
        derivation: Derivation,
    },
    /// An admin has read the BMC's password.
    #[serde(rename = "node.password_revealed")]
    #[strum(serialize = "node.password_revealed")]
    PasswordRevealed {},
}

impl Event {
    /// The stored name, such as `node.created`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.into_str()
    }
}
