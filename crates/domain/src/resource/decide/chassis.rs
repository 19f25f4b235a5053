//! Chassis.

use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::Invalid;
use crate::resource::Edit;
use crate::resource::chassis::ChassisSpec;

pub(crate) fn decide(state: &State, edit: &Edit<ChassisSpec>) -> Decision {
    if !state.chassis.check(edit)? {
        return Ok(Vec::new());
    }
    let event = match edit {
        Edit::Create { spec, .. } => Event::ChassisCreated { spec: spec.clone() },
        Edit::Update { spec, .. } => Event::ChassisUpdated { spec: spec.clone() },
        Edit::Delete { id } => {
            if let Some(node) = state.nodes().find(|node| node.spec.chassis == Some(*id)) {
                let reason =
                    format!("has node {}; remove the node from the chassis first", node.label());
                return Err(Invalid::new("chassis", &id.to_string(), reason).into());
            }
            Event::ChassisDeleted {}
        }
    };
    Ok(vec![(Subject::Chassis(edit.id()), event)])
}
