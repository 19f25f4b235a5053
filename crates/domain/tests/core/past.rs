//! A node's past equals the node as it was, also after retention has dropped early events.

use bessemer_domain::migrate::past::{self, Dropped, Hashed, History};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{Revision, SealedEvent, State, Subject};

use crate::scenarios::SCENARIOS;
use crate::world::World;

struct Retained<'a>(&'a [SealedEvent]);

impl History for Retained<'_> {
    type Error = std::convert::Infallible;

    /// Short pages, so that every reader needs several.
    fn after(&self, subject: &Subject, sequence: u64) -> Result<Vec<Hashed>, Self::Error> {
        let all = self.0.iter().filter(|it| it.record.subject == *subject);
        let page = all.filter(|it| it.record.sequence > sequence).take(16);
        Ok(page.map(|it| (it.record.clone(), it.hash)).collect())
    }
}

fn past_of(world: &World, first: usize, id: NodeId, at: Revision) -> Result<State, Dropped> {
    let Ok(past) = past::of_node(&Retained(&world.history[first..]), &world.state, id, at);
    past.map(|it| it.state)
}

fn creation(world: &World, id: NodeId) -> usize {
    world.history.iter().position(|it| it.record.subject == Subject::Node(id)).unwrap()
}

#[test]
fn past_equals_the_record_after_each_command() {
    for (name, scenario) in SCENARIOS {
        let world = scenario();
        let mut then = State::default();
        for events in world.history.chunk_by(|a, b| a.record.command_id == b.record.command_id) {
            events.iter().for_each(|event| then.evolve(event));
            let Subject::Node(id) = events[0].record.subject else { continue };
            let past = past_of(&world, 0, id, then.tip().revision).unwrap();
            assert_eq!(past.record(id), then.record(id), "{name} at {}", then.tip().revision);
        }
    }
}

#[test]
fn past_is_exact_or_refused_without_the_clusters_first_events() {
    let (mut exact, mut refused) = (0, 0);
    for (name, scenario) in SCENARIOS {
        let world = scenario();
        let now = world.state.tip().revision;
        for id in world.state.nodes().map(|node| node.id) {
            let first = creation(&world, id);
            assert_eq!(past_of(&world, first + 1, id, now).err(), Some(Dropped::Node(id)));
            match past_of(&world, first, id, now) {
                Ok(past) => {
                    assert_eq!(past.record(id), world.state.record(id), "{name}");
                    exact += 1;
                }
                Err(dropped) => {
                    assert_eq!(dropped, Dropped::Cluster(id), "{name}");
                    refused += 1;
                }
            }
        }
    }
    assert!(exact > 10 && refused > 0, "{exact} exact, {refused} refused");
}
