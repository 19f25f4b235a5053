//! Keeps a conductor drained for as long as its host has a reboot record.
//!
//! One command changes both, so no request can come between them. An operator's own drain outlasts
//! the record, and an operator's `resume` ends the record too.

use crate::conductor;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::ids::ConductorId;
use crate::site::{Host, HostState, Reboot, Site};

/// The drains that follow from the records that `site` has gained or lost.
pub(crate) fn drains(state: &State, site: &mut Site) -> Decision {
    let mut events = Vec::new();
    for (id, before) in &state.site.hosts {
        let name = ConductorId::try_new(&Host::name(*id))?;
        let Some((host, known)) = site.hosts.get_mut(id).zip(state.conductor(&name)) else {
            continue;
        };
        match (before.reboot, &mut host.reboot) {
            (None, Some(reboot)) => {
                reboot.was_drained = known.draining;
                events.extend(conductor::decide::drain(state, &name, false)?);
            }
            (Some(reboot), None) if !reboot.was_drained && host.state == HostState::Active => {
                events.extend(conductor::decide::resume(state, &name)?)
            }
            _ => {}
        }
    }
    Ok(events)
}

/// Adds the change of the record to the events of an operator's `drain` or `resume`.
pub(crate) fn by_operator(
    state: &State,
    name: &ConductorId,
    drains: bool,
    mut events: Vec<(Subject, Event)>,
) -> Vec<(Subject, Event)> {
    let mut site = Site::clone(&state.site);
    if let Some(id) = state.site.hosts.keys().find(|id| Host::name(**id) == name.as_str())
        && let Some(host) = site.hosts.get_mut(id)
    {
        host.reboot = host.reboot.filter(|_| drains).map(|it| Reboot { was_drained: true, ..it });
    }
    let changes = state.site.changes_to(&site).into_iter().map(Box::new);
    events.extend(changes.map(|change| (Subject::Cluster, Event::SiteChanged { change })));
    events
}
