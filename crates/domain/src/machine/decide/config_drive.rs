//! Records a config drive that a member has sealed again.

use super::decision::Decision;
use super::guards::versioned;
use crate::machine::{Event, State, Subject};
use crate::model::node::{ConfigDrive, DriveHolder};

/// Does nothing if the drive is gone by now, or is sealed like this already.
pub(super) fn reseal(
    state: &State,
    holder: DriveHolder,
    node_version: u64,
    drive: &ConfigDrive,
) -> Decision {
    if state.config_drive(holder).is_none_or(|it| it == drive) {
        return Ok(Vec::new());
    }
    let config_drive = Box::new(drive.clone());
    Ok(vec![match holder {
        DriveHolder::Node(id, slot) => {
            versioned(state, id, Some(node_version))?;
            (Subject::Node(id), Event::ConfigDriveResealed { slot, config_drive })
        }
        DriveHolder::Rollout(id) => {
            (Subject::Rollout(id), Event::RolloutDriveResealed { config_drive })
        }
    }])
}
