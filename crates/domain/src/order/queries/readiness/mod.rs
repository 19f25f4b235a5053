//! Finds what would make work on a node fail, without touching the machine.
//!
//! `validate` and `doctor` report these problems, and a conductor fails a plan with them before its
//! first step.

pub mod image;
mod keys;
pub mod live_image;

use uuid::Uuid;

use crate::boot::{BootInterface, BootRequest, KernelArguments};
use crate::deployment::{DeployInterface, DeploymentSpec};
use crate::disk::{DiskHints, DiskPolicy, RaidKind};
use crate::identity::rules::check_bmc_for;
use crate::identity::{self, Architecture};
use crate::machine::State;
use crate::model::ids::PlanId;
use crate::model::{Invalid, Problem, Reason};
use crate::network;
use crate::node::{HardwareType, Node};
use crate::plan::cleaning::CLEAR_TPM;
use crate::plan::{Plan, PlanKind, Step};

/// The deploy ramdisks that a conductor has for nodes that specify none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ramdisks {
    /// An ISO for virtual media, configured or served.
    pub iso: bool,
    /// An ISO that it serves itself, and so can add a node's token and network to.
    pub own_iso: bool,
    /// A kernel and initramfs for network boot.
    pub network: bool,
    /// The ramdisk that it serves was built without the bootc tool set.
    pub lacks_bootc: bool,
    /// It serves ramdisks, but none for amd64.
    pub lacks_amd64: bool,
    /// It serves ramdisks, but none for arm64.
    pub lacks_arm64: bool,
    /// Boot loaders for an ISO with a user's kernel.
    pub loaders: bool,
    /// A listener for BMCs and firmware.
    pub serves_files: bool,
}

/// Whether the node boots the ISO that its conductor builds for it, which carries a token that
/// identifies it.
#[must_use]
pub fn boots_own_iso(node: &Node, ramdisks: Ramdisks) -> bool {
    node.spec.boot_interface() == BootInterface::RedfishVirtualMedia
        && (!node.spec.network_data.is_empty() || (ramdisks.own_iso && !names_iso(node)))
}

/// Checks that the machine has a deploy ramdisk to boot, and that its agent could be identified.
/// `ramdisks` is `None` when the conductor has not reported them.
///
/// # Errors
/// The first [`Problem`].
pub fn check_agent(state: &State, node: &Node, ramdisks: Option<Ramdisks>) -> Result<(), Problem> {
    node.spec.fast_track()?;
    node.spec.kexec()?;
    node.spec.kexec_timeout()?;
    node.spec.disk_wait()?;
    node.spec.has_external_boot_server()?;
    check_kernel_arguments(node)?;
    check_no_glance_ramdisk(node)?;
    if let Some(remedy) = ramdisks.and_then(|ramdisks| missing_ramdisk(node, ramdisks)) {
        let message = format!("there is no deploy ramdisk for this node: {remedy}");
        return Err(Problem { reason: Reason::NoDeployRamdisk, message });
    }
    if let Some((ramdisks, architecture)) = ramdisks.zip(node.architecture())
        && boots_served_ramdisk(node, ramdisks)
        && if architecture == Architecture::Arm64 {
            ramdisks.lacks_arm64
        } else {
            ramdisks.lacks_amd64
        }
    {
        let name = architecture.into_str();
        let message = format!(
            "there is no deploy ramdisk for {name}: build one with `deploy/ramdisk/build --arch {name} --output RAMDISK_DIR/{name}`, and \
             restart the conductors"
        );
        return Err(Problem { reason: Reason::NoDeployRamdisk, message });
    }
    let has_token = ramdisks.is_some_and(|it| it.own_iso && boots_own_iso(node, it));
    if has_token || identity::queries::is_identifiable(state, node) {
        return Ok(());
    }
    let message = "the node has no port, so its agent could not be identified: add one of the machine's MAC \
                   addresses with `bessemer port create`";
    Err(Problem { reason: Reason::NodeNotIdentifiable, message: message.to_owned() })
}

