//! Observations of a machine, reported by conductors and agent lookups.

use serde::{Deserialize, Serialize};

use crate::bmc::login::LoginReport;
use crate::boot::SeenBoot;
use crate::boot::kexec::KexecPhase;
use crate::deployment::ImageChecksum;
use crate::disk::erasure::Erasure;
use crate::disk::survey::{Assignment, RootVolume, Survey};
use crate::fitness::PartCounts;
use crate::identity::{MachineHealth, SystemIdentity};
use crate::inspection::Disk;
use crate::model::Topic;
use crate::model::ids::{CommandId, PlanId};

/// An observation of a machine by a conductor or an agent lookup. The names are stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum Observation {
    /// The identity that the BMC reports.
    BmcIdentity(SystemIdentity),
    /// The parts that the agent has found, and the BMC's health with its cause, at the end of a
    /// cleaning.
    Fitness { parts: Option<PartCounts>, health: Option<(MachineHealth, Option<String>)> },
    /// The identity that the bound agent reports.
    AgentIdentity(SystemIdentity),
    /// The idle agent does not answer at its timeout, so the machine may run something else.
    IdleAgentLost,
    /// A machine that a backup records as unused was powered off, and its disks are empty.
    Vacant,
    /// The disk that the agent has chosen for the deployment.
    RootDisk(Disk),
    /// The other disks that have a config drive.
    OtherConfigDrives(Vec<Disk>),
    /// The free machine has a disk with contents that no cleaning has erased.
    UsedDiskAdded,
    /// The digest that the deployment's checksum file lists.
    SourceChecksum(ImageChecksum),
    /// The result of the running erase step of this plan.
    Erased(PlanId, Erasure),
    /// The storage and network devices for which the agent has no driver.
    MissingDrivers(Vec<String>),
    /// The BMC accepted the request to disable Secure Boot, but still reports it as enabled.
    SecureBootDeferred,
    /// A step's finding about its result.
    StepNote {
        /// The step's plan.
        plan: PlanId,
        /// The step's index in the plan.
        index: usize,
        /// The finding.
        note: String,
    },
    /// A random secret for the URLs of a deployment or, without one, of the deploy ramdisk.
    UrlSecret { deployment: Option<CommandId>, secret: String },
    /// A move of the ports outside of a plan has ended.
    NetworkMoved {
        /// The move.
        id: CommandId,
        /// The cause, if it failed.
        failure: Option<String>,
    },
    /// The machine's disks, as the agent of this boot has found them.
    Surveyed {
        survey: Survey,
        /// The disks of earlier surveys that it lacks, and that were not erased.
        missing: Vec<Disk>,
        /// The fate of each disk in the running order; empty if that changes none.
        fates: Vec<Assignment>,
    },
    /// The controller volume with `is_root_volume`, or `None` once it is deleted.
    RootVolume(Option<Box<RootVolume>>),
    /// A warning about the node, or `None` if its cause is gone.
    Warning(Topic, Option<String>),
    /// A step of this plan is about to change the deployed system's power or boot settings.
    Interrupting(PlanId),
    /// The BMC has refused the call that this plan announced, which was the first of its kind.
    InterruptionRefused(PlanId),
    /// A step needs more time, because it boots the machine or its BMC is slow.
    StepNeedsTime {
        /// The step's plan.
        plan: PlanId,
        /// The step's index in the plan.
        index: usize,
        /// The time that the step needs from now on.
        seconds: u32,
    },
    /// The path of the BMC's system that is the machine, if the node names none.
    SystemChosen(String),
    /// The mode in which the agent has just booted.
    BootSeen(SeenBoot),
    /// The kexec of this deployment has reached a phase.
    Kexec(CommandId, KexecPhase),
    /// A change of the BMC's password, or a login that is in doubt, has advanced.
    Login(LoginReport),
}

/// The start of the note of a step that could not read its result back. The text is stored format.
pub const NOT_VERIFIED: &str = "not verified: ";

/// The start of the note of a canary that has not reported its boot. The text is stored format.
pub const NO_BOOT_REPORT: &str = "not verified: no boot report: ";

/// The note of a step that has verified an update. The text is stored format.
#[must_use]
pub fn updated_note(component: &str, version: &str) -> String {
    format!("updated to {component} {version}")
}
