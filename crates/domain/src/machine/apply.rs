//! Applies a command: decides it, seals its events, and adds the events that follow from them.

use std::collections::BTreeMap;

use crate::machine::{
    Accepted, Command, CommandBody, Event, Outcome, SealedEvent, State, Subject, decide,
};
use crate::model::ids::{CommandId, NodeId, RestorationId, RolloutId};
use crate::model::{ErrorKind, RequestError, Revision, Timestamp};
use crate::rollout::{self, RolloutOptions, RolloutPlan, RolloutSpec};
use crate::{allocation, identity, network, order, tenant};

impl State {
    /// Decides a command and folds its events. Idempotent: a retry returns the first outcome and no
    /// events.
    ///
    /// Deterministic: the same state and command give the same outcome and the same bytes on every
    /// member.
    pub fn apply(&mut self, command: &Command) -> (Outcome, Vec<SealedEvent>) {
        if let Some(first) = self.first_outcome(command.id, command.fingerprint) {
            return (first, Vec::new());
        }
        // Senders' clocks differ, but only `cluster.clock_corrected` sets the time back.
        self.now = self.now.max(command.at);
        let decided = self.refuse_late_repeat(command).and_then(|()| decide::decide(self, command));
        let (outcome, events) = match decided {
            Ok(events) => {
                let misplaced = self.nodes_to_place(&events);
                let mut sealed = Vec::new();
                self.seal_all(&command.actor, command.id, Some(&command.body), events, &mut sealed);
                self.follow_rollouts(command.id, &mut sealed);
                self.place_nodes(command, misplaced, &mut sealed);
                if cfg!(debug_assertions) {
                    sealed.iter().for_each(|event| self.assert_invariants(&event.record.subject));
                }
                (Ok(self.accepted(&sealed)), sealed)
            }
            Err(refused) => (Err(refused), Vec::new()),
        };
        self.remember(command.id, command.fingerprint, &outcome);
        (outcome, events)
    }

    /// Keeps a command's outcome for its retries.
    pub(crate) fn remember(
        &mut self,
        id: CommandId,
        fingerprint: u64,
        outcome: &Result<Accepted, RequestError>,
    ) {
        let forgotten_upto = self.outcomes.remember(id, fingerprint, self.now, outcome);
        self.outcomes_forgotten_upto = self.outcomes_forgotten_upto.max(forgotten_upto);
    }

    /// Seals the events of one decision, and those that follow from the resulting state. `body` is
    /// `None` for a decision that only follows a command.
    fn seal_all(
        &mut self,
        actor: &str,
        command: CommandId,
        body: Option<&CommandBody>,
        events: Vec<(Subject, Event)>,
        sealed: &mut Vec<SealedEvent>,
    ) {
        let first = sealed.len();
        let effects = tenant::decide::Effects::of(self, body, &events);
        sealed.extend(events.into_iter().map(|it| self.seal(actor, command, it.0, it.1)));
        for (id, effects) in &effects {
            for follow in tenant::decide::FOLLOWERS {
                let next = self.node(*id).map(|it| follow(self, it, effects)).unwrap_or_default();
                sealed.extend(next.into_iter().map(|it| self.seal(actor, command, it.0, it.1)));
            }
        }
        let marks = identity::decide::duplicates::changes(self, &sealed[first..]);
        sealed.extend(marks.into_iter().map(|it| self.seal(actor, command, it.0, it.1)));
        let kept = allocation::decide::expiry::cancellations(self, &sealed[first..]);
        sealed.extend(kept.into_iter().map(|it| self.seal(actor, command, it.0, it.1)));
        let ends = order::decide::operation::ends(self, &sealed[first..]);
        sealed.extend(ends.into_iter().map(|it| self.seal(actor, command, it.0, it.1)));
    }

    /// A missing outcome proves that a command was never applied only if no outcome recorded since
    /// its first send has been evicted.
    fn refuse_late_repeat(&self, command: &Command) -> Result<(), RequestError> {
        match command.first_sent_at.zip(self.outcomes_forgotten_upto) {
            Some((sent, forgotten)) if sent <= forgotten => {
                Err(RequestError::from(ErrorKind::OutcomeForgotten { command_id: command.id })
                    .decided())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Decides a command without changing the state.
    ///
    /// # Errors
    /// The rejection that the command would get now.
    pub fn check(&self, command: &Command) -> Result<(), RequestError> {
        decide::decide(self, command).map(drop)
    }

    fn accepted(&self, events: &[SealedEvent]) -> Accepted {
        let subject = events.first().map(|event| &event.record.subject);
        // A subject's version is the sequence of its newest event.
        let newest = events.iter().rfind(|event| Some(&event.record.subject) == subject);
        Accepted {
            revision: self.tip.revision,
            version: newest.map_or(0, |event| event.record.sequence),
            subject: subject.cloned(),
        }
    }

    /// Previews which nodes a rollout started now would include, and which it would skip and why.
    /// `image_bytes` is the image's size on disk, if known.
    ///
    /// # Errors
    /// If the request is invalid or names an unknown node.
    pub fn plan_rollout(
        &self,
        spec: &RolloutSpec,
        options: &RolloutOptions,
        nodes: &[NodeId],
        image_bytes: Option<u64>,
    ) -> Result<RolloutPlan, RequestError> {
        rollout::decide::plan(self, spec, options, nodes, image_bytes)
    }

    /// Records that this state comes from a backup, and holds all nodes. This is not a command: it
    /// is applied to the state of a stopped cluster. `from_revision` is the backup's last, without the
    /// event of a conversion.
    pub fn restore(
        &mut self,
        restoration: RestorationId,
        from_revision: Revision,
        at: Timestamp,
        actor: &str,
    ) -> SealedEvent {
        self.now = self.now.max(at);
        let restored = Event::ClusterRestored { restoration, from_revision };
        let command = CommandId::new(restoration.as_uuid());
        self.seal(actor, command, Subject::Cluster, restored)
    }

    /// Advances the rollouts that `events` affect, directly or through their nodes, until no
    /// further events result.
    pub(crate) fn follow_rollouts(&mut self, command: CommandId, events: &mut Vec<SealedEvent>) {
        if self.rollouts.is_empty() {
            return;
        }
        // For each rollout, the number of events after which it had no next move.
        let mut waits_after = BTreeMap::new();
        let mut seen = 0;
        while let Some(event) = events.get(seen) {
            seen += 1;
            let (node, mut concerned) = self.concerned(&event.record.subject);
            if matches!(event.record.event, Event::HoldReleased { .. }) {
                concerned = self.rollouts.keys().copied().collect();
            }
            for id in concerned {
                while let Some(rollout) = self.rollouts.get(&id) {
                    let node = node.filter(|node| rollout.in_flight.contains(node));
                    if node.is_none() && waits_after.get(&id) == Some(&events.len()) {
                        break;
                    }
                    let mut next = rollout::decide::follow(self, rollout, node);
                    network::decide::complete_plans(self, &mut next);
                    if next.is_empty() {
                        waits_after.extend(node.is_none().then_some((id, events.len())));
                        break;
                    }
                    let actor = rollout.created_by.clone();
                    self.seal_all(&actor, command, None, next, events);
                }
            }
        }
    }

    /// The subject's node, if it is one, and the rollouts that its events affect.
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
