//! Recorded plans: which steps a node goes through, and how far it is.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::step::own_steps;
use super::{
    DeployInterface, DeploymentSpec, FieldChange, Firmware, ImageDownloadSource, InstallReport,
    Inventory, JsonMap, PinnedContainer, PowerState, RaidArray, RequestedStep, ResolvedImage, Step,
    WriteReport,
};
use crate::model::Timestamp;
use crate::model::ids::{PlanId, PortId};
use crate::model::network::Network;
use crate::model::port::MacAddress;

/// Why the steps are done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PlanKind {
    /// Try the machine's power control.
    Verify,
    /// Put a deployment on it.
    Deploy,
    /// Take the deployment off it.
    Undeploy,
    /// Erase what the last user left.
    Clean,
    /// Do the steps of cleaning that an operator asked for.
    ManualClean,
    /// Find out what the machine is made of.
    Inspect,
    /// Take over the machine with what runs on it.
    Adopt,
    /// Boot the machine for a person to log in to.
    Rescue,
    /// Boot its own system again after a rescue.
    Unrescue,
    /// Do the steps that an operator asked for on a machine that holds a deployment.
    Service,
    /// Boot its own system again after a service that did not succeed.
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

/// How far a step is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum StepStatus {
    /// Not begun.
    Pending,
    /// Begun and not ended.
    Running {
        /// How often it was begun.
        attempt: u32,
        /// When first.
        started_at: Timestamp,
        /// When it is given up; not moved by a new attempt.
        until: Timestamp,
    },
    /// Ended well.
    Done {
        /// How often it was begun.
        attempt: u32,
        /// When first.
        started_at: Timestamp,
        /// When it ended.
        finished_at: Timestamp,
    },
    /// Ended the plan.
    Failed {
        /// How often it was begun.
        attempt: u32,
        /// When first.
        started_at: Timestamp,
        /// When it ended.
        finished_at: Timestamp,
        /// Why, for a person.
        error: String,
    },
}

/// A step and how far it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedStep {
    /// What is done.
    pub step: Step,
    /// Where an operator has put it; unset leaves it where it belongs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// How far it is.
    pub status: StepStatus,
}

impl PlannedStep {
    pub(crate) const fn new(step: Step) -> Self {
        Self { step, priority: None, status: StepStatus::Pending }
    }

    /// Higher comes first.
    #[must_use]
    pub fn priority(&self) -> u32 {
        self.priority.unwrap_or_else(|| self.step.priority())
    }

    /// Whether firmware is being written, which is lost when the power is cut.
    pub(crate) fn writes_firmware(&self) -> bool {
        let is_update = self.step.asked().is_some_and(|asked| asked.step == "firmware.update");
        is_update && matches!(self.status, StepStatus::Running { .. })
    }
}

/// Steps in the order in which they are done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Plan {
    /// Named after the command that caused it.
    pub id: PlanId,
    /// Why.
    pub kind: PlanKind,
    /// Highest priority first.
    pub steps: Vec<PlannedStep>,
}

impl Plan {
    fn new(id: PlanId, kind: PlanKind, steps: Vec<Step>) -> Self {
        Self::sorted(id, kind, steps.into_iter().map(PlannedStep::new).collect())
    }

    /// Steps of one priority stay in the order in which they are given.
    fn sorted(id: PlanId, kind: PlanKind, mut steps: Vec<PlannedStep>) -> Self {
        steps.sort_by_key(|step| std::cmp::Reverse(step.priority()));
        Self { id, kind, steps }
    }

    /// Tries the machine's power control.
    #[must_use]
    pub fn verify(id: PlanId) -> Self {
        Self::new(id, PlanKind::Verify, vec![Step::VerifyPower])
    }

