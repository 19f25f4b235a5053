//! What follows for rollouts from the events of a command, as further events of it.

use crate::State;
use crate::decide;
use crate::event::{Event, SealedEvent, Subject};
use crate::ids::{CommandId, NodeId, RolloutId};

impl State {
    /// Lets rollouts go on after what has happened to them or to their machines, until nothing follows any more.
    pub(crate) fn follow_rollouts(&mut self, command: CommandId, events: &mut Vec<SealedEvent>) {
        if self.rollouts.is_empty() {
            return;
        }
        let mut seen = 0;
        while let Some(event) = events.get(seen) {
            seen += 1;
            let (node, mut concerned) = self.concerned(&event.record.subject);
            if matches!(event.record.event, Event::HoldReleased { .. }) {
                concerned = self.rollouts.keys().copied().collect();
            }
            for id in concerned {
                while let Some(rollout) = self.rollouts.get(&id) {
                    let mut next = decide::rollout::follow(self, rollout, node);
                    decide::network::complete_plans(self, &mut next);
                    if next.is_empty() {
                        break;
                    }
                    let actor = rollout.created_by.clone();
                    for (subject, event) in next {
                        events.push(self.seal(&actor, command, subject, event));
                    }
                }
            }
        }
    }

    /// The rollouts that an event concerns, and the machine that it is about, if it is about one.
    fn concerned(&self, subject: &Subject) -> (Option<NodeId>, Vec<RolloutId>) {
        if let Subject::Rollout(id) = subject {
            return (None, vec![*id]);
        }
        let Subject::Node(node) = subject else { return (None, Vec::new()) };
        let first = (*node, RolloutId::new(uuid::Uuid::nil()));
        let last = (*node, RolloutId::new(uuid::Uuid::max()));
        let rolling = self.indexes.rolling.range(first..=last);
        (Some(*node), rolling.map(|(_, rollout)| *rollout).collect())
    }
}
