//! Steps: named units of work with Ironic's priorities. The conductor implements them.

use serde::{Deserialize, Serialize};

use super::{RequestedStep, UniversalStep};
use crate::deployment::DeployInterface;
use crate::firmware::FirmwareStep;
use crate::model::Invalid;
use crate::network::Network;

/// A step of a plan, in its stored form: never rename or reuse a name. To dispatch on a step, match
/// on `Step::kind`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!remote))]
#[serde(remote = "Self", rename_all = "snake_case")]
pub enum Step {
    /// Read the power state with the configured credentials.
    VerifyPower,
    /// Have the image cache prepare the image.
    PrepareImage,
    /// Boot the agent for a deployment (Ironic's `deploy.deploy`).
    Deploy,
    /// Boot the agent for cleaning.
    PrepareCleaning,
    /// Have the agent write the image to disk.
    WriteImage,
    /// Run the operator's playbook against the machine.
    RunPlaybook,
    /// Resolve the container's tag to a digest.
    PinContainer,
    /// Have the agent run the container, which installs itself on the disk.
    ExecuteBootcInstall,
    /// Load and validate the kickstart template.
    PrepareKickstart,
    /// Boot the installer and wait for its result.
    RunInstaller,
    /// Wait until the installer has powered the machine off.
    TearDownInstaller,
    /// Have the agent add the config drive.
    WriteConfigdrive,
    /// Make the machine boot from its disk from now on.
    PrepareInstanceBoot,
    /// Have the agent flush the disks, then power off.
    TearDownAgent,
    /// Power on into the deployed system.
    BootInstance,
    /// Wait up to this many seconds for the deployed system to report in.
    WaitForBoot(u32),
    /// Boot the ISO or kernel that the machine runs from.
    BootRamdisk,
    /// Power off the previous user's workload.
    TearDown,
    /// Have the agent erase partition tables and signatures.
    EraseDevicesMetadata,
    /// Have the agent overwrite the disks.
    EraseDevices,
    /// Have the agent delete the software RAID arrays (Ironic's `raid.delete_configuration`).
    DeleteRaid,
    /// Have the agent create software RAID arrays (Ironic's `raid.create_configuration`).
    CreateRaid,
    /// Have the agent flush the disks, then power off, after cleaning.
    TearDownCleaning,
    /// Boot the agent, which reports the hardware inventory.
    PrepareInspection,
    /// Power off after an inspection.
    TearDownInspection,
    /// Have a plug-in of the agent run a step that an operator requested.
    Plugin(Box<RequestedStep>),
    /// Boot the agent for a rescue.
    PrepareRescue,
    /// Have the agent enable login with the requested password.
    Rescue,
    /// Power off the rescue ramdisk, or anything else that is running.
    TearDownRescue,
    /// Boot the agent for servicing.
    PrepareService,
    /// Have the agent flush the disks, then power off, after servicing.
    TearDownService,
    /// Power on at an operator's request.
    PowerOn(Box<RequestedStep>),
    /// Power off at an operator's request, or to [move the node's ports](Self::switch_to).
    PowerOff(Box<RequestedStep>),
    /// Power off and on at an operator's request.
    Reboot(Box<RequestedStep>),
    /// Wait for an operator to request `unhold`.
    Hold(Box<RequestedStep>),
    /// Wait for a fixed time, or for the agent.
    Wait(Box<RequestedStep>),
    /// Have the BMC change the machine's firmware or its settings, at an operator's request.
    Firmware(Box<RequestedStep>),
    /// Have the BMC delete the volumes of the RAID controllers.
    DeleteVolumes,
    /// Have the BMC create the volumes of `target_raid_config`.
    CreateVolumes,
    /// Read the inventory from the BMC.
    InspectOutOfBand,
    /// End a rollout's turn only when the BMC shows that the deployed system has booted.
    WaitForSystem,
    /// Move the node's switch ports to a network, with the machine off unless the move is live.
    #[serde(skip)]
    MoveNetwork(Network),
}

