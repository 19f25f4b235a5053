//! The reliability of the recorded power state, from feature level 7.

use super::NodeChange;
use crate::machine::Event;
use crate::model::FeatureLevel;

/// After a restore, the recorded state may be the backup's until the next reading is recorded.
pub(super) fn fold(is_from_backup: &mut bool, change: &NodeChange<'_>) {
    let is_released = matches!(change.event(), Event::HoldReleased { .. });
    *is_from_backup |= is_released && change.level >= FeatureLevel::RECORDS_SYSTEMS;
    *is_from_backup &= change.power_state().is_none();
}