/// Ironic takes these files from Glance, and inspection rules such as Kayobe's set them so.
fn check_no_glance_ramdisk(node: &Node) -> Result<(), Invalid> {
    for key in ["deploy_kernel", "deploy_ramdisk"] {
        let value = node.spec.driver_info.get(key).and_then(|it| it.as_str()).unwrap_or_default();
        if node.spec.boot_interface() == BootInterface::Ipxe && value.parse::<uuid::Uuid>().is_ok()
        {
            let reason = "is a Glance image; give a URL, or remove it and any rule that sets it";
            return Err(Invalid::new(&format!("driver_info.{key}"), value, reason));
        }
    }
    Ok(())
}

/// Only a conductor's boot script has the node's own arguments.
fn check_kernel_arguments(node: &Node) -> Result<(), Invalid> {
    let is_used = node.spec.boot_interface() == BootInterface::Ipxe && !boots_externally(node);
    let given = node.spec.driver_info.get("kernel_append_params").and_then(|it| it.as_str());
    let parsed = given.filter(|_| is_used).unwrap_or_default().parse::<KernelArguments>();
    let field = "driver_info.kernel_append_params".to_owned();
    parsed.map(drop).map_err(|invalid| Invalid { field, ..invalid })
}

/// Checks the properties that control which disks an agent may modify.
///
/// # Errors
/// The first [`Problem`].
pub fn check_disks(node: &Node) -> Result<(), Problem> {
    node.spec.erases_shared_file_systems()?;
    node.spec.included_disks()?;
    crate::disk::erasure::ErasePolicy::of(&node.spec)?;
    DiskPolicy::of(&node.spec)?;
    Ok(())
}

/// Checks the node's boot settings, and the root device hints of `deployment` or else of the node.
///
/// # Errors
/// The first [`Problem`].
pub fn check_deployment(node: &Node, deployment: Option<&DeploymentSpec>) -> Result<(), Problem> {
    BootRequest::of(&node.spec)?;
    let hints = match deployment.filter(|spec| !spec.root_device.is_empty()) {
        Some(spec) => DiskHints::parse("root_device", &spec.root_device)?,
        None => DiskHints::parse("properties.root_device", &node.spec.root_device()?)?,
    };
    match deployment.map(|spec| spec.deploy_interface) {
        Some(DeployInterface::Ansible) => check_protected_disks(node, &hints),
        Some(_) | None => Ok(()),
    }
}

/// A playbook chooses disks by itself, so only hints that name another disk keep it off a protected
/// one.
fn check_protected_disks(node: &Node, hints: &DiskHints) -> Result<(), Problem> {
    let policy = DiskPolicy::of(&node.spec)?;

    let mut disks = node.inventory.iter().flat_map(|inventory| &inventory.disks);
    let names_protected = disks.any(|disk| hints.matches(disk) && policy.skips(disk));
    if !policy.protects_disks() || (hints.name_one_disk() && !names_protected) {
        return Ok(());
    }
    let message = "deploy interface `ansible` does not read properties.skip_block_devices: give \
                   root device hints that name one unprotected disk";
    Err(Problem::new(Reason::ProtectedDiskAtRisk, message))
}

/// Checks that the node's conductor can serve what a deployment boots.
///
/// # Errors
/// The first [`Problem`].
pub fn check_boot_files(
    node: &Node,
    spec: &DeploymentSpec,
    ramdisks: Ramdisks,
) -> Result<(), Problem> {
    let boot = node.spec.boot_interface();
    let problem = |reason, message: &str| Err(Problem { reason, message: message.to_owned() });
    match spec.detected().deploy_interface {
        DeployInterface::Bootc if ramdisks.lacks_bootc && boots_served_ramdisk(node, ramdisks) => {
            problem(
                Reason::NoDeployRamdisk,
                "the deploy ramdisk has no bootc tool set: build it with `deploy/ramdisk/build --bootc`, and restart the conductors",
            )
        }
        DeployInterface::Ramdisk => {
            let builds_iso =
                boot == BootInterface::RedfishVirtualMedia && spec.network_boot.is_some();
            let is_served = builds_iso
                || boot == BootInterface::Ipxe
                || spec.config_drive.is_some()
                || (boot != BootInterface::Fake && spec.boots_local_file());
            if is_served && !ramdisks.serves_files {
                problem(
                    Reason::NotServed,
                    "the conductor has to serve the boot script, ISO or config drive of this deployment: add [http] to its configuration",
                )
            } else if builds_iso && !ramdisks.loaders {
                problem(
                    Reason::NoBootLoaders,
                    "the conductor has no boot loaders for an ISO with this kernel: set `ramdisk_dir` in its [http] to the output of a \
                     current `deploy/ramdisk/build`, or give boot_iso",
                )
            } else {
                Ok(())
            }
        }
        DeployInterface::Direct
        | DeployInterface::CustomAgent
        | DeployInterface::Ansible
        | DeployInterface::Bootc
        | DeployInterface::Anaconda
        | DeployInterface::Noop
        | DeployInterface::Fake
        | DeployInterface::Autodetect => Ok(()),
    }
}

