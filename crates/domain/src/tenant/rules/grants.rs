//! The table of the deploy interfaces and steps that a project may use.
//!
//! The matches are exhaustive, so that a new interface or step does not compile without a row.

use crate::deployment::DeployInterface;
use crate::firmware::FirmwareStep;
use crate::machine::State;
use crate::node::Node;
use crate::plan::template::{TemplateKind, TemplateSpec};
use crate::plan::{RequestedStep, Step};

/// The reason for which a project needs a grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Risk {
    /// Applies only to a node that keeps its tenant off the service networks.
    RunsCallersCode,
    OutlivesCleaning,
    Unknown,
}

impl Risk {
    pub(crate) const fn describe(self) -> &'static str {
        match self {
            Self::RunsCallersCode => "it can run the caller's code on a service network",
            Self::OutlivesCleaning => "its effect outlives a cleaning",
            Self::Unknown => "it is a plug-in's step, whose effect is unknown",
        }
    }
}

/// The keys of `driver_info` that decide which code the machine boots as its agent.
pub(crate) const RAMDISK_KEYS: [&str; 6] = [
    "deploy_iso",
    "deploy_kernel",
    "deploy_ramdisk",
    "external_http_url",
    "kernel_append_params",
    "redfish_deploy_iso",
];

/// The steps that the agent brings along. They stress or erase the machine, or write to its disks.
const OPEN_AGENT_STEPS: [&str; 7] = [
    "burnin_cpu",
    "burnin_disk",
    "burnin_memory",
    "clean_uefi_nvram",
    "clear_tpm",
    "erase_pstore",
    "inject_files",
];

pub(crate) const fn risk_of_interface(interface: DeployInterface) -> Option<Risk> {
    match interface {
        // A playbook may enter the image, as Ironic's does to install the boot loader.
        DeployInterface::Anaconda | DeployInterface::Bootc | DeployInterface::Ansible => {
            Some(Risk::RunsCallersCode)
        }
        // `autodetect` is judged by its result, and `custom-agent` by its steps.
        DeployInterface::Direct
        | DeployInterface::CustomAgent
        | DeployInterface::Ramdisk
        | DeployInterface::Noop
        | DeployInterface::Fake
        | DeployInterface::Autodetect => None,
    }
}

pub(crate) fn risk_of_step(step: &Step) -> Option<Risk> {
    match step {
        Step::Firmware(step) => risk_of_firmware_step(step),
        Step::CreateVolumes | Step::DeleteVolumes => Some(Risk::OutlivesCleaning),
        Step::Plugin(step) => {
            (!OPEN_AGENT_STEPS.contains(&step.step.as_str())).then_some(Risk::Unknown)
        }
        // The row of their deploy interface decides.
        Step::RunPlaybook
        | Step::PinContainer
        | Step::ExecuteBootcInstall
        | Step::PrepareKickstart
        | Step::RunInstaller
        | Step::TearDownInstaller => None,
        Step::VerifyPower
        | Step::PrepareImage
        | Step::Deploy
        | Step::PrepareCleaning
        | Step::WriteImage
        | Step::WriteConfigdrive
        | Step::PrepareInstanceBoot
        | Step::TearDownAgent
        | Step::BootInstance
        | Step::BootRamdisk
        | Step::TearDown
        | Step::EraseDevicesMetadata
        | Step::EraseDevices
        | Step::DeleteRaid
        | Step::CreateRaid
        | Step::TearDownCleaning
        | Step::PrepareInspection
        | Step::TearDownInspection
        | Step::PrepareRescue
        | Step::Rescue
        | Step::TearDownRescue
        | Step::PrepareService
        | Step::TearDownService
        | Step::InspectOutOfBand
        | Step::PowerOn(_)
        | Step::PowerOff(_)
        | Step::Reboot(_)
        | Step::Hold(_)
        | Step::Wait(_)
        | Step::WaitForBoot(_)
        | Step::WaitForSystem
        | Step::MoveNetwork(_) => None,
    }
}

fn risk_of_firmware_step(step: &RequestedStep) -> Option<Risk> {
    match FirmwareStep::read(step).ok().flatten() {
        // A project can change Secure Boot by a request too.
        Some(FirmwareStep::SetSecureBoot(_)) => None,
        Some(
            FirmwareStep::ApplyBiosConfiguration(_)
            | FirmwareStep::ResetBios
            | FirmwareStep::Update(_)
            | FirmwareStep::ApplyRaid(_)
            | FirmwareStep::ResetBmc { .. }
            | FirmwareStep::RotatePassword
            | FirmwareStep::ApplyBmcSettings(_),
        )
        | None => Some(Risk::OutlivesCleaning),
    }
}

/// Whether a runbook or deploy template that the project may use on the node has this step, with
/// the same arguments. Only admins can change those.
pub(crate) fn is_in_template(state: &State, project: &str, node: &Node, step: &Step) -> bool {
    // A runbook with an owner grants its steps to others only if it is marked as public. So does
    // every runbook with the BMC's own login and settings.
    let is_public = |it: &TemplateSpec| it.owner.is_empty() && !step.is_only_for_bmc();
    let is_offered =
        |it: &TemplateSpec| it.owner == project || it.public.unwrap_or_else(|| is_public(it));
    let is_usable = |template: &&TemplateSpec| {
        template.kind == TemplateKind::DeployTemplate
            || (is_offered(template) && template.suits(&node.spec.traits))
    };
    let is_same = |listed: &RequestedStep| match step.asked() {
        Some(asked) => listed.step == asked.step && listed.args == asked.args,
        None => Step::clean_step(&listed.step).is_ok_and(|it| it.on(node) == *step),
    };
    let templates = state.templates().iter().map(|it| &it.spec);
    templates.filter(is_usable).flat_map(|it| &it.steps).any(is_same)
}
