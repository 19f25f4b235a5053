//! Plans: the steps that a node goes through, and their progress.
//!
//! An order records its whole [`Plan`] at once, from the built-in steps, the caller's steps and those of
//! templates, by priority. A conductor runs the current [`Step`] and reports its result, and the core
//! advances the plan. The work that remains is derived from the state, so any conductor can go on.

pub mod cleaning;
pub(crate) mod decide;
pub(crate) mod fold;
pub mod progress;
pub mod queries;
mod read_back;
mod requested_step;
pub(crate) mod rules;
mod step;
mod step_info;
mod step_stored;
pub mod template;

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use self::step::own_steps;
use crate::bmc::PowerState;
use crate::deployment::{
    DeployInterface, DeploymentSpec, ImageDownloadSource, InstallReport, PinnedContainer,
    ResolvedImage, WriteReport,
};
use crate::disk::RaidArray;
use crate::firmware::Firmware;
use crate::inspection::Inventory;
use crate::model::Timestamp;
use crate::model::ids::{PlanId, PortId};
use crate::model::json::JsonMap;
use crate::network::Network;
use crate::network::port::MacAddress;
use crate::node::FieldChange;

pub use self::requested_step::{
    AGENT_PRIORITIES, REQUESTED_STEPS_MAX, RequestedStep, STEP_ARGS_BYTES_MAX, STEP_INTERFACES,
    STEP_LIMIT_SECONDS_MAX, UniversalStep, check_clean_steps, check_service_steps,
};
pub(crate) use self::requested_step::{check_agent_steps, check_template_steps};
pub use self::step::Step;

/// The purpose of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PlanKind {
    /// Verify the machine's power control.
    Verify,
    /// Deploy the machine.
    Deploy,
    /// Tear down the deployment.
    Undeploy,
    /// Erase the previous user's data.
    Clean,
    /// Run the clean steps that an operator requested.
    ManualClean,
    /// Discover the machine's hardware.
    Inspect,
    /// Take over the machine with its existing workload.
    Adopt,
    /// Boot a rescue system that a user can log in to.
    Rescue,
    /// Boot the deployed system again after a rescue.
    Unrescue,
    /// Run the steps that an operator requested on a deployed machine.
    Service,
    /// Boot the deployed system again after failed servicing.
    AbortService,
    /// Write an image, except for its partition tables, ahead of a deployment.
    Stage,
}

impl fmt::Display for PlanKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Verify => "verify",
            Self::Deploy => "deploy",
            Self::Undeploy => "undeploy",
            Self::Clean => "clean",
            Self::ManualClean => "manual clean",
            Self::Inspect => "inspect",
            Self::Adopt => "adopt",
            Self::Rescue => "rescue",
            Self::Unrescue => "unrescue",
            Self::Service => "service",
            Self::AbortService => "abort service",
            Self::Stage => "stage",
        })
    }
}

/// The progress of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum StepStatus {
    /// Not started.
    Pending,
    /// Started and not finished.
    Running {
        /// The number of times it was started.
        attempt: u32,
        /// When the first attempt started.
        started_at: Timestamp,
        /// The deadline. A boot may extend it, and a new attempt does not.
        until: Timestamp,
    },
    /// Completed successfully.
    Done {
        /// The number of times it was started.
        attempt: u32,
        /// When the first attempt started.
        started_at: Timestamp,
        /// When it ended.
        finished_at: Timestamp,
    },
    /// Failed, which ended the plan.
    Failed {
        /// The number of times it was started.
        attempt: u32,
        /// When the first attempt started.
        started_at: Timestamp,
        /// When it ended.
        finished_at: Timestamp,
        /// A human-readable error message.
        error: String,
    },
}

/// A step and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedStep {
    /// The step to run.
    pub step: Step,
    /// The operator's override of the step's default priority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// The step's progress.
    pub status: StepStatus,
}

impl PlannedStep {
    pub(crate) const fn new(step: Step) -> Self {
        Self { step, priority: None, status: StepStatus::Pending }
    }

    /// The effective priority. Higher priorities run first.
    #[must_use]
    pub fn priority(&self) -> u32 {
        self.priority.unwrap_or_else(|| self.step.priority())
    }

