//! Chooses between [kexec](crate::boot::kexec) and a firmware boot, for previews and conductors.

use crate::boot::kexec::KexecPhase;
use crate::boot::{BootMode, BootRequest};
use crate::machine::State;
use crate::node::Node;
use crate::plan::{Plan, Step};

/// The only plug-in step that is known to leave the firmware alone.
const INJECT_FILES: &str = "inject_files";

/// The way in which a deployment starts its system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// By kexec, unless the agent cannot load the kernel or the system stays silent.
    Kexec,
    /// Through the firmware, for this reason.
    Firmware(FirmwareBoot),
}

/// A reason for a firmware boot that is known without the machine.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FirmwareBoot {
    #[error("driver_info.kexec was set after the order, or before the cluster was upgraded")]
    NotRecorded,
    #[error("the node has driver_info.kexec=false")]
    Forbidden,
    #[error("a rollout's canary tests the boot loader")]
    Canary,
    #[error("no agent runs until the system starts")]
    NoAgent,
    #[error("the deployment writes no config drive, through which the system would report")]
    NoConfigDrive,
    #[error("the node's conductor has no [http] that serves plain HTTP for the system's report")]
    NotServed,
    #[error("kexec is supported only on x86_64, and the machine is {0}")]
    Architecture(String),
    #[error("Secure Boot is requested, and only the firmware can enforce it")]
    SecureBoot,
    #[error("the system needs another boot mode than the one in which the agent runs")]
    BootMode,
    #[error("bootc_tpm2_luks seals the disk's key to the measurements of a firmware boot")]
    SealedKey,
    #[error("step {0} may leave changes that only the firmware applies")]
    Step(String),
    #[error("the ports move to a tenant network, which the agent must not reach")]
    TenantNetwork,
    #[error("the system is a project's, and must not read what the agent leaves in memory")]
    Project,
}

impl Start {
    /// The sentence for a preview or a step.
    #[must_use]
    pub fn note(&self) -> String {
        match self {
            Self::Kexec => "kexec: the agent starts the system. If it cannot load the kernel, or \
                            the system stays silent, the firmware boots it"
                .to_owned(),
            Self::Firmware(reason) => firmware_note(reason),
        }
    }
}

/// The note for any reason to boot through the firmware after all.
#[must_use]
pub fn firmware_note(reason: &dyn std::fmt::Display) -> String {
    format!("firmware boot: {reason}")
}

/// The start of the system that `plan` deploys on the node. `None` if nobody has asked for kexec.
/// `http_url` is that of the node's conductor, and `agent_mode` the mode in which the agent has
/// booted, once that is known.
#[must_use]
pub fn start(
    state: &State,
    node: &Node,
    plan: &Plan,
    http_url: Option<&str>,
    agent_mode: Option<BootMode>,
) -> Option<Start> {
    let reason = match state.kexec(node.id) {
        None => Some(node.spec.kexec().ok()??.then_some(FirmwareBoot::NotRecorded)?),
        Some(_) if node.spec.kexec() == Ok(Some(false)) => Some(FirmwareBoot::Forbidden),
        Some(KexecPhase::Canary) => Some(FirmwareBoot::Canary),
        Some(_) => of_plan(plan).or_else(|| of_machine(state, node, agent_mode)).or_else(|| {
            (!http_url.is_some_and(|it| it.starts_with("http://")))
                .then_some(FirmwareBoot::NotServed)
        }),
    };
    Some(reason.map_or(Start::Kexec, Start::Firmware))
}

fn of_plan(plan: &Plan) -> Option<FirmwareBoot> {
    let has = |step: Step| plan.steps.iter().any(|it| it.step == step);
    if !has(Step::TearDownAgent) || !has(Step::BootInstance) {
        return Some(FirmwareBoot::NoAgent);
    }
    let reason = plan.steps.iter().find_map(|it| of_step(&it.step));
    reason.or_else(|| (!has(Step::WriteConfigdrive)).then_some(FirmwareBoot::NoConfigDrive))
}

fn of_step(step: &Step) -> Option<FirmwareBoot> {
    let is_plugin = step.requested().is_some_and(|it| it.step != INJECT_FILES);
    if step.network().is_some() {
        Some(FirmwareBoot::TenantNetwork)
    } else if matches!(step, Step::PowerOff(_)) {
        Some(FirmwareBoot::NoAgent)
    } else if is_plugin || matches!(step, Step::Firmware(_) | Step::RunPlaybook) {
        Some(FirmwareBoot::Step(step.to_string()))
    } else {
        None
    }
}

fn of_machine(state: &State, node: &Node, agent_mode: Option<BootMode>) -> Option<FirmwareBoot> {
    let bootc = node.deployment.as_ref().and_then(|it| it.spec.bootc.as_ref());
    let architecture =
        crate::order::queries::readiness::image::architecture(node, node.inventory.as_deref());
    if !["", "x86_64", "amd64"].contains(&architecture) {
        Some(FirmwareBoot::Architecture(architecture.to_owned()))
    } else if agent_mode.zip(node.machine.boot_mode).is_some_and(|it| it.0 != it.1) {
        Some(FirmwareBoot::BootMode)
    } else if BootRequest::of(&node.spec).is_ok_and(|it| it.secure_boot == Some(true)) {
        Some(FirmwareBoot::SecureBoot)
    } else if bootc.is_some_and(|it| it.tpm2_luks) {
        Some(FirmwareBoot::SealedKey)
    } else if !node.spec.lessee.is_empty() || state.project_of_sources(node).is_some() {
        Some(FirmwareBoot::Project)
    } else {
        None
    }
}