impl Step {
    /// The network to which the step moves the ports, if it is a move.
    #[must_use]
    pub const fn network(&self) -> Option<Network> {
        if let Self::MoveNetwork(network) = self { Some(*network) } else { None }
    }

    /// The step that an operator requests by name: a universal one, the BMC's, or a plug-in's.
    #[must_use]
    pub fn asked_for(step: RequestedStep) -> Self {
        let universal = UniversalStep::named(&step.step);
        let step = Box::new(step);
        match universal {
            Some(UniversalStep::PowerOn) => Self::PowerOn(step),
            Some(UniversalStep::PowerOff) => Self::PowerOff(step),
            Some(UniversalStep::Reboot) => Self::Reboot(step),
            Some(UniversalStep::Hold) => Self::Hold(step),
            Some(UniversalStep::Wait) => Self::Wait(step),
            None if FirmwareStep::is_name(&step.step) => Self::Firmware(step),
            None => Self::Plugin(step),
        }
    }

    /// The operator's request, unless this is a built-in step.
    #[must_use]
    pub fn asked(&self) -> Option<&RequestedStep> {
        use Step::{Firmware, Hold, Plugin, PowerOff, PowerOn, Reboot, Wait};
        let (PowerOn(step) | PowerOff(step) | Reboot(step) | Hold(step) | Wait(step)
        | Firmware(step) | Plugin(step)) = self
        else {
            return None;
        };
        Some(step)
    }

    /// Whether the step acts on the machine. Other steps only read, wait, or work elsewhere.
    #[must_use]
    pub const fn touches_machine(&self) -> bool {
        !matches!(
            self,
            Self::VerifyPower
                | Self::InspectOutOfBand
                | Self::PrepareImage
                | Self::PinContainer
                | Self::PrepareKickstart
                | Self::Hold(_)
                | Self::Wait(_)
                | Self::WaitForSystem
        )
    }

    /// Whether it only waits for a deployed system that has been started.
    #[must_use]
    pub const fn awaits_system(&self) -> bool {
        matches!(self, Self::WaitForBoot(_) | Self::WaitForSystem)
    }

    /// Whether the step can change the contents of a disk.
    #[must_use]
    pub fn may_write(&self) -> bool {
        matches!(
            self,
            Self::WriteImage
                | Self::RunPlaybook
                | Self::ExecuteBootcInstall
                | Self::RunInstaller
                | Self::WriteConfigdrive
                | Self::EraseDevicesMetadata
                | Self::EraseDevices
                | Self::Plugin(_)
        ) || self.interface() == "raid"
    }

    /// Whether it writes a system to the root disk.
    #[must_use]
    pub const fn writes_system(&self) -> bool {
        matches!(
            self,
            Self::WriteImage | Self::ExecuteBootcInstall | Self::RunPlaybook | Self::RunInstaller
        )
    }

    /// Whether it erases the disks, or their metadata.
    #[must_use]
    pub const fn erases(&self) -> bool {
        matches!(self, Self::EraseDevices | Self::EraseDevicesMetadata)
    }

    /// Whether an operator may change its priority within the range in which the agent runs.
    pub(crate) const fn is_movable(&self) -> bool {
        matches!(
            self,
            Self::WriteImage
                | Self::RunPlaybook
                | Self::ExecuteBootcInstall
                | Self::WriteConfigdrive
                | Self::PrepareInstanceBoot
        )
    }

    /// The operator's request, if this is a plug-in step.
    #[must_use]
    pub fn requested(&self) -> Option<&RequestedStep> {
        if let Self::Plugin(step) = self { Some(step) } else { None }
    }

    /// Whether it boots the agent.
    #[must_use]
    pub const fn boots_agent(&self) -> bool {
        matches!(
            self,
            Self::Deploy
                | Self::PrepareCleaning
                | Self::PrepareInspection
                | Self::PrepareRescue
                | Self::PrepareService
        )
    }