    /// Whether firmware is being written, which a power cut would corrupt.
    pub(crate) fn writes_firmware(&self) -> bool {
        let is_update = self.step.asked().is_some_and(|asked| asked.step == "firmware.update");
        is_update && matches!(self.status, StepStatus::Running { .. })
    }
}

/// Steps in execution order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Plan {
    /// Derived from the id of the command that created the plan.
    pub id: PlanId,
    /// The plan's purpose.
    pub kind: PlanKind,
    /// The steps, highest priority first.
    pub steps: Vec<PlannedStep>,
}

impl Plan {
    fn new(id: PlanId, kind: PlanKind, steps: Vec<Step>) -> Self {
        Self::sorted(id, kind, steps.into_iter().map(PlannedStep::new).collect())
    }

    /// Sorts by descending priority. Steps of equal priority keep their order.
    fn sorted(id: PlanId, kind: PlanKind, mut steps: Vec<PlannedStep>) -> Self {
        steps.sort_by_key(|step| std::cmp::Reverse(step.priority()));
        Self { id, kind, steps }
    }

    /// Verifies the machine's power control.
    #[must_use]
    pub fn verify(id: PlanId) -> Self {
        Self::new(id, PlanKind::Verify, vec![Step::VerifyPower])
    }

    /// Deploys the machine: the steps of the deploy interface, merged with the operator's.
    #[must_use]
    pub fn deploy(id: PlanId, spec: &DeploymentSpec) -> Self {
        let own = own_steps(spec.deploy_interface);
        let is_out = |step: &Step| spec.request_for(step).is_some_and(|it| it.priority == 0);
        // Skip preparation when no step uses the image.
        let prepares = spec.image.is_some()
            && spec.image_download_source == ImageDownloadSource::Local
            && ![Step::WriteImage, Step::RunPlaybook].iter().any(is_out);
        let is_needed = |step: &Step| {
            (*step != Step::PrepareImage || prepares)
                && (*step != Step::PinContainer || !is_out(&Step::ExecuteBootcInstall))
                && (*step != Step::WriteConfigdrive || spec.config_drive.is_some())
        };
        let mut steps: Vec<_> = own
            .iter()
            .filter(|step| is_needed(step) && !is_out(step))
            .map(|step| PlannedStep {
                priority: spec.request_for(step).map(|it| it.priority),
                ..PlannedStep::new(step.clone())
            })
            .collect();
        let added = spec.added_steps(own).map(|step| Step::asked_for(step.clone()));
        steps.extend(
            added.chain(spec.boot_timeout_seconds.map(Step::WaitForBoot)).map(PlannedStep::new),
        );
        Self::sorted(id, PlanKind::Deploy, steps)
    }

    /// Makes a deployment erase all data before its other steps can read any. One that has no agent
    /// boots it for that.
    pub(crate) fn erase_first(&mut self) {
        let at = |step| PlannedStep {
            priority: Some(Step::Deploy.priority()),
            ..PlannedStep::new(step)
        };
        if let Some(boot) = self.steps.iter().position(|it| it.step == Step::Deploy) {
            return self.steps.insert(boot + 1, at(Step::EraseDevices));
        }
        let earlier = self.steps.iter().take_while(|it| it.priority() > Step::Deploy.priority());
        let start = earlier.count();
        let steps = [Step::Deploy, Step::EraseDevices, Step::TearDownService];
        self.steps.splice(start..start, steps.map(at));
    }

    /// Whether it has a full erasure that has not succeeded yet.
    #[must_use]
    pub fn awaits_erasure(&self) -> bool {
        let mut erasures = self.steps.iter().filter(|it| it.step == Step::EraseDevices);
        erasures.any(|it| !matches!(it.status, StepStatus::Done { .. }))
    }

    /// Writes an image, except for its partition tables.
    #[must_use]
    pub fn stage(id: PlanId) -> Self {
        let steps =
            [Step::PrepareImage, Step::PrepareCleaning, Step::WriteImage, Step::TearDownCleaning];
        Self { id, kind: PlanKind::Stage, steps: steps.map(PlannedStep::new).into() }
    }

    /// Stops the previous user's workload, unless `is_left_running`.
    #[must_use]
    pub fn undeploy(id: PlanId, is_left_running: bool) -> Self {
        let step = if is_left_running { Step::VerifyPower } else { Step::TearDown };
        Self::new(id, PlanKind::Undeploy, vec![step])
    }

