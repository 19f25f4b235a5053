//! Folds the events of a conductor.

use crate::conductor::Conductor;
use crate::machine::{Event, EventRecord, State};
use crate::model::ids::ConductorId;

impl State {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other events take a conductor offline")]
    pub(crate) fn fold_conductor(&mut self, id: &ConductorId, record: &EventRecord) {
        if let Event::ConductorRegistered { registration } = &record.event {
            self.forgotten_conductors.remove(id);
            self.conductors.entry(id.clone()).or_insert_with(|| Conductor {
                id: id.clone(),
                version: record.sequence,
                registration: (**registration).clone(),
                online: true,
                since: record.at,
                draining: false,
                http_url: None,
                publishes_to: None,
            });
        }
        let Some(conductor) = self.conductors.get_mut(id) else { return };
        conductor.version = record.sequence;
        match &record.event {
            Event::ConductorRegistered { registration } => {
                conductor.registration.clone_from(registration);
                (conductor.online, conductor.since) = (true, record.at);
            }
            Event::ConductorDrainStarted {} => conductor.draining = true,
            Event::ConductorDrainEnded {} => conductor.draining = false,
            Event::PublishingChanged { target } => conductor.publishes_to = *target,
            Event::ConductorForgotten {} => {
                self.conductors.remove(id);
                self.forgotten_conductors.insert(id.clone(), record.sequence);
            }
            _ => (conductor.online, conductor.since) = (false, record.at),
        }
        self.rebuild_rings();
    }
}
