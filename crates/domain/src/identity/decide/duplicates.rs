//! Keeps the marks of duplicates current, so that a conductor can enforce them without seeing the
//! other nodes.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::identity::rules::holder::{duplicate_mark, rivals};
use crate::machine::{Event, SealedEvent, State, Subject};
use crate::model::ids::NodeId;
use crate::node::ProvisionState;

/// The changes of marks that follow from the events, which are folded already.
pub(crate) fn changes(state: &State, events: &[SealedEvent]) -> Vec<(Subject, Event)> {
    let mut touched = BTreeSet::new();
    let mut newcomers = BTreeSet::new();
    for record in events.iter().map(|it| &it.record) {
        match (&record.subject, &record.event) {
            (_, Event::PortCreated { spec }) => touched.extend([spec.node]),
            (
                Subject::Node(id),
                Event::NodeCreated { .. }
                | Event::NodeUpdated { .. }
                | Event::IdentityRecorded { .. }
                | Event::MachineAccepted { .. }
                | Event::ProvisionStateChanged { from: ProvisionState::Enroll, .. },
            ) => newcomers.extend([*id]),
            // Duplicates in converted data are marked by the first request for one of them.
            (
                Subject::Node(id),
                Event::NodeDeleted {}
                | Event::MachineMoved { .. }
                | Event::ProvisionStateChanged { .. }
                | Event::DeploymentCleared {}
                | Event::PowerRequested { .. }
                | Event::ManagementRequested { .. },
            ) => touched.extend([*id]),
            _ => {}
        }
    }
    let mut affected = BTreeSet::new();
    for id in touched.union(&newcomers) {
        let marked = (*id, NodeId::new(Uuid::nil()))..=(*id, NodeId::new(Uuid::max()));
        affected.extend(state.indexes.duplicates.range(marked).map(|(_, duplicate)| *duplicate));
        let others = state.node(*id).into_iter().flat_map(|node| rivals(state, node));
        affected.extend(others.map(|it| it.node.id).chain([*id]));
    }
    let change = |id: NodeId| {
        let duplicate = duplicate_mark(state, state.node(id)?, &newcomers);
        (duplicate.as_ref() != state.duplicate(id))
            .then_some((Subject::Node(id), Event::DuplicateChanged { duplicate }))
    };
    affected.into_iter().filter_map(change).collect()
}