    /// Inserts steps by priority among those that have not started.
    pub(crate) fn extend(&mut self, steps: &[RequestedStep]) {
        let started = self.steps.iter().take_while(|it| it.status != StepStatus::Pending).count();
        if self.kind == PlanKind::Clean {
            // The steps of a runbook keep their order.
            for step in steps {
                let before = self.steps[started..].iter().take_while(|it| {
                    it.step != Step::TearDownCleaning && it.priority() >= step.priority
                });
                self.steps.insert(
                    started + before.count(),
                    PlannedStep::new(Step::Plugin(Box::new(step.clone()))),
                );
            }
            return;
        }
        self.steps.extend(
            steps.iter().map(|step| PlannedStep::new(Step::Plugin(Box::new(step.clone())))),
        );
        self.steps[started..].sort_by_key(|step| std::cmp::Reverse(step.priority()));
    }

    /// Runs these clean steps in priority order. The agent is booted if any of them needs it.
    #[must_use]
    pub fn clean_manually(id: PlanId, steps: &[Step]) -> Self {
        let mut all = steps.to_vec();
        if steps.iter().any(Step::needs_agent) {
            all.extend([Step::PrepareCleaning, Step::TearDownCleaning]);
        }
        Self::new(id, PlanKind::ManualClean, all)
    }

    /// Moves the erasures that are `listed` before a deletion of volumes ahead of it. No agent can
    /// reach the data of a deleted volume.
    pub(crate) fn erase_before_deletion(&mut self, listed: &[Step]) {
        let deletion = self.steps.iter().position(|it| it.step == Step::DeleteVolumes);
        let Some(deletion) = deletion else { return };
        let earlier = listed.iter().take_while(|it| **it != Step::DeleteVolumes);
        for (moved, erasure) in earlier.filter(|it| it.erases()).enumerate() {
            let rest = &mut self.steps[deletion + moved..];
            if let Some(index) = rest.iter().position(|it| it.step == *erasure) {
                rest[..=index].rotate_right(1);
            }
        }
    }

    /// Runs these steps on a deployed machine, in priority order. If any step needs the agent, the
    /// plan boots the agent first and the deployed system again afterwards. Otherwise the steps run
    /// while the deployed system is up, and the plan boots it first unless `runs_instance`.
    #[must_use]
    pub fn service(
        id: PlanId,
        steps: &[RequestedStep],
        interface: DeployInterface,
        runs_instance: bool,
    ) -> Self {
        let steps = steps.iter().cloned().map(Step::asked_for).collect();
        let mut plan = Self::new(id, PlanKind::Service, steps);
        if plan.steps.iter().any(|planned| planned.step.needs_agent()) {
            plan.steps.insert(0, PlannedStep::new(Step::PrepareService));
            plan.steps.push(PlannedStep::new(Step::TearDownService));
            plan.steps.extend(boot_instance(interface).into_iter().map(PlannedStep::new));
        } else if !runs_instance {
            plan.steps.splice(0..0, back_to_instance(interface).into_iter().map(PlannedStep::new));
        }
        plan
    }

    /// Boots the deployed system again after failed servicing.
    #[must_use]
    pub fn abort_service(id: PlanId, interface: DeployInterface) -> Self {
        Self::new(id, PlanKind::AbortService, back_to_instance(interface))
    }

    /// Returns to a deployed system that nothing has displaced. A machine that is on is left alone.
    pub(crate) fn power_on(id: PlanId, kind: PlanKind) -> Self {
        let step = RequestedStep {
            step: "power_on".to_owned(),
            args: JsonMap::new(),
            priority: Step::BootInstance.priority(),
            limit_seconds: None,
        };
        Self::new(id, kind, vec![Step::asked_for(step)])
    }

    /// Boots a rescue system that a user can log in to.
    #[must_use]
    pub fn rescue(id: PlanId) -> Self {
        Self::new(id, PlanKind::Rescue, vec![Step::PrepareRescue, Step::Rescue])
    }

    /// Boots the deployed system again after a rescue.
    #[must_use]
    pub fn unrescue(id: PlanId, interface: DeployInterface) -> Self {
        Self::new(id, PlanKind::Unrescue, back_to_instance(interface))
    }

    /// Discovers the machine's hardware by booting the agent.
    #[must_use]
    pub fn inspect(id: PlanId) -> Self {
        Self::new(id, PlanKind::Inspect, vec![Step::PrepareInspection, Step::TearDownInspection])
    }

