//! The system that a rebuild replaces, as an agent's task describes it.

use serde::{Deserialize, Serialize};

use super::{Home, Place, Writer};
use crate::model::disks::Hints;
use crate::model::node::Disk;

/// The system that a rebuild replaces.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Replaced {
    /// The system's disk, and those of failed attempts since. Empty if they are not known.
    pub disks: Vec<Disk>,
    /// Whether an agent wrote it. An adopted system may be on any disk.
    pub was_written: bool,
}

impl Replaced {
    pub(super) fn home(&self) -> Home {
        let writer = if self.was_written { Writer::External } else { Writer::Adoption };
        let place = self.disks.last().cloned().map_or(Place::Unknown(writer), Place::Disk);
        Home::new(place, Hints::new())
    }
}