    /// Whether it boots the deployed system.
    #[must_use]
    pub const fn boots_instance(&self) -> bool {
        matches!(self, Self::BootInstance | Self::BootRamdisk)
    }

    /// Whether the step stops the software on the machine, including the agent.
    pub(crate) const fn tears_down(&self) -> bool {
        matches!(
            self,
            Self::TearDown
                | Self::TearDownAgent
                | Self::TearDownInstaller
                | Self::TearDownCleaning
                | Self::TearDownInspection
                | Self::TearDownRescue
                | Self::TearDownService
        )
    }

    /// Whether the step needs a running agent.
    #[must_use]
    pub fn needs_agent(&self) -> bool {
        let waits = matches!(self, Self::Wait(step) if step.wait_seconds().is_none());
        waits
            || matches!(self, Self::Firmware(step) if step.step == "raid.apply_configuration")
            || matches!(
                self,
                Self::EraseDevicesMetadata
                    | Self::EraseDevices
                    | Self::DeleteRaid
                    | Self::CreateRaid
                    // Controllers accept requests only while the machine is on, and it must not run
                    // its old system.
                    | Self::DeleteVolumes
                    | Self::CreateVolumes
                    | Self::Plugin(_)
            )
    }

    /// The clean step with this name, with or without its interface prefix.
    ///
    /// # Errors
    /// [`Invalid`] if it is not a clean step that an operator can request.
    pub fn clean_step(name: &str) -> Result<Self, Invalid> {
        let known =
            [Self::EraseDevices, Self::EraseDevicesMetadata, Self::CreateRaid, Self::DeleteRaid];
        let names = known.iter().map(Self::name).collect::<Vec<_>>().join(", ");
        let found = known.into_iter().find(|it| name == it.name() || name == it.to_string());
        found.ok_or_else(|| Invalid::new("clean_steps", name, format!("is not one of: {names}")))
    }

    /// The step for this node: RAID steps go to the controller, if the node uses one.
    pub(crate) fn on(&self, node: &crate::node::Node) -> Self {
        match (self, node.uses_raid_controller()) {
            (Self::CreateRaid, true) => Self::CreateVolumes,
            (Self::DeleteRaid, true) => Self::DeleteVolumes,
            (other, _) => other.clone(),
        }
    }
}

/// The built-in steps of a deploy interface. A deployment omits those that it does not need.
pub(crate) const fn own_steps(interface: DeployInterface) -> &'static [Step] {
    match interface {
        DeployInterface::Direct => &[
            Step::Deploy,
            Step::WriteImage,
            Step::PrepareInstanceBoot,
            Step::TearDownAgent,
            Step::BootInstance,
            Step::PrepareImage,
            Step::WriteConfigdrive,
        ],
        DeployInterface::CustomAgent => &[
            Step::Deploy,
            Step::PrepareInstanceBoot,
            Step::TearDownAgent,
            Step::BootInstance,
            Step::WriteConfigdrive,
        ],
        DeployInterface::Ansible => &[
            Step::Deploy,
            Step::RunPlaybook,
            Step::PrepareInstanceBoot,
            Step::TearDownAgent,
            Step::BootInstance,
            Step::PrepareImage,
            Step::WriteConfigdrive,
        ],
        DeployInterface::Bootc => &[
            Step::Deploy,
            Step::ExecuteBootcInstall,
            Step::PrepareInstanceBoot,
            Step::TearDownAgent,
            Step::BootInstance,
            Step::PinContainer,
            Step::WriteConfigdrive,
        ],
        DeployInterface::Anaconda => &[
            Step::PrepareKickstart,
            Step::RunInstaller,
            Step::PrepareInstanceBoot,
            Step::TearDownInstaller,
            Step::BootInstance,
        ],
        DeployInterface::Ramdisk => &[Step::BootRamdisk],
        // Only verify that the machine is reachable.
        DeployInterface::Noop | DeployInterface::Fake | DeployInterface::Autodetect => {
            &[Step::VerifyPower]
        }
    }
}
