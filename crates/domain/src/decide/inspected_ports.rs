//! The ports and switch links that an inspection has found.

use std::collections::BTreeSet;

use crate::event::{Event, Subject};

use crate::State;
use crate::node::{Inspected, Node};
use crate::port::PortSpec;

/// Creates ports for the unused addresses.
pub(super) fn record(state: &State, node: &Node, inspected: &Inspected) -> Vec<(Subject, Event)> {
    let mut events = Vec::new();
    let mut seen = BTreeSet::new();
    for (id, address) in &inspected.ports {
        let spec = PortSpec::new(node.id, *address);
        if seen.insert(*address) && state.ports.check_new(*id, &spec).is_ok() {
            let spec = Box::new(spec);
            events.push((Subject::Port(*id), Event::PortCreated { spec }));
        }
    }
    events
}
