//! The ports and switch links that an inspection has found.

use std::collections::BTreeSet;

use crate::machine::{Event, State, Subject};
use crate::network::port::PortSpec;
use crate::network::{check_link_text, heard_link};
use crate::node::Node;
use crate::plan::Inspected;

/// Creates ports for the unused addresses, and fills empty links. A link is never overwritten.
pub(crate) fn record(state: &State, node: &Node, inspected: &Inspected) -> Vec<(Subject, Event)> {
    let linked = |spec: &PortSpec| {
        let is_open = spec.local_link_connection.is_empty();
        let link = heard_link(&inspected.inventory, spec.address).filter(|_| is_open)?;
        // An agent can report any text as its neighbour.
        check_link_text(&link).ok()?;
        Some(Box::new(PortSpec { local_link_connection: link.into(), ..spec.clone() }))
    };
    let mut events = Vec::new();
    let mut seen = BTreeSet::new();
    for (id, address) in &inspected.ports {
        let spec = PortSpec::new(node.id, *address);
        if seen.insert(*address) && state.ports.check_new(*id, &spec).is_ok() {
            let spec = linked(&spec).unwrap_or_else(|| Box::new(spec));
            events.push((Subject::Port(*id), Event::PortCreated { spec }));
        }
    }
    for port in state.ports.of(node.id) {
        events.extend(
            linked(&port.spec).map(|spec| (Subject::Port(port.id), Event::PortUpdated { spec })),
        );
    }
    events
}
