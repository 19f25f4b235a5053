//! The parts of a BMC's tree that change only with its firmware. Remembering them saves requests.
//!
//! No state of the machine is kept here: power, identity, boot settings and media are always read.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use super::resource::Resource;
use crate::SystemInfo;
use crate::profile::Profile;

/// Another tool may update the firmware.
const AGE_MAX: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct Layout {
    since: Option<Instant>,
    /// The service root and `ActionInfo` resources, by path.
    pub(super) resources: HashMap<String, Resource>,
    /// The path of the only system that can boot, for a node that has recorded none yet.
    pub(super) only_system: Option<String>,
    systems: HashMap<String, SystemLayout>,
}

#[derive(Default)]
pub(super) struct SystemLayout {
    identity: SystemInfo,
    pub(super) profile: Option<&'static Profile>,
    /// The paths of the virtual drives. Empty if they are not known.
    pub(super) drives: Vec<String>,
    /// The paths of the GPU baseboards, once the systems have been listed.
    pub(super) baseboards: Option<Vec<String>>,
}

impl Layout {
    /// The layout, which is emptied when it is too old.
    pub(super) fn current(&mut self) -> &mut Self {
        if self.since.is_none_or(|since| since.elapsed() > AGE_MAX) {
            *self = Self { since: Some(Instant::now()), ..Self::default() };
        }
        self
    }

    /// The part for a system. Another machine at the same address empties the whole layout.
    pub(super) fn of(&mut self, system: &Resource) -> &mut SystemLayout {
        let identity = super::system::identity(system);
        if self.systems.get(&system.path).is_some_and(|known| known.identity != identity) {
            *self = Self::default();
        }
        let known = self.current().systems.entry(system.path.clone()).or_default();
        known.identity = identity;
        known
    }
}
