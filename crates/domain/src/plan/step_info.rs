//! The name, priority and timeout of each kind of step, and what a node waits for during it.
//!
//! The timeouts assume that a BMC responds within a minute or not at all, and that an installer on
//! a slow line takes an hour or two. The conductor adds the time of each boot. At 50 MB/s, an
//! image of a terabyte needs six hours. A disk of 20 TB is overwritten in a day and a half.

use std::fmt;
use std::time::Duration;

use super::step_stored::{move_name, move_schedule};
use super::{RequestedStep, Step};

const AGENT_BOOT: &str = "the agent to boot and call back";
const FLUSH_AND_POWER_OFF: &str = "the agent to flush the disks and the BMC to power off";
const POWER_OFF: &str = "the BMC to power off";
const POWER_ON: &str = "the BMC to power on";

/// Events store the names, and deadlines that follow from the timeout.
struct Info<'a> {
    interface: &'a str,
    name: &'a str,
    priority: u32,
    timeout: Duration,
    in_wait_state: bool,
    waits_for: &'static str,
}

impl<'a> Info<'a> {
    const fn new(interface: &'a str, name: &'a str) -> Self {
        let timeout = Duration::ZERO;
        Self { interface, name, priority: 0, timeout, in_wait_state: false, waits_for: "" }
    }

    fn requested(interface: &'a str, step: &'a RequestedStep) -> Self {
        Self::new(interface, &step.step).priority(step.priority).timeout(step.limit())
    }

    const fn priority(self, priority: u32) -> Self {
        Self { priority, ..self }
    }

    const fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    const fn minutes(self, minutes: u64) -> Self {
        self.timeout(Duration::from_mins(minutes))
    }

    const fn in_wait_state(self) -> Self {
        Self { in_wait_state: true, ..self }
    }

