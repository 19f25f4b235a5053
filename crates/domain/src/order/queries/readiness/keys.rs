//! Rejects a plan if the node has an unsupported key that would affect that plan in Ironic, or if the
//! plan writes disks and a key only resembles a protection.

use crate::boot::BootInterface;
use crate::deployment::DeploymentSpec;
use crate::model::{Problem, Reason};
use crate::node::{Node, key_findings};
use crate::plan::{Plan, PlanKind, Step};

pub(super) fn check(
    node: &Node,
    plan: &Plan,
    deployment: Option<&DeploymentSpec>,
) -> Result<(), Problem> {
    if plan.steps.iter().any(|planned| planned.step == Step::BootRamdisk) {
        node.spec.boots_ramdisk_once()?;
    }
    if plan.steps.iter().any(|planned| planned.step.may_write())
        && let Some(miss) = node.spec.near_misses().next()
    {
        return Err(Problem::new(Reason::UnsupportedKey, miss.to_string()));
    }
    let is_relevant = |key: &str| changes(key, node, plan, deployment);
    let mut findings = key_findings(&node.spec).into_iter();
    match findings.find(|it| it.unsupported.as_deref().is_some_and(is_relevant)) {
        Some(finding) => Err(Problem::new(Reason::UnsupportedKey, finding.problem.message)),
        None => Ok(()),
    }
}

/// A key that is not listed here changes every plan that boots the machine.
fn changes(key: &str, node: &Node, plan: &Plan, deployment: Option<&DeploymentSpec>) -> bool {
    let deploys = [PlanKind::Deploy, PlanKind::Stage].contains(&plan.kind);
    let deployed = deployment.filter(|_| deploys);
    let cleans = [PlanKind::Clean, PlanKind::ManualClean].contains(&plan.kind);
    let boots = plan.uses_agent() || (deploys && plan.touches_machine());
    let has_step = |interface: &str| plan.steps.iter().any(|it| it.step.interface() == interface);
    let prefix = key.split('_').next().unwrap_or_default();
    match (prefix, key) {
        // For other hardware types, for steps that do not exist, or for how the BMC is reached.
        ("drac" | "ilo" | "irmc" | "ibmc" | "xclarity" | "snmp" | "console" | "vendor", _)
        | (
            _,
            "redfish_tls_minimum_version" | "redfish_tls_ciphers" | "ipmi_disable_boot_timeout",
        ) => false,
        ("agent", _) => key == "agent_verify_ca" && plan.uses_agent(),
        ("rescue" | "rescuing", _) | (_, "redfish_rescue_iso") => plan.kind == PlanKind::Rescue,
        ("inspect" | "inspection", _) => plan.kind == PlanKind::Inspect,
        ("servicing", _) => plan.kind == PlanKind::Service && boots,

        ("cleaning", _) => cleans && boots,
        ("image", _) => deployed.is_some_and(|it| it.image.is_some()),
        ("ramdisk", _) => deployed.is_some_and(|it| it.boot_iso.is_some()),
        (_, "disk_label") => deployed.is_some_and(|it| it.partitions.is_some()),
        ("provisioning" | "network" | "storage", _) => deploys && boots,
        ("bios" | "firmware" | "raid", _) => has_step(prefix),
        ("pxe", _) => boots && node.spec.boot_interface() == BootInterface::Ipxe,
        ("config" | "vmedia", _) => boots && node.spec.boot_interface().is_virtual_media(),
        ("ipmi", _) => boots && node.spec.driver == prefix,
        _ => boots,
    }
}
