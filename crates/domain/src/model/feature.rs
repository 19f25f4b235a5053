//! The features that a cluster may use while its members run different versions.
//!
//! An older member stops at a command that it does not know, and diverges if it decides one
//! differently. The state therefore holds a level that every member supports, and a command that
//! needs a higher one is rejected until the last member is upgraded.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A set of commands and rules. Each level includes the lower ones.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The highest level that this version supports. Levels 1 to 7 are released and closed: a new
    /// command, field, rule or log encoding needs a higher one, even if it only accepts more.
    pub const SUPPORTED: Self = Self(8);

    /// The first release decided every command that it knew at any level, and so must a replay.
    pub(crate) const FIRST_RELEASE: Self = Self(4);

    /// From this level, a retry is rejected when its first outcome may be forgotten.
    pub(crate) const REFUSES_LATE_REPEATS: Self = Self(2);

    /// From this level, large entries of the log are compressed.
    pub const COMPRESSES_ENTRIES: Self = Self(3);

    /// From this level, indicators and virtual media can be set, and allocations changed.
    pub(crate) const MANAGES: Self = Self(4);

    /// From this level, a machine's identity and boot settings are recorded, and operators can
    /// change the latter.
    pub const RECORDS_MACHINES: Self = Self(5);

    /// From this level, size and nesting limits apply to the result of a change.
    pub(crate) const LIMITS_RESULTS: Self = Self(5);

    /// From this level, deployments can use Glance, config drive files, the agent's own steps, and
    /// every `ramdisk` source with iPXE and virtual media.
    pub const EXTENDS_DEPLOYMENTS: Self = Self(5);

    /// From this level, the state holds the site's settings, hosts, tokens and image names.
    pub const HOLDS_SITE: Self = Self(6);

    /// From this level, the site's erase priorities are part of the state.
    pub const CONFIGURES_CLEANING: Self = Self(5);

    /// From this level, nodes, templates and inspection rules can have all the fields that Ironic's
    /// have.
    pub const MATCHES_IRONIC: Self = Self(5);

    /// From this level, agents can be kept between plans or booted early, and images can be staged.
    pub const SAVES_BOOTS: Self = Self(5);

    /// From this level, the state has the checkpoints of running steps, and the reasons of failed
    /// ones.
    pub(crate) const RECORDS_PROGRESS: Self = Self(6);

    /// From this level, one command can clean a node and deploy it.
    pub(crate) const CHAINS_DEPLOYMENTS: Self = Self(6);

    /// From this level, a plan fails at its start if another node has the same BMC.
    pub(crate) const REFUSES_SHARED_BMCS: Self = Self(6);
    /// From this level, orders are bound to their machine, occupant, disks and content.
    pub const BINDS_ORDERS: Self = Self(6);

    /// From this level, the results of steps and erasures are recorded, and cleaning runs runbooks.
    pub const OBSERVES_RESULTS: Self = Self(6);

    /// From this level, switch ports are moved, and inspections record them.
    pub const MOVES_PORTS: Self = Self(6);

    /// From this level, an order that follows a preview carries typed values for `decide` to
    /// compare.
    pub const COMPARES_VALUES: Self = Self(7);

    /// From this level, agents' surveys are recorded, and an order is held to its preview's fates.
    pub const SURVEYS_DISKS: Self = Self(7);

    /// From this level, each order is an operation with a result.
    pub const RECORDS_OPERATIONS: Self = Self(7);

    /// From this level, orders are decided by the system that is on the machine.
    pub const RECORDS_SYSTEMS: Self = Self(7);

    /// From this level, one node holds each machine, and the others are marked as duplicates.
    pub const ASSIGNS_MACHINES: Self = Self(7);

    /// From this level, an order can be conditional on its node's allocation.
    pub const CHECKS_ALLOCATIONS: Self = Self(7);

    /// From this level, a conductor can move a step's deadline.
    pub const EXTENDS_DEADLINES: Self = Self(7);

    /// From this level, the isolation of tenants is an invariant, and orders record their project.
    pub const ISOLATES_TENANTS: Self = Self(7);

    /// From this level, the ledger's time can be set back to that of the clocks.
    pub const CORRECTS_CLOCK: Self = Self(7);

    /// From this level, the stream can be trimmed, backups compressed and flapping BMCs damped.
    pub const BOUNDS_STORAGE: Self = Self(7);

    /// From this level, allocations come in groups, expire, and name the condition that failed.
    pub const ALLOCATES_GROUPS: Self = Self(7);

    /// From this level, a rollout has one image for each architecture, however that is known.
    pub const PINS_ARCHITECTURES: Self = Self(7);

    /// From this level, nothing changes the machine of a node that has `observe_only`.
    pub const OBSERVES_ONLY: Self = Self(7);

    /// A restore remembers the last rotation of the site's authority.
    pub const REMEMBERS_ROTATIONS: Self = Self(7);

    /// From this level, a project's oldest failed allocation makes room for a new one.
    pub(crate) const DROPS_FAILED_ALLOCATIONS: Self = Self(8);

    /// From this level, a node remembers its system's disk, and counts its missing disks.
    pub const COUNTS_DISKS: Self = Self(8);

    /// From this level, each write is labelled with the node's tenure.
    pub const LABELS_WRITES: Self = Self(8);

    /// From this level, an erasure that is listed before a deletion of volumes runs before it.
    pub(crate) const ERASES_BEFORE_DELETION: Self = Self(8);

    /// From this level, the outcome of a refused command has its cause.
    pub const RECORDS_CAUSES: Self = Self(8);

    /// From this level, ended allocations leave the subjects that conductors follow.
    pub(crate) const FORGETS_ALLOCATIONS: Self = Self(8);

    /// From this level, a host's reboot record decides the drain of its conductor.
    pub const DERIVES_DRAINS: Self = Self(8);

    /// From this level, conductors derive the installer's kernel and root's keys from a request.
    pub const STORES_REQUESTS: Self = Self(8);

    /// From this level, an installer gets its disk from the disk plan.
    pub const PLANS_INSTALLATIONS: Self = Self(8);

    /// From this level, a system that does not report its boot stays on.
    pub(crate) const KEEPS_SILENT_SYSTEMS: Self = Self(8);

    /// From this level, config drives can be sealed.
    pub const SEALS_CONFIG_DRIVES: Self = Self(8);

    /// From this level, a rollout can give each node its own network data.
    pub const COPIES_NETWORK_DATA: Self = Self(8);

    /// From this level, the state has the machines' firmware values, and conductors poll them.
    pub const TRACKS_FIRMWARE: Self = Self(8);

    /// From this level, a rollout can run runbooks, limit by keys, and wait for releases.
    pub const SCHEDULES_ROLLOUTS: Self = Self(8);

    /// From this level, a deployed system can be started by kexec.
    pub const STARTS_BY_KEXEC: Self = Self(8);

    /// Whether this is the level of clusters that predate feature levels.
    pub(crate) const fn is_first(&self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
