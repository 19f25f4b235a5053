//! Public items of 0.3.0, in terms of today's rules.

use serde::{Deserialize, Serialize};

use super::account::disks_of;
use super::identity::missing;
use super::{Home, Place, Shortfall, Survey, Writer};
use crate::model::disks::Hints;
use crate::model::erasure::{Medium, Outcome};
use crate::model::node::Disk;

/// The system that a rebuild replaces.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Replaced {
    /// The system's disk, and those of failed attempts since. Empty if they are not known.
    pub disks: Vec<Disk>,
    /// Whether a deployment wrote it. An adopted system may be on any disk.
    pub was_written: bool,
}

impl Replaced {
    /// The indexes of its disks in the survey.
    #[must_use]
    pub fn find(&self, earlier: &[Disk], survey: &Survey) -> Vec<usize> {
        let gone = missing(earlier, &survey.plain_disks());
        let find = |home: Home| home.find(survey, &gone, &Shortfall::default());
        if self.disks.is_empty() {
            return find(self.home()).into_iter().collect();
        }
        let places = self.disks.iter().cloned().map(Place::Disk);
        places.filter_map(|place| find(Home::new(place, Hints::new()))).collect()
    }

    /// The disk that was written last.
    pub(super) fn home(&self) -> Home {
        let writer = if self.was_written { Writer::External } else { Writer::Adoption };
        let place = self.disks.last().cloned().map_or(Place::Unknown(writer), Place::Disk);
        Home::new(place, Hints::new())
    }
}

/// The entries that a report lacks for the `known` disks. Those of `accepted` were missing from the
/// start, and the operator has accepted that.
#[must_use]
pub fn account_for(known: &[Disk], accepted: &[Disk], media: &[Medium]) -> Vec<Medium> {
    // A drive that has no capacity gets one when it is unlocked.
    let known: Vec<_> = known.iter().filter(|it| it.size_bytes > 0).cloned().collect();
    let entry = |disk: &Disk| {
        let (outcome, note) = if accepted.contains(disk) {
            (Outcome::Skipped, "it is missing, and properties.expected_disks allows that")
        } else {
            (Outcome::Failed, "it has disappeared; check the disk and its cable")
        };
        Medium::of(disk).with(outcome, note)
    };
    missing(&known, &disks_of(media)).iter().map(entry).collect()
}
