//! The reliability of the recorded power state.

use crate::machine::Event;
use crate::machine::record::NodeChange;

/// After a restore, the recorded state may be the backup's until the next reading is recorded.
pub(crate) fn fold(is_from_backup: &mut bool, change: &NodeChange<'_>) {
    *is_from_backup |= matches!(change.event(), Event::HoldReleased { .. });
    *is_from_backup &= change.power_state().is_none();
}