    /// Discovers the machine's hardware through the BMC, without a boot.
    pub(crate) fn inspect_out_of_band(id: PlanId) -> Self {
        Self::new(id, PlanKind::Inspect, vec![Step::InspectOutOfBand])
    }

    /// Takes over the machine: reads its power state and changes nothing.
    #[must_use]
    pub fn adopt(id: PlanId) -> Self {
        Self::new(id, PlanKind::Adopt, vec![Step::VerifyPower])
    }

    /// The next or running step, with its index. `None` once all steps are done or one has failed.
    #[must_use]
    pub fn current(&self) -> Option<(usize, &PlannedStep)> {
        let next = self
            .steps
            .iter()
            .enumerate()
            .find(|(_, step)| !matches!(step.status, StepStatus::Done { .. }))?;
        if matches!(next.1.status, StepStatus::Failed { .. }) {
            return None;
        }
        Some(next)
    }

    /// The steps that share a restart with the one at `index`: the images and settings that follow
    /// each other around it. Empty if it is no such step.
    #[must_use]
    pub fn sharing_restart(&self, index: usize) -> Range<usize> {
        let shares = |it: &&PlannedStep| it.step.of_bmc().is_some_and(|it| it.shares_restart());
        let (before, rest) = self.steps.split_at(index.min(self.steps.len()));
        match rest.iter().take_while(shares).count() {
            0 => index..index,
            count => index - before.iter().rev().take_while(shares).count()..index + count,
        }
    }

    /// Whether an agent has called back in this plan, and no later step has started the system.
    #[must_use]
    pub fn has_booted_agent(&self) -> bool {
        let done = self.steps.iter().filter(|it| matches!(it.status, StepStatus::Done { .. }));
        let last = done.rev().find(|it| it.step.boots_agent() || it.step.boots_instance());
        last.is_some_and(|it| it.step.boots_agent())
    }

    /// The index of the last step that erases the disks.
    #[must_use]
    pub fn last_erasure(&self) -> Option<usize> {
        self.steps.iter().rposition(|it| it.step.erases())
    }

    /// The steps that the agent's plug-ins run.
    pub fn plugin_steps(&self) -> impl Iterator<Item = &RequestedStep> {
        self.steps.iter().filter_map(|planned| planned.step.requested())
    }

    /// Whether an agent runs on the machine during the plan.
    #[must_use]
    pub fn uses_agent(&self) -> bool {
        self.steps.iter().any(|planned| planned.step.boots_agent())
    }

    /// Whether the plan may have started something on the machine, which is then powered off if the
    /// plan ends early. A machine that no step has touched is still idle or running its user's
    /// workload, and one that is writing firmware must stay on.
    #[must_use]
    pub fn holds_machine(&self) -> bool {
        let has_touched = |it: &PlannedStep| {
            it.status != StepStatus::Pending
                && it.step.touches_machine()
                && !it.step.is_only_for_bmc()
        };
        self.occupies_machine()
            && self.steps.iter().any(has_touched)
            && !self.steps.iter().any(PlannedStep::writes_firmware)
    }

    /// Whether any step acts on the machine.
    #[must_use]
    pub fn touches_machine(&self) -> bool {
        self.steps.iter().any(|planned| planned.step.touches_machine())
    }

    /// The error message of the failed step, if any.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        self.steps.iter().find_map(|planned| match &planned.status {
            StepStatus::Failed { error, .. } => Some(error.as_str()),
            StepStatus::Pending | StepStatus::Running { .. } | StepStatus::Done { .. } => None,
        })
    }

    /// Whether the machine is unavailable to its user during the plan.
    fn occupies_machine(&self) -> bool {
        match self.kind {
            PlanKind::Deploy
            | PlanKind::Clean
            | PlanKind::ManualClean
            | PlanKind::Inspect
            | PlanKind::Stage
            | PlanKind::Rescue => true,
            PlanKind::Service => self.uses_agent(),
            PlanKind::Verify
            | PlanKind::Undeploy
            | PlanKind::Adopt
            | PlanKind::Unrescue
            | PlanKind::AbortService => false,
        }
    }
}

fn back_to_instance(interface: DeployInterface) -> Vec<Step> {
    let mut steps = vec![Step::TearDownRescue];
    steps.extend(boot_instance(interface));
    steps
}