/// Whether the node's agent comes from the conductor's `ramdisk_dir`.
fn boots_served_ramdisk(node: &Node, ramdisks: Ramdisks) -> bool {
    match node.spec.boot_interface() {
        BootInterface::RedfishVirtualMedia => boots_own_iso(node, ramdisks),
        BootInterface::Ipxe => !has_text(node, "deploy_ramdisk") && !boots_externally(node),
        BootInterface::Fake | BootInterface::Http => false,
    }
}

/// Checks everything that a plan depends on.
///
/// # Errors
/// The first [`Problem`].
pub fn check_plan(
    state: &State,
    node: &Node,
    plan: &Plan,
    ramdisks: Ramdisks,
) -> Result<(), Problem> {
    if let Some(pending) = node.pending_deployment() {
        check_request(state, node, &pending.spec, Some(ramdisks))?;
    }
    check_work(state, node, plan, node.deployment.as_ref().map(|it| &it.spec), Some(ramdisks))
}

/// Checks everything that a deployment would depend on, before it has a plan.
///
/// # Errors
/// The first [`Problem`].
pub fn check_request(
    state: &State,
    node: &Node,
    spec: &DeploymentSpec,
    ramdisks: Option<Ramdisks>,
) -> Result<(), Problem> {
    let plan = Plan::deploy(PlanId::new(Uuid::nil()), &spec.detected());
    check_bmc_for(state, node, &plan)?;
    check_work(state, node, &plan, Some(&spec.detected()), ramdisks)
}

fn check_work(
    state: &State,
    node: &Node,
    plan: &Plan,
    deployment: Option<&DeploymentSpec>,
    ramdisks: Option<Ramdisks>,
) -> Result<(), Problem> {
    if is_simulated(state, node, plan.kind) {
        return Ok(());
    }
    keys::check(node, plan, deployment)?;
    check_steps(node, plan)?;
    node.spec.apply_timeout()?;
    node.spec.boot_time()?;
    node.spec.shutdown_time()?;
    let installs = plan.steps.iter().any(|planned| planned.step == Step::RunInstaller);
    if [PlanKind::Deploy, PlanKind::Stage].contains(&plan.kind) && (installs || plan.uses_agent()) {
        check_deployment(node, deployment)?;
    } else if plan.kind == PlanKind::Deploy && plan.touches_machine() {
        BootRequest::of(&node.spec)?;
    }
    if let Some((deployment, ramdisks)) =
        deployment.zip(ramdisks).filter(|_| plan.kind == PlanKind::Deploy)
    {
        check_boot_files(node, deployment, ramdisks)?;
    }
    if !plan.uses_agent() {
        return Ok(());
    }
    check_agent(state, node, ramdisks)?;
    // A rescue or an inspection writes to no disk.
    if [PlanKind::Rescue, PlanKind::Inspect].contains(&plan.kind) {
        Ok(())
    } else {
        check_disks(node)
    }
}

/// Whether a plan is only simulated, as by Ironic's `fake` interfaces. This applies to a fake node
/// that has no agent to boot.
#[must_use]
pub fn is_simulated(state: &State, node: &Node, kind: PlanKind) -> bool {
    let is_fake = |kind| node.spec.interfaces.get(kind).is_some_and(|name| name == "fake");
    let is_chosen = match kind {
        PlanKind::Inspect => is_fake("inspect"),
        PlanKind::Rescue => is_fake("rescue"),
        PlanKind::Clean => node.spec.deploy_interface == Some(DeployInterface::Fake),
        PlanKind::Verify
        | PlanKind::Deploy
        | PlanKind::Undeploy
        | PlanKind::ManualClean
        | PlanKind::Adopt
        | PlanKind::Unrescue
        | PlanKind::Service
        | PlanKind::Stage
        | PlanKind::AbortService => return false,
    };
    node.spec.is_fake() && (is_chosen || !identity::queries::is_identifiable(state, node))
}

