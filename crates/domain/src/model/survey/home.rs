//! The system's disk, which a node remembers from a write until an erasure.

use serde::{Deserialize, Serialize};

use crate::model::disks::{Hints, selected};
use crate::model::node::Disk;

/// The disk of the system that was last put on a machine. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Home {
    /// The disk.
    pub place: Place,
    /// The root device hints of the system's deployment.
    #[serde(default, skip_serializing_if = "Hints::is_empty")]
    pub hints: Hints,
}

/// What is known of the system's disk. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Place {
    /// The disk, as the boot that wrote it described it.
    Disk(Disk),
    /// The writer has not reported the disk.
    Unknown(Writer),
}

/// What has put a system on a machine. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Writer {
    /// Bessemer's agent.
    Agent,
    /// Another program of a deployment: ironic-python-agent, an installer, a playbook or a plug-in.
    External,
    /// Something else, before the node adopted the system.
    Adoption,
}

impl Home {
    /// The record of a system that was deployed or adopted with these hints.
    #[must_use]
    pub const fn new(place: Place, hints: Hints) -> Self {
        Self { place, hints }
    }

    /// The disk, if it is known.
    #[must_use]
    pub const fn disk(&self) -> Option<&Disk> {
        match &self.place {
            Place::Disk(disk) => Some(disk),
            Place::Unknown(_) => None,
        }
    }

    /// Whether the hints ask for no other disk, whatever they select in this boot. `decide` calls
    /// this, so a change needs a feature level.
    #[must_use]
    pub fn is_meant_by(&self, hints: &Hints) -> bool {
        let selects = |disk| !selected(hints, std::slice::from_ref(disk)).is_empty();
        hints.is_empty() || *hints == self.hints || self.disk().is_some_and(selects)
    }
}
