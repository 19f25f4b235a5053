//! Creates, updates and deletes ports.

use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{NodeId, PortId, PortgroupId};
use crate::model::{Invalid, RequestError, json_limits};
use crate::network::port::{Port, PortChange, PortSpec};

pub(crate) fn create(state: &State, id: PortId, spec: &PortSpec) -> Decision {
    known(state, spec.node)?;
    state.ports.check_new(id, spec)?;
    check_group(state, id, spec)?;
    Ok(vec![(Subject::Port(id), Event::PortCreated { spec: Box::new(spec.clone()) })])
}

pub(crate) fn update(
    state: &State,
    id: PortId,
    expected: Option<u64>,
    changes: &[PortChange],
) -> Decision {
    let before = &state.ports.existing(id)?.spec;
    let mut spec = before.clone();
    changes.iter().for_each(|change| change.apply(&mut spec));
    if !state.ports.check_change(id, expected, &spec)? {
        return Ok(Vec::new());
    }
    check_group(state, id, &spec)?;
    json_limits::check_change("spec.extra", &before.extra, &spec.extra)?;
    Ok(vec![(Subject::Port(id), Event::PortUpdated { spec: Box::new(spec) })])
}

pub(crate) fn delete(state: &State, id: PortId) -> Decision {
    state.ports.existing(id)?;
    Ok(vec![(Subject::Port(id), Event::PortDeleted {})])
}

/// The ports that form a group.
pub(crate) fn members(
    state: &State,
    node: NodeId,
    group: PortgroupId,
) -> impl Iterator<Item = &Port> {
    state.ports.of(node).filter(move |port| port.spec.portgroup == Some(group))
}

/// The ports of a group form one link, so they must share a node and a physical network.
fn check_group(state: &State, id: PortId, spec: &PortSpec) -> Result<(), RequestError> {
    let Some(group) = spec.portgroup else { return Ok(()) };
    let found = state.portgroups.get(group).filter(|found| found.spec.node == spec.node);
    let Some(found) = found else {
        let reason = "is not a port group of the port's node";
        return Err(Invalid::new("spec.portgroup_id", &group.to_string(), reason).into());
    };
    let other = members(state, spec.node, group).find(|port| port.id != id);
    let network = match other {
        Some(port) => &port.spec.physical_network,
        None if found.spec.physical_network.is_empty() => return Ok(()),
        None => &found.spec.physical_network,
    };
    if *network == spec.physical_network {
        return Ok(());
    }
    let reason = format!("is not that of port group {group}, which is `{network}`");
    Err(Invalid::new("spec.physical_network", &spec.physical_network, reason).into())
}
