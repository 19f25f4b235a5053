//! Volume connectors and targets.

use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Event, State, Subject};
use crate::resource::Edit;
use crate::resource::volume::{VolumeConnectorSpec, VolumeTargetSpec};

pub(crate) fn connector(state: &State, edit: &Edit<VolumeConnectorSpec>) -> Decision {
    if !state.volume_connectors.check(edit)? {
        return Ok(Vec::new());
    }
    let event = match edit {
        Edit::Create { spec, .. } => {
            known(state, spec.node)?;
            Event::VolumeConnectorCreated { spec: spec.clone() }
        }
        Edit::Update { spec, .. } => Event::VolumeConnectorUpdated { spec: spec.clone() },
        Edit::Delete { .. } => Event::VolumeConnectorDeleted {},
    };
    Ok(vec![(Subject::VolumeConnector(edit.id()), event)])
}

pub(crate) fn target(state: &State, edit: &Edit<VolumeTargetSpec>) -> Decision {
    if !state.volume_targets.check(edit)? {
        return Ok(Vec::new());
    }
    let event = match edit {
        Edit::Create { spec, .. } => {
            known(state, spec.node)?;
            Event::VolumeTargetCreated { spec: spec.clone() }
        }
        Edit::Update { spec, .. } => Event::VolumeTargetUpdated { spec: spec.clone() },
        Edit::Delete { .. } => Event::VolumeTargetDeleted {},
    };
    Ok(vec![(Subject::VolumeTarget(edit.id()), event)])
}
