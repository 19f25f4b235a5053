//! The subjects of a node's warnings.

use serde::{Deserialize, Serialize};

/// The topic of a warning. A node has at most one warning per topic. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// The BMC reports another machine.
    Machine,
    /// The idle timeout will not power the machine off.
    IdleTimeout,
    /// A disk other than the root disk has a config drive.
    ConfigDrive,
    /// The deploy ramdisk has no driver for a device.
    Drivers,
    /// The BMC will disable Secure Boot at the next start.
    SecureBoot,
    /// The deployment's user data or SSH keys will have no effect.
    FirstBoot,
    /// Only in data up to level 8: another lessee's system was overwritten without a cleaning.
    Handover,
    /// A disk has appeared since the last cleaning.
    UncleanedDisks,
    /// The machine may boot another system than the deployed one.
    Boot,
    /// The owner's project has chosen the deploy ramdisk.
    Ramdisk,
    /// The BMC's power state, or whether it responds, keeps changing.
    Flapping,
    /// A disk has left the machine, or was out of reach, before a cleaning could erase it.
    UnerasedDisks,
    /// The last survey lacks the system's disk.
    SystemDisk,
    /// The BMC rejects every password that it might have.
    Login,
}