    /// Puts a deployment on the machine: the steps of its deploy interface, with those of the operator among them.
    #[must_use]
    pub fn deploy(id: PlanId, spec: &DeploymentSpec) -> Self {
        let own = own_steps(spec.deploy_interface);
        let is_out = |step: &Step| spec.request_for(step).is_some_and(|it| it.priority == 0);
        // Prepared for nobody it would be in vain.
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

    /// Writes an image, except for its partition tables.
    #[must_use]
    pub fn stage(id: PlanId) -> Self {
        let steps =
            [Step::PrepareImage, Step::PrepareCleaning, Step::WriteImage, Step::TearDownCleaning];
        Self { id, kind: PlanKind::Stage, steps: steps.map(PlannedStep::new).into() }
    }

    /// Stops what the last user ran, unless that `is_left_running`.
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

    /// Does these steps of cleaning, in the order of their priorities. The agent is booted if one of them needs it.
    #[must_use]
    pub fn clean_manually(id: PlanId, steps: &[Step]) -> Self {
        let mut all = steps.to_vec();
        if steps.iter().any(Step::needs_agent) {
            all.extend([Step::PrepareCleaning, Step::TearDownCleaning]);
        }
        Self::new(id, PlanKind::ManualClean, all)
    }

    /// Does these steps on a machine that holds a deployment, in the order of their priorities. The agent is booted if one of
    /// them needs it; afterwards the machine is booted into its own system again. The others are done while that runs: it is
    /// booted first, unless the machine `runs_instance`.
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

    /// Boots the machine into its own system again.
    #[must_use]
    pub fn abort_service(id: PlanId, interface: DeployInterface) -> Self {
        Self::new(id, PlanKind::AbortService, back_to_instance(interface))
    }

    /// Boots the machine for a person to log in to.
    #[must_use]
    pub fn rescue(id: PlanId) -> Self {
        Self::new(id, PlanKind::Rescue, vec![Step::PrepareRescue, Step::Rescue])
    }

    /// Boots the machine into its own system again.
    #[must_use]
    pub fn unrescue(id: PlanId, interface: DeployInterface) -> Self {
        Self::new(id, PlanKind::Unrescue, back_to_instance(interface))
    }

    /// Finds out what the machine is made of.
    #[must_use]
    pub fn inspect(id: PlanId) -> Self {
        Self::new(id, PlanKind::Inspect, vec![Step::PrepareInspection, Step::TearDownInspection])
    }

    /// The same without a boot.
    pub(crate) fn inspect_out_of_band(id: PlanId) -> Self {
        Self::new(id, PlanKind::Inspect, vec![Step::InspectOutOfBand])
    }

    /// Takes over the machine: looks at its power, and touches nothing.
    #[must_use]
    pub fn adopt(id: PlanId) -> Self {
        Self::new(id, PlanKind::Adopt, vec![Step::VerifyPower])
    }

    /// The step to be done or in progress. None once all are done or one failed.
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

    /// The steps that plug-ins of the agent do.
    pub fn plugin_steps(&self) -> impl Iterator<Item = &RequestedStep> {
        self.steps.iter().filter_map(|planned| planned.step.requested())
    }

    /// Whether an agent runs on the machine during the plan.
    #[must_use]
    pub fn uses_agent(&self) -> bool {
        self.steps.iter().any(|planned| planned.step.boots_agent())
    }

    /// Whether something of the plan's may run on the machine, which is switched off when the plan ends before its time. One
    /// that no step has touched yet is its user's, or at rest, as before; one that writes its firmware has to stay on.
    #[must_use]
    pub fn holds_machine(&self) -> bool {
        let has_touched =
            |it: &PlannedStep| it.status != StepStatus::Pending && it.step.touches_machine();
        self.occupies_machine()
            && self.steps.iter().any(has_touched)
            && !self.steps.iter().any(PlannedStep::writes_firmware)
    }

    /// Whether any of its steps does something to the machine.
    #[must_use]
    pub fn touches_machine(&self) -> bool {
        self.steps.iter().any(|planned| planned.step.touches_machine())
    }

    /// Why it failed, if it did.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        self.steps.iter().find_map(|planned| match &planned.status {
            StepStatus::Failed { error, .. } => Some(error.as_str()),
            StepStatus::Pending | StepStatus::Running { .. } | StepStatus::Done { .. } => None,
        })
    }

    /// Whether the machine is not its user's during the plan.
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

/// Boots what was deployed, of which an ISO leaves nothing on the disk.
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

/// What a conductor says of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum StepReport {
    /// It is being begun, or taken over.
    Started,
    /// It ended well.
    Completed(Box<StepResult>),
    /// It cannot be done.
    Failed {
        /// Stable, such as `IMAGE_CHECKSUM_MISMATCH`.
        reason: String,
        /// For a person: what was attempted, on what, with which values.
        message: String,
    },
}

/// What a step found out or did.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum StepResult {
    /// Nothing to tell.
    Done,
    /// The machine's power state is now this.
    Power(PowerState),
    /// The image is prepared.
    Image(ResolvedImage),
    /// The agent called back.
    Agent(Inventory),
    /// The agent called back, and this is what was made of what it found.
    Inspected(Box<Inspected>),
    /// The image is on the disk.
    Written(WriteReport),
    /// The metadata of these devices is gone.
    Erased(Vec<String>),
    /// The content of these devices is gone.
    ErasedDevices(Vec<ErasedDevice>),
    /// The disks form these arrays now, and no others.
    Raid(Vec<RaidArray>),
    /// The RAID controllers have these volumes now.
    Volumes(super::Volumes),
    /// A plug-in of the agent did its step, and had this to say.
    Plugin(JsonMap),
    /// This container is meant, whatever its tag will mean.
    Pinned(PinnedContainer),
    /// The container has installed itself.
    Installed(InstallReport),
    /// This is what the kickstart is made from, whatever its URL will have.
    Kickstart(String),
    /// The machine's firmware is now this, and it was started anew for that.
    Firmware {
        /// As its BMC tells it.
        firmware: Firmware,
        /// Whether it is on.
        power: PowerState,
    },
    /// The machine was left on, with its agent running (fast track).
    AgentKept {
        /// The time after which it is powered off.
        idle_seconds: u32,
    },
}

/// What an inspection found, and what hooks and inspection rules made of it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Inspected {
    /// As the agent told it.
    pub inventory: Inventory,
    /// Of the node's own fields.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<FieldChange>,
    /// Interfaces to become ports, unless somebody has their addresses by now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<(PortId, MacAddress)>,
    /// As the BMC tells it, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firmware: Option<Firmware>,
}

/// A device whose content is gone, and how that is known.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErasedDevice {
    /// Which.
    pub device: String,
    /// Its serial number, if it has one.
    pub serial: String,
    /// How: `overwrite`.
    pub method: String,
    /// How much of it was erased.
    pub erased_bytes: u64,
    /// How much of that was read back and found gone.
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
