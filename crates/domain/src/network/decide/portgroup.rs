//! Port groups.

use super::port::members;
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Event, State, Subject};
use crate::model::ids::PortgroupId;
use crate::model::{Invalid, RequestError};
use crate::network::port::PortSpec;
use crate::network::portgroup::PortgroupSpec;
use crate::resource::Edit;

pub(crate) fn decide(state: &State, edit: &Edit<PortgroupSpec>) -> Decision {
    if !state.portgroups.check(edit)? {
        return Ok(Vec::new());
    }
    let (event, moved) = match edit {
        Edit::Create { spec, .. } => {
            known(state, spec.node)?;
            (Event::PortgroupCreated { spec: spec.clone() }, Vec::new())
        }
        Edit::Update { id, spec, .. } => {
            (Event::PortgroupUpdated { spec: spec.clone() }, moved_ports(state, *id, spec)?)
        }
        Edit::Delete { id } => {
            check_empty(state, *id)?;
            (Event::PortgroupDeleted {}, Vec::new())
        }
    };
    let mut events = vec![(Subject::Portgroup(edit.id()), event)];
    events.extend(moved);
    Ok(events)
}

/// Propagates a change of a group's physical network to its ports.
fn moved_ports(state: &State, id: PortgroupId, to: &PortgroupSpec) -> Decision {
    let network = &to.physical_network;
    if state.portgroups.existing(id)?.spec.physical_network == *network {
        return Ok(Vec::new());
    }
    let ports = members(state, to.node, id).filter(|it| it.spec.physical_network != *network);
    let moved = ports.map(|port| {
        let spec = PortSpec { physical_network: network.clone(), ..port.spec.clone() };
        (Subject::Port(port.id), Event::PortUpdated { spec: Box::new(spec) })
    });
    Ok(moved.collect())
}

fn check_empty(state: &State, id: PortgroupId) -> Result<(), RequestError> {
    let node = state.portgroups.existing(id)?.spec.node;
    let Some(port) = members(state, node, id).next() else { return Ok(()) };
    let reason = format!("has port {}; remove the port from the group first", port.spec.address);
    Err(Invalid::new("portgroup", &id.to_string(), reason).into())
}
