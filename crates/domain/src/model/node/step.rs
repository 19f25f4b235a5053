//! Steps: names for work, with Ironic's priorities. How a step is done is the conductor's business.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{DeployInterface, FirmwareStep, JsonMap, RequestedStep, UniversalStep};
use crate::model::Invalid;
use crate::model::network::Network;

/// A step of a plan. Stored by name: never rename or reuse one.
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

/// What a step is called, when it comes and how long it may take.
struct StepFacts<'a> {
    interface: &'a str,
    name: &'a str,
    priority: u32,
    limit: Duration,
    waits_for_agent: bool,
}

const fn minutes(minutes: u64) -> Duration {
    Duration::from_secs(minutes * 60)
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

    /// Limits: a BMC answers within a minute or not at all; an agent boots within Ironic's call-back timeout of 30
    /// minutes; an installer that fetches packages over a slow line may take an hour or two; images move at 50 MB/s at the very least, so six hours are enough for a terabyte, and a disk of 20 TB is
    /// overwritten in a day and a half.
    fn facts(&self) -> StepFacts<'_> {
        let (interface, name, priority, limit, waits_for_agent) = match self {
            Self::VerifyPower => ("power", "verify", 0, minutes(1), false),
            Self::PrepareImage => ("deploy", "prepare_image", 300, minutes(360), false),
            Self::Deploy => ("deploy", "deploy", 100, minutes(30), true),
            Self::PrepareCleaning => ("deploy", "prepare_cleaning", 300, minutes(30), true),
            Self::WriteImage => ("deploy", "write_image", 80, minutes(360), true),
            Self::RunPlaybook => ("deploy", "run_playbook", 80, minutes(360), false),
            Self::PinContainer => ("deploy", "pin_container", 300, minutes(10), false),
            Self::ExecuteBootcInstall => {
                ("deploy", "execute_bootc_install", 80, minutes(360), true)
            }
            Self::PrepareKickstart => ("deploy", "prepare_kickstart", 300, minutes(10), false),
            Self::RunInstaller => ("deploy", "run_installer", 100, minutes(180), true),
            Self::TearDownInstaller => ("deploy", "tear_down_installer", 40, minutes(30), true),
            Self::WriteConfigdrive => ("deploy", "write_configdrive", 70, minutes(30), true),
            Self::PrepareInstanceBoot => {
                ("deploy", "prepare_instance_boot", 60, minutes(10), false)
            }
            Self::TearDownAgent => ("deploy", "tear_down_agent", 40, minutes(10), false),
            Self::BootInstance => ("deploy", "boot_instance", 20, minutes(10), false),
            Self::WaitForBoot(seconds) => {
                ("deploy", "wait_for_boot", 10, Duration::from_secs((*seconds).into()), false)
            }
            Self::BootRamdisk => ("deploy", "boot_ramdisk", 100, minutes(10), false),
            Self::TearDown => ("deploy", "tear_down", 100, minutes(10), false),
            Self::EraseDevicesMetadata => {
                ("deploy", "erase_devices_metadata", 99, minutes(60), true)
            }
            Self::EraseDevices => ("deploy", "erase_devices", 10, minutes(72 * 60), true),
            Self::DeleteRaid => ("raid", "delete_configuration", 100, minutes(10), true),
            Self::CreateRaid => ("raid", "create_configuration", 0, minutes(30), true),
            Self::DeleteVolumes => ("raid", "delete_configuration", 100, minutes(90), true),
            Self::CreateVolumes => ("raid", "create_configuration", 0, minutes(90), true),
            Self::InspectOutOfBand => ("inspect", "inspect_hardware", 300, minutes(15), false),
            Self::TearDownCleaning => ("deploy", "tear_down_cleaning", 0, minutes(10), false),
            Self::PrepareInspection => ("inspect", "prepare_inspection", 300, minutes(30), true),
            Self::TearDownInspection => ("inspect", "tear_down_inspection", 0, minutes(10), false),
            Self::Plugin(step) => ("deploy", step.step.as_str(), step.priority, step.limit(), true),
            Self::PrepareRescue => ("rescue", "prepare_rescue", 300, minutes(30), true),
            Self::Rescue => ("rescue", "rescue", 100, minutes(10), true),
            Self::TearDownRescue => ("rescue", "tear_down_rescue", 100, minutes(10), false),
            Self::PrepareService => ("deploy", "prepare_service", 300, minutes(30), true),
            Self::TearDownService => ("deploy", "tear_down_service", 80, minutes(10), false),
            Self::PowerOff(step) if self.network().is_some() => {
                ("deploy", step.step.as_str(), step.priority, step.limit(), false)
            }
            Self::PowerOn(step) | Self::PowerOff(step) | Self::Reboot(step) => {
                ("power", step.step.as_str(), step.priority, step.limit(), false)
            }
            Self::Hold(step) | Self::Wait(step) => {
                ("deploy", step.step.as_str(), step.priority, step.limit(), false)
            }
            Self::Firmware(step) => {
                let (interface, name) = step.by_interface();
                (interface, name, step.priority, step.limit(), false)
            }
        };
        StepFacts { interface, name, priority, limit, waits_for_agent }
    }

    /// The hardware interface it belongs to.
    #[must_use]
    pub fn interface(&self) -> &str {
        self.facts().interface
    }

    /// Its name within the interface.
    #[must_use]
    pub fn name(&self) -> &str {
        self.facts().name
    }

    /// Higher comes first.
    #[must_use]
    pub fn priority(&self) -> u32 {
        self.facts().priority
    }

    /// How long it may take in all, over every conductor that drives it.
    #[must_use]
    pub fn limit(&self) -> Duration {
        self.facts().limit
    }

    /// Whether the node is in a wait state while it runs.
    #[must_use]
    pub fn waits_for_agent(&self) -> bool {
        self.facts().waits_for_agent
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

    /// What an operator asked for, whoever does it; none for a step of the system's own.
    #[must_use]
    pub fn asked(&self) -> Option<&RequestedStep> {
        if let Self::PowerOn(step)
        | Self::PowerOff(step)
        | Self::Reboot(step)
        | Self::Hold(step)
        | Self::Wait(step)
        | Self::Firmware(step) = self
        {
            return self.network().is_none().then_some(step);
        }
        self.requested()
    }

    /// The step that an operator asks for by name: a universal one, the BMC's, or a plug-in's.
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

    /// What an operator is told the node waits for.
    #[must_use]
    pub fn waits_for(&self) -> &'static str {
        match self {
            Self::VerifyPower => "the BMC to tell the power state",
            Self::PrepareImage => "the image cache to prepare the image",
            Self::Deploy | Self::PrepareCleaning | Self::PrepareInspection => {
                "the agent to boot and call back"
            }
            Self::WriteImage => "the agent to write the image",
            Self::RunPlaybook => "the playbook to end",
            Self::PinContainer => "the image cache to look up the container",
            Self::ExecuteBootcInstall => "the container to install itself",
            Self::PrepareKickstart => "the kickstart's template",
            Self::RunInstaller => "the installer to say that it is done",
            Self::TearDownInstaller => "the installer to switch the machine off",
            Self::WriteConfigdrive => "the agent to write the config drive",
            Self::PrepareInstanceBoot => "the BMC to set the boot device",
            Self::TearDownAgent | Self::TearDownCleaning => {
                "the agent to flush the disks and the BMC to power off"
            }
            Self::BootInstance => "the BMC to power on",
            Self::WaitForBoot(_) => "the deployed system to boot and report in",
            Self::BootRamdisk => "the BMC to insert the ISO and power on",
            Self::TearDown | Self::TearDownInspection => "the BMC to power off",
            Self::EraseDevicesMetadata => "the agent to erase the disks' metadata",
            Self::EraseDevices => "the agent to overwrite the disks",
            Self::DeleteRaid => "the agent to dissolve the disks' arrays",
            Self::CreateRaid => "the agent to make arrays of the disks",
            Self::DeleteVolumes => "the RAID controllers to delete their volumes",
            Self::CreateVolumes => "the RAID controllers to create the volumes",
            Self::InspectOutOfBand => "the BMC to report the hardware",
            Self::Plugin(_) => "the agent's plug-in to do the step",
            Self::PrepareRescue | Self::PrepareService => "the agent to boot and call back",
            Self::Rescue => "the agent to let the rescue user in",
            Self::TearDownRescue => "the BMC to power off",
            Self::TearDownService => "the agent to flush the disks and the BMC to power off",
            Self::PowerOn(_) => "the BMC to power on",
            Self::PowerOff(_) if self.network().is_some() => "its switch ports to be moved",
            Self::PowerOff(_) => "the BMC to power off",
            Self::Reboot(_) => "the BMC to power off and on",
            Self::Hold(_) => "a person to end the hold with `unhold`",
            Self::Wait(step) if step.wait_seconds().is_some() => "time to pass",
            Self::Wait(_) => "the agent to call back",
            Self::Firmware(_) => "the machine's firmware to take the change",
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.interface(), self.name())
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

/// Enough for a rack whose switch takes one call of three seconds at a time.
const TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Ironic's priority of `switch_to_tenant_network`.
const TENANT_PRIORITY: u32 = 30;

impl Step {
    /// The step that powers the machine off and moves its ports.
    ///
    /// It is a [`Step::PowerOff`] with a name that no request can give, because a new variant
    /// would break programs that match on `Step`.
    #[must_use]
    pub fn switch_to(network: Network) -> Self {
        let priority = match network {
            Network::Tenant => TENANT_PRIORITY,
            Network::Idle => 0,
            Network::Provisioning => 100,
            Network::Inspection | Network::Cleaning | Network::Rescuing | Network::Servicing => 300,
        };
        Self::PowerOff(Box::new(RequestedStep {
            step: format!("switch_to_{network}_network"),
            args: JsonMap::new(),
            priority,
            limit_seconds: Some(TIMEOUT.as_secs()),
        }))
    }

    /// The network to which the step moves the ports, if it is such a step.
    #[must_use]
    pub fn network(&self) -> Option<Network> {
        let Self::PowerOff(step) = self else { return None };
        let name = step.step.strip_prefix("switch_to_")?.strip_suffix("_network")?;
        Network::all().find(|network| network.as_str() == name)
    }
}