    const fn waits_for(self, waits_for: &'static str) -> Self {
        Self { waits_for, ..self }
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each kind of step")]
fn info(kind: &Step) -> Info<'_> {
    match kind {
        Step::VerifyPower => Info::new("power", "verify")
            .priority(0)
            .minutes(1)
            .waits_for("the BMC to report the power state"),
        Step::PrepareImage => Info::new("deploy", "prepare_image")
            .priority(300)
            .minutes(360)
            .waits_for("the image cache to prepare the image"),
        Step::Deploy => Info::new("deploy", "deploy")
            .priority(100)
            .minutes(30)
            .in_wait_state()
            .waits_for(AGENT_BOOT),
        Step::PrepareCleaning => Info::new("deploy", "prepare_cleaning")
            .priority(300)
            .minutes(30)
            .in_wait_state()
            .waits_for(AGENT_BOOT),
        Step::WriteImage => Info::new("deploy", "write_image")
            .priority(80)
            .minutes(360)
            .in_wait_state()
            .waits_for("the agent to write the image"),
        Step::RunPlaybook => Info::new("deploy", "run_playbook")
            .priority(80)
            .minutes(360)
            .waits_for("the playbook to end"),
        Step::PinContainer => Info::new("deploy", "pin_container")
            .priority(300)
            .minutes(10)
            .waits_for("the image cache to look up the container"),
        Step::ExecuteBootcInstall => Info::new("deploy", "execute_bootc_install")
            .priority(80)
            .minutes(360)
            .in_wait_state()
            .waits_for("the container to install itself"),
        Step::PrepareKickstart => Info::new("deploy", "prepare_kickstart")
            .priority(300)
            .minutes(10)
            .waits_for("the kickstart's template"),
        Step::RunInstaller => Info::new("deploy", "run_installer")
            .priority(100)
            .minutes(180)
            .in_wait_state()
            .waits_for("the installer to report completion"),
        Step::TearDownInstaller => Info::new("deploy", "tear_down_installer")
            .priority(40)
            .minutes(30)
            .in_wait_state()
            .waits_for("the installer to switch the machine off"),
        Step::WriteConfigdrive => Info::new("deploy", "write_configdrive")
            .priority(70)
            .minutes(30)
            .in_wait_state()
            .waits_for("the agent to write the config drive"),
        Step::PrepareInstanceBoot => Info::new("deploy", "prepare_instance_boot")
            .priority(60)
            .minutes(10)
            .waits_for("the BMC to set the boot device"),
        Step::TearDownAgent => Info::new("deploy", "tear_down_agent")
            .priority(40)
            .minutes(10)
            .waits_for(FLUSH_AND_POWER_OFF),
        Step::BootInstance => {
            Info::new("deploy", "boot_instance").priority(20).minutes(10).waits_for(POWER_ON)
        }
        Step::BootRamdisk => Info::new("deploy", "boot_ramdisk")
            .priority(100)
            .minutes(10)
            .waits_for("the BMC to insert the ISO and power on"),
        Step::TearDown => {
            Info::new("deploy", "tear_down").priority(100).minutes(10).waits_for(POWER_OFF)
        }
        Step::EraseDevicesMetadata => Info::new("deploy", "erase_devices_metadata")
            .priority(99)
            .minutes(60)
            .in_wait_state()
            .waits_for("the agent to erase the disks' metadata"),
        Step::EraseDevices => Info::new("deploy", "erase_devices")
            .priority(10)
            .minutes(72 * 60)
            .in_wait_state()
            .waits_for("the agent to overwrite the disks"),
        Step::DeleteRaid => Info::new("raid", "delete_configuration")
            .priority(100)
            .minutes(10)
            .in_wait_state()
            .waits_for("the agent to delete the RAID arrays"),
        Step::CreateRaid => Info::new("raid", "create_configuration")
            .priority(0)
            .minutes(30)
            .in_wait_state()
            .waits_for("the agent to create the RAID arrays"),
        Step::DeleteVolumes => Info::new("raid", "delete_configuration")
            .priority(100)
            .minutes(90)
            .in_wait_state()
            .waits_for("the RAID controllers to delete their volumes"),
        Step::CreateVolumes => Info::new("raid", "create_configuration")
            .priority(0)
            .minutes(90)
            .in_wait_state()
            .waits_for("the RAID controllers to create the volumes"),
        Step::InspectOutOfBand => Info::new("inspect", "inspect_hardware")
            .priority(300)
            .minutes(15)
            .waits_for("the BMC to report the hardware"),
        Step::TearDownCleaning => Info::new("deploy", "tear_down_cleaning")
            .priority(0)
            .minutes(10)
            .waits_for(FLUSH_AND_POWER_OFF),
        Step::PrepareInspection => Info::new("inspect", "prepare_inspection")
            .priority(300)
            .minutes(30)
            .in_wait_state()
            .waits_for(AGENT_BOOT),
        Step::TearDownInspection => Info::new("inspect", "tear_down_inspection")
            .priority(0)
            .minutes(10)
            .waits_for(POWER_OFF),
        Step::PrepareRescue => Info::new("rescue", "prepare_rescue")
            .priority(300)
            .minutes(30)
            .in_wait_state()
            .waits_for(AGENT_BOOT),
        Step::Rescue => Info::new("rescue", "rescue")
            .priority(100)
            .minutes(10)
            .in_wait_state()
            .waits_for("the agent to enable the rescue login"),
        Step::TearDownRescue => {
            Info::new("rescue", "tear_down_rescue").priority(100).minutes(10).waits_for(POWER_OFF)
        }
        Step::PrepareService => Info::new("deploy", "prepare_service")
            .priority(300)
            .minutes(30)
            .in_wait_state()
            .waits_for(AGENT_BOOT),
        Step::TearDownService => Info::new("deploy", "tear_down_service")
            .priority(80)
            .minutes(10)
            .waits_for(FLUSH_AND_POWER_OFF),
        &Step::WaitForBoot(seconds) => Info::new("deploy", "wait_for_boot")
            .priority(10)
            .timeout(Duration::from_secs(seconds.into()))
            .waits_for("the deployed system to boot and report in"),
        Step::WaitForSystem => Info::new("deploy", "wait_for_system")
            .priority(0)
            .minutes(10)
            .waits_for("the deployed system to boot"),
        &Step::MoveNetwork(network) => {
            let (priority, timeout) = move_schedule(network);
            Info::new("deploy", move_name(network))
                .priority(priority)
                .timeout(timeout)
                .waits_for("its switch ports to be moved")
        }
        Step::Plugin(step) => Info::requested("deploy", step)
            .in_wait_state()
            .waits_for("the agent's plug-in to do the step"),
        Step::PowerOn(step) => Info::requested("power", step).waits_for(POWER_ON),
        Step::PowerOff(step) => Info::requested("power", step).waits_for(POWER_OFF),
        Step::Reboot(step) => {
            Info::requested("power", step).waits_for("the BMC to power off and on")
        }
        Step::Hold(step) => {
            Info::requested("deploy", step).waits_for("a person to end the hold with `unhold`")
        }
        Step::Wait(step) if step.wait_seconds().is_some() => {
            Info::requested("deploy", step).waits_for("time to pass")
        }
        Step::Wait(step) => Info::requested("deploy", step).waits_for("the agent to call back"),
        Step::Firmware(step) => {
            let (interface, name) = step.by_interface();
            Info { name, ..Info::requested(interface, step) }
                .waits_for("the machine's firmware to take the change")
        }
    }
}

impl Step {
    /// The hardware interface that it belongs to.
    #[must_use]
    pub fn interface(&self) -> &str {
        info(self).interface
    }

    /// Its name within the interface.
    #[must_use]
    pub fn name(&self) -> &str {
        info(self).name
    }

    /// Its priority. Higher runs first.
    #[must_use]
    pub fn priority(&self) -> u32 {
        info(self).priority
    }

    /// Its timeout, which covers all attempts by all conductors.
    #[must_use]
    pub fn limit(&self) -> Duration {
        info(self).timeout
    }

    /// Whether the node is in a wait state while it runs.
    #[must_use]
    pub fn waits_for_agent(&self) -> bool {
        info(self).in_wait_state
    }

    /// What the node waits for while it runs, as a phrase that follows "waits for".
    #[must_use]
    pub fn waits_for(&self) -> &'static str {
        info(self).waits_for
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Info { interface, name, .. } = info(self);
        write!(f, "{interface}.{name}")
    }
}