/// Refuses steps that the node's settings rule out.
fn check_steps(node: &Node, plan: &Plan) -> Result<(), Problem> {
    let problem = |reason, message| Err(Problem { reason, message });
    for step in plan.steps.iter().map(|planned| &planned.step) {
        let powers_off = matches!(step, Step::PowerOff(_) | Step::RunInstaller);
        if node.spec.disable_power_off && powers_off {
            return problem(
                Reason::PowerOffDisabled,
                format!("{step} powers the machine off, which disable_power_off forbids"),
            );
        }
        if step.name() == CLEAR_TPM
            && ![PlanKind::Clean, PlanKind::ManualClean].contains(&plan.kind)
        {
            let message =
                format!("{step} destroys the keys of the node's system; run it in a cleaning");
            return problem(Reason::StepsRefused, message);
        }
        if matches!(step, Step::CreateRaid | Step::CreateVolumes | Step::DeleteVolumes) {
            check_raid(node, *step != Step::DeleteVolumes)?;
        }
    }
    Ok(())
}

/// Checks that the node can have its RAID configured and, if it `creates`, that
/// `target_raid_config` can be built.
///
/// # Errors
/// The first [`Problem`].
pub fn check_raid(node: &Node, creates: bool) -> Result<(), Problem> {
    let unsupported = |message| Problem { reason: Reason::RaidUnsupported, message };
    let uses_controller = node.uses_raid_controller();
    if uses_controller && !node.spec.hardware_type().is_some_and(HardwareType::is_redfish) {
        return Err(unsupported("controller RAID needs hardware type redfish; for software RAID, set `controller` to `software`".to_owned()));
    }
    let Some(config) = node.spec.target_raid_config.as_ref().filter(|_| creates) else {
        return Ok(());
    };
    let kind = if uses_controller { RaidKind::Controller } else { RaidKind::Software };
    config.layout(kind).map(drop).map_err(|it| unsupported(format!("target_raid_config {it}")))
}

fn boots_externally(node: &Node) -> bool {
    node.spec.has_external_boot_server() == Ok(true)
}

fn names_iso(node: &Node) -> bool {
    ["deploy_iso", "redfish_deploy_iso"].iter().any(|key| has_text(node, key))
}

fn has_text(node: &Node, key: &str) -> bool {
    node.spec.driver_info.get(key).and_then(|value| value.as_str()).is_some_and(|it| !it.is_empty())
}

/// The remedy, if the node has no ramdisk. With `http` the DHCP server names what the machine
/// boots.
fn missing_ramdisk(node: &Node, ramdisks: Ramdisks) -> Option<&'static str> {
    match node.spec.boot_interface() {
        BootInterface::Fake | BootInterface::Http => None,
        BootInterface::RedfishVirtualMedia => {
            let has_own = ramdisks.network && !node.spec.network_data.is_empty();
            (!ramdisks.iso && !names_iso(node) && !has_own).then_some(
                "set `ramdisk_dir` in [http] or `deploy_iso` in [redfish] of the conductor's configuration, or set \
                 driver_info.deploy_iso",
            )
        }
        BootInterface::Ipxe => {
            let names_own = has_text(node, "deploy_kernel") && has_text(node, "deploy_ramdisk");
            (!ramdisks.network && !names_own && !boots_externally(node)).then_some(
                "set `ramdisk_dir` in [http] of the conductor's configuration, or set driver_info.deploy_kernel and \
                 driver_info.deploy_ramdisk. If your own boot server supplies the agent, set \
                 driver_info.external_boot_server=true",
            )
        }
    }
}

/// The checks that the ledger and the conductor make when a plan starts.
///
/// # Errors
/// The first [`Problem`].
pub fn check_order(
    state: &State,
    node: &Node,
    plan: &Plan,
    ramdisks: Option<Ramdisks>,
) -> Result<(), Problem> {
    check_bmc_for(state, node, plan)?;
    state.check_runbook(node, plan)?;
    network::rules::check_plan(state, node, plan)?;
    check_work(state, node, plan, node.deployment.as_ref().map(|it| &it.spec), ramdisks)
}
