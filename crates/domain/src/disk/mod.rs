//! A machine's disks: which of them gets the system, which are protected, and how they are erased.
//!
//! The machine is the source of truth. Each boot makes a [`survey`], whose rules give every disk its
//! fate; an older survey only informs a preview. [`DiskHints`] name disks as Ironic's do. A node
//! remembers its system's disk from a write until an [`erasure`].

mod controller_raid;
pub mod erasure;
pub(crate) mod fold;
mod hint;
mod policy;
pub mod queries;
mod raid;
mod raid_layout;
mod rules;
pub mod selection;
pub mod survey;

pub use self::controller_raid::{ApplyRaid, RaidVolume, VolumeRequest, Volumes};
pub use self::hint::DiskHints;
pub use self::policy::DiskPolicy;
pub use self::raid::{
    LogicalDisk, Max, RaidArray, RaidConfig, RaidController, RaidLevel, RaidSize,
};
pub use self::raid_layout::{RaidEntry, RaidError, RaidKind, RaidLayout};