/// The steps that boot the deployed system. A `ramdisk` deployment has nothing on disk to boot.
fn boot_instance(interface: DeployInterface) -> Vec<Step> {
    match interface {
        DeployInterface::Ramdisk => vec![Step::BootRamdisk],
        DeployInterface::Direct
        | DeployInterface::CustomAgent
        | DeployInterface::Ansible
        | DeployInterface::Bootc
        | DeployInterface::Anaconda
        | DeployInterface::Noop
        | DeployInterface::Fake
        | DeployInterface::Autodetect => vec![Step::PrepareInstanceBoot, Step::BootInstance],
    }
}

/// A conductor's report on a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum StepReport {
    /// The step is starting, or is being taken over.
    Started,
    /// The step succeeded.
    Completed(Box<StepResult>),
    /// The step failed.
    Failed {
        /// A stable error code, such as `IMAGE_CHECKSUM_MISMATCH`.
        reason: String,
        /// A human-readable message: what was attempted, on what, and with which values.
        message: String,
    },
}

/// The result of a successful step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum StepResult {
    /// The step has no result data.
    Done,
    /// The machine's current power state.
    Power(PowerState),
    /// The image is prepared.
    Image(ResolvedImage),
    /// The agent called back.
    Agent(Inventory),
    /// The agent called back, and its inventory was processed with this result.
    Inspected(Box<Inspected>),
    /// The image is on the disk.
    Written(WriteReport),
    /// The metadata of these devices was erased.
    Erased(Vec<String>),
    /// The content of these devices was erased.
    ErasedDevices(Vec<ErasedDevice>),
    /// The complete list of the machine's software RAID arrays.
    Raid(Vec<RaidArray>),
    /// The RAID controllers have these volumes now.
    Volumes(crate::disk::Volumes),
    /// The output of a step that an agent's plug-in ran.
    Plugin(JsonMap),
    /// The resolved container. Later changes of its tag have no effect.
    Pinned(PinnedContainer),
    /// The container has installed itself.
    Installed(InstallReport),
    /// The kickstart template. Later changes at its URL have no effect.
    Kickstart(String),
    /// The firmware changed, and the machine was restarted to apply the change.
    Firmware {
        /// The firmware, as the BMC reports it.
        firmware: Firmware,
        /// The machine's power state.
        power: PowerState,
    },
    /// The machine was left on, with its agent running (fast track).
    AgentKept {
        /// The time after which it is powered off.
        idle_seconds: u32,
    },
}

/// The findings of an inspection, and the changes that hooks and inspection rules derived from
/// them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Inspected {
    /// The inventory, as the agent reported it.
    pub inventory: Inventory,
    /// Changes to the node's fields.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<FieldChange>,
    /// Ports to create, unless their MAC addresses are in use by now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<(PortId, MacAddress)>,
    /// The firmware, if the BMC reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firmware: Option<Firmware>,
}

/// An erased device, and the evidence of its erasure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErasedDevice {
    /// The device's name.
    pub device: String,
    /// Its serial number, if it has one.
    pub serial: String,
    /// The erase method, such as `overwrite`.
    pub method: String,
    /// The number of bytes erased.
    pub erased_bytes: u64,
    /// The number of erased bytes that were read back and verified.
    pub verified_bytes: u64,
}

impl Plan {
    /// The network on which its agent or installer runs, if it has one.
    #[must_use]
    pub fn service_network(&self) -> Option<Network> {
        if !self.uses_agent() && !self.steps.iter().any(|it| it.step == Step::RunInstaller) {
            return None;
        }
        match self.kind {
            PlanKind::Deploy => Some(Network::Provisioning),
            PlanKind::Clean | PlanKind::ManualClean | PlanKind::Stage => Some(Network::Cleaning),
            PlanKind::Inspect => Some(Network::Inspection),
            PlanKind::Rescue => Some(Network::Rescuing),
            PlanKind::Service => Some(Network::Servicing),
            PlanKind::Verify
            | PlanKind::Undeploy
            | PlanKind::Adopt
            | PlanKind::Unrescue
            | PlanKind::AbortService => None,
        }
    }

    /// The networks to which it moves the ports, in order.
    pub fn networks(&self) -> impl Iterator<Item = Network> {
        self.steps.iter().filter_map(|planned| planned.step.network())
    }
}
