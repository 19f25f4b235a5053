//! Steps: names for work, with Ironic's priorities. How a step is done is the conductor's business.

use serde::{Deserialize, Serialize};

use super::{DeployInterface, RequestedStep};
use crate::model::Invalid;

/// A step of a plan, in its stored form: never rename or reuse a name. To dispatch on a step, match
/// on `Step::kind`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Look at the power state with the credentials given.
    VerifyPower,
    /// Have the image cache prepare the image.
    PrepareImage,
    /// Boot the agent for a deployment (Ironic's `deploy.deploy`).
    Deploy,
    /// Boot the agent for cleaning.
    PrepareCleaning,
    /// Have the agent put the image on the disk.
    WriteImage,
    /// Run the operator's playbook against the machine.
    RunPlaybook,
    /// Look up which container is meant.
    PinContainer,
    /// Have the agent run the container, which installs itself on the disk.
    ExecuteBootcInstall,
    /// Read the template of the kickstart, and try it.
    PrepareKickstart,
    /// Boot the installer, and hear what becomes of it.
    RunInstaller,
    /// Wait until the installer has switched the machine off.
    TearDownInstaller,
    /// Have the agent add the config drive.
    WriteConfigdrive,
    /// Make the machine boot from its disk from now on.
    PrepareInstanceBoot,
    /// Have the agent flush the disks, then power off.
    TearDownAgent,
    /// Power on into the deployed system.
    BootInstance,
    /// Wait for at most so many seconds until the deployed system reports in.
    WaitForBoot(u32),
    /// Boot the machine from the ISO that it is to run from.
    BootRamdisk,
    /// Power off what the last user ran.
    TearDown,
    /// Have the agent erase partition tables and signatures.
    EraseDevicesMetadata,
    /// Have the agent overwrite the disks.
    EraseDevices,
    /// Have the agent dissolve the arrays that the disks form (Ironic's `raid.delete_configuration`).
    DeleteRaid,
    /// Have the agent make arrays of the disks (Ironic's `raid.create_configuration`).
    CreateRaid,
    /// Have the agent flush the disks, then power off, after cleaning.
    TearDownCleaning,
    /// Boot the agent, which says what the machine is made of.
    PrepareInspection,
    /// Power off after an inspection.
    TearDownInspection,
    /// Have a plug-in of the agent do what an operator asked for.
    Plugin(Box<RequestedStep>),
    /// Boot the agent for a person to log in to.
    PrepareRescue,
    /// Have the agent let a person log in with the password asked for.
    Rescue,
    /// Power off the rescue ramdisk, or whatever else runs.
    TearDownRescue,
    /// Boot the agent for a service.
    PrepareService,
    /// Have the agent flush the disks, then power off, after a service.
    TearDownService,
    /// Switch the machine on, as an operator asked for.
    PowerOn(Box<RequestedStep>),
    /// Switch the machine off, as an operator asked for, or to [move its ports](Self::switch_to).
    PowerOff(Box<RequestedStep>),
    /// Switch the machine off and on, as an operator asked for.
    Reboot(Box<RequestedStep>),
    /// Wait for a person to say `unhold`.
    Hold(Box<RequestedStep>),
    /// Let time pass, or wait for the agent.
    Wait(Box<RequestedStep>),
    /// Have the BMC change the machine's firmware or its settings, as an operator asked for.
    Firmware(Box<RequestedStep>),
    /// Have the BMC delete the volumes of the RAID controllers.
    DeleteVolumes,
    /// Have the BMC create the volumes of `target_raid_config`.
    CreateVolumes,
    /// Read the inventory from the BMC.
    InspectOutOfBand,
}

impl Step {
    /// Whether it does anything to the machine. The others look, wait, or work elsewhere.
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
        )
    }

    /// Whether an operator may put it elsewhere among what is done while the agent runs.
    pub(super) const fn is_movable(&self) -> bool {
        matches!(
            self,
            Self::WriteImage
                | Self::RunPlaybook
                | Self::ExecuteBootcInstall
                | Self::WriteConfigdrive
                | Self::PrepareInstanceBoot
        )
    }

    /// What an operator asked of a plug-in, when that is what it is.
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

    /// Whether it ends what runs on the machine, and with that its agent.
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

    /// Whether an agent has to run for it.
    pub(super) fn needs_agent(&self) -> bool {
        let waits = matches!(self, Self::Wait(step) if step.wait_seconds().is_none());
        waits
            || matches!(self, Self::Firmware(step) if step.step == "raid.apply_configuration")
            || matches!(
                self,
                Self::EraseDevicesMetadata
                    | Self::EraseDevices
                    | Self::DeleteRaid
                    | Self::CreateRaid
                    // Controllers take requests only while the machine runs, and it must not run its old system.
                    | Self::DeleteVolumes
                    | Self::CreateVolumes
                    | Self::Plugin(_)
            )
    }

    /// Whether members below feature level 5 do not know it.
    pub(crate) fn is_extended(&self) -> bool {
        matches!(self, Self::DeleteVolumes | Self::CreateVolumes | Self::InspectOutOfBand)
            || self.asked().is_some_and(RequestedStep::is_extended)
    }

    /// The step of cleaning with this name, alone or behind its interface.
    ///
    /// # Errors
    /// [`Invalid`] when an operator cannot ask for it.
    pub fn clean_step(name: &str) -> Result<Self, Invalid> {
        let known =
            [Self::EraseDevices, Self::EraseDevicesMetadata, Self::CreateRaid, Self::DeleteRaid];
        let names = known.iter().map(Self::name).collect::<Vec<_>>().join(", ");
        let found = known.into_iter().find(|it| name == it.name() || name == it.to_string());
        found.ok_or_else(|| Invalid::new("clean_steps", name, format!("is not one of: {names}")))
    }

    /// The step for this node: RAID steps go to the controller, if the node uses one.
    pub(crate) fn on(&self, node: &super::Node) -> Self {
        match (self, node.uses_raid_controller()) {
            (Self::CreateRaid, true) => Self::CreateVolumes,
            (Self::DeleteRaid, true) => Self::DeleteVolumes,
            (other, _) => other.clone(),
        }
    }
}

/// The steps of a deploy interface, of which a deployment leaves out what it does not need.
pub(super) const fn own_steps(interface: DeployInterface) -> &'static [Step] {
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
        // It is seen that the machine can be reached; nothing is done to it.
        DeployInterface::Noop | DeployInterface::Fake | DeployInterface::Autodetect => {
            &[Step::VerifyPower]
        }
    }
}
