//! The commands in the log of an earlier release.
//!
//! Most of them have events, which record their decision. The *tail* is the commands after the one
//! of the last stored event. Each was refused, had no effect, was never answered, or has lost its
//! events in a crash.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Deserialize;

use super::Reader;
use crate::machine::{
    Accepted, Command, CommandBody, Event, EventRecord, SealedEvent, State, Subject,
};
use crate::model::ids::{CommandId, NodeId};
use crate::model::{EventHash, FeatureLevel, Timestamp};
use crate::node::fold::hold::has_work;

/// A crash loses the events of half a minute at most. More than this means that files are missing.
pub const LOST_SPAN_MAX: Duration = Duration::from_secs(120);

/// The part of a command that has the same form in every release.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct Logged {
    id: CommandId,
    #[serde(default)]
    fingerprint: u64,
}

/// The level of the rules that follow, if this is the command that founds a cluster.
#[must_use]
pub fn founding_level(json: &[u8]) -> Option<FeatureLevel> {
    let body = Command::decode(json).ok()?.body;
    if let CommandBody::InitialiseCluster { feature_level, .. } = body {
        Some(feature_level)
    } else {
        None
    }
}

/// Folds the events after a snapshot, and gives the commands that caused them their outcomes.
#[derive(Debug)]
pub struct Matcher {
    reader: Reader,
    /// The log's commands after the snapshot.
    commands: Vec<Logged>,
    /// The number of commands up to that of the last folded event.
    decided: usize,
    /// The command of the last folded event, with its outcome so far.
    open: Option<(CommandId, Accepted)>,
}

impl Matcher {
    /// `commands` are those after the snapshot that `reader` has read, in the order of the log.
    #[must_use]
    pub const fn new(reader: Reader, commands: Vec<Logged>) -> Self {
        Self { reader, commands, decided: 0, open: None }
    }

    /// Folds the next event.
    pub fn fold(&mut self, record: &EventRecord, hash: EventHash) {
        if self.open.as_ref().is_some_and(|(id, _)| *id != record.command_id) {
            self.close();
        }
        self.reader.fold(record, hash);
        let (_, outcome) = self.open.get_or_insert_with(|| {
            let subject = Some(record.subject.clone());
            (record.command_id, Accepted { revision: record.revision, subject, version: 0 })
        });
        outcome.revision = record.revision;
        if outcome.subject.as_ref() == Some(&record.subject) {
            outcome.version = record.sequence;
        }
    }

    fn close(&mut self) {
        let Some((id, outcome)) = self.open.take() else { return };
        // The events of a conversion have no command, and a follower can be ahead of its log.
        let rest = &self.commands[self.decided..];
        if let Some(position) = rest.iter().position(|it| it.id == id) {
            self.reader.state.remember(id, rest[position].fingerprint, &Ok(outcome));
            self.decided += position + 1;
        }
    }

    /// The state after the last event, and the number of commands that precede the tail.
    #[must_use]
    pub fn finish(mut self) -> (Reader, usize) {
        self.close();
        (self.reader, self.decided)
    }
}

/// The result of a conversion.
#[derive(Debug)]
pub struct Converted {
    pub state: State,
    /// The events that follow the stored ones: the conversion's own, then those of the tail.
    pub events: Vec<SealedEvent>,
    /// The commands of the tail that today's rules refuse: each one's position, and the reason.
    pub refused: Vec<(usize, String)>,
}

/// The log has accepted commands whose events are missing, and no crash explains that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the events of {commands} commands are missing")]
pub struct MissingEvents {
    pub commands: usize,
}

/// Converts the state, and decides the commands of the tail, each given as JSON, by today's rules.
/// `id` and `actor` are recorded in the conversion's own events.
///
/// The old rules may have refused an order that today's accept. A node on which the tail starts an
/// operation is therefore held, unless the tail also shows that a conductor began the work.
///
/// # Errors
/// If whole event files are missing.
pub fn convert(
    reader: Reader,
    tail: &[impl AsRef<[u8]>],
    id: CommandId,
    now: Timestamp,
    actor: &str,
) -> Result<Converted, MissingEvents> {
    if reader.state.cluster_id.is_none() {
        return Err(MissingEvents { commands: tail.len() });
    }
    // A later time would evict the outcomes by which the tail's retries are recognized.
    let at = if tail.is_empty() { now } else { Timestamp::default() };
    let (mut state, raised) = reader.convert(id, at, actor);
    let mut events = Vec::from_iter(raised);
    let (mut refused, mut accepted_at) = (Vec::new(), Vec::new());
    for (position, json) in tail.iter().enumerate() {
        match super::command::decode(&state, json.as_ref()).map(|command| state.apply(&command)) {
            Ok((Ok(_), sealed)) => {
                accepted_at.extend(sealed.first().map(|event| event.record.at));
                events.extend(sealed);
            }
            Ok((Err(rejection), _)) => refused.push((position, rejection.to_string())),
            Err(error) => refused.push((position, format!("it cannot be read: {error}"))),
        }
    }
    if let [first, .., last] = accepted_at[..]
        && last.since(first) > LOST_SPAN_MAX
    {
        return Err(MissingEvents { commands: accepted_at.len() });
    }
    for node in ordered_nodes(&events) {
        if state.node(node).is_some_and(has_work) {
            events.push(state.seal(actor, id, Subject::Node(node), Event::NodeHeld {}));
        }
    }
    Ok(Converted { state, events, refused })
}

/// The nodes on which the events start an operation, but none of its steps.
fn ordered_nodes(events: &[SealedEvent]) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::new();
    for EventRecord { subject, event, .. } in events.iter().map(|it| &it.record) {
        let Subject::Node(node) = subject else { continue };
        if matches!(event, Event::OperationStarted { .. }) {
            nodes.insert(*node);
        } else if matches!(event, Event::StepStarted { .. }) {
            nodes.remove(node);
        }
    }
    nodes
}
