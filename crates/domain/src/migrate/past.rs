//! A node as it was at an earlier revision, folded again from the retained events.
//!
//! The folds of a node also read the cluster: its feature level, its restores and `observe_only`.
//! The cluster's events are therefore always folded with those of the node.

use std::collections::BTreeSet;

use super::{Reader, level_7};
use crate::machine::{Event, EventRecord, State, Subject};
use crate::model::ids::NodeId;
use crate::model::{EventHash, FeatureLevel, Revision};
use crate::site::SiteChange;
use crate::site::settings::OBSERVE_ONLY;

/// An event with its hash.
pub type Hashed = (EventRecord, EventHash);

/// The retained events.
pub trait History {
    /// A failure to read them.
    type Error;

    /// A subject's next events after this sequence number, in order; none at the end.
    ///
    /// # Errors
    /// If they cannot be read.
    fn after(&self, subject: &Subject, sequence: u64) -> Result<Vec<Hashed>, Self::Error>;
}

/// A node's past.
#[derive(Debug)]
pub struct Past {
    /// The node, if it existed then, with the subjects that describe it.
    pub state: State,
    /// Whether `state` has all conductors, and so the node's conductor and wait.
    pub has_conductors: bool,
    /// Whether the rules of that time labelled each item with its tenure. Before, an owner's past was
    /// not told from the next owner's.
    pub has_tenures: bool,
    /// The node's newest event up to the revision.
    pub last_event: Option<Revision>,
}

/// Retention has removed events without which the node's past would be a guess.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Dropped {
    /// Those of the node itself.
    #[error("the first events of node {0}")]
    Node(NodeId),
    /// Those that set the feature level or `observe_only`, which has changed since.
    #[error("the site's events from before node {0} was created")]
    Cluster(NodeId),
}

/// The node at `revision`. `present` is the newest state.
///
/// # Errors
/// The outer error is the history's.
pub fn of_node<H: History>(
    history: &H,
    present: &State,
    node: NodeId,
    revision: Revision,
) -> Result<Result<Past, Dropped>, H::Error> {
    let whole = |subject: &Subject| from_start(history, present, subject, revision);
    let Some(mut events) = whole(&Subject::Node(node))? else {
        return Ok(Err(Dropped::Node(node)));
    };
    let created = events.first().map_or(revision, |it| it.0.revision);
    let last_event = events.last().map(|it| it.0.revision);
    for subject in belongings(present, node, &events) {
        events.extend(whole(&subject)?.unwrap_or_default());
    }
    let mut has_conductors = true;
    for conductor in present.conductors() {
        let found = whole(&Subject::Conductor(conductor.id.clone()))?;
        has_conductors &= found.is_some();
        events.extend(found.unwrap_or_default());
    }
    let mut reader = if let Some(of_cluster) = whole(&Subject::Cluster)? {
        events.extend(of_cluster);
        Reader::default()
    } else {
        // A value that no retained event has changed is still as it was.
        let retained = read(history, &Subject::Cluster, present.tip().revision)?;
        let level = level_before(created, &retained);
        let Some(level) = level.filter(|_| is_observe_only_known_at(created, &retained)) else {
            return Ok(Err(Dropped::Cluster(node)));
        };
        events.extend(retained.into_iter().filter(|it| it.0.revision <= revision));
        Reader::at_level(level, present.part([Subject::Cluster]))
    };
    events.sort_by_key(|it| it.0.revision);
    events.iter().for_each(|(record, hash)| reader.fold(record, *hash));
    let has_tenures = reader.level() > level_7::LAST;
    Ok(Ok(Past { state: reader.into_state(), has_conductors, has_tenures, last_event }))
}

/// The node's ports, volume targets and allocations, which its labels of tenure refer to.
fn belongings(present: &State, node: NodeId, events: &[Hashed]) -> BTreeSet<Subject> {
    let allocations = events.iter().filter_map(|(record, _)| {
        let Event::NodeAllocated { allocation } = record.event else { return None };
        Some(Subject::Allocation(allocation))
    });
    let ports = present.ports().of(node).map(|it| Subject::Port(it.id));
    let volumes = present.volume_targets().of(node).map(|it| Subject::VolumeTarget(it.id));
    allocations.chain(ports).chain(volumes).collect()
}

/// The level with which the retained events are folded, if that of `revision` is known.
fn level_before(revision: Revision, retained: &[Hashed]) -> Option<FeatureLevel> {
    let first_raise = retained.iter().find_map(|(record, _)| {
        let Event::FeatureLevelRaised { to, from } = record.event else { return None };
        Some((record.revision, from, to))
    });
    match first_raise {
        None => Some(FeatureLevel::CURRENT),
        Some((raised_at, from, to)) => from.or_else(|| (raised_at < revision).then_some(to)),
    }
}

/// An event has only the new value, so the setting is unknown before its first retained change.
fn is_observe_only_known_at(revision: Revision, retained: &[Hashed]) -> bool {
    let first_change = retained.iter().find(|(record, _)| {
        let Event::SiteChanged { change } = &record.event else { return false };
        matches!(&**change, SiteChange::Setting { key, .. } if key == OBSERVE_ONLY.name)
    });
    first_change.is_none_or(|(record, _)| record.revision < revision)
}

/// A subject's events up to a revision; `None` if its first one is no longer retained.
fn from_start<H: History>(
    history: &H,
    present: &State,
    subject: &Subject,
    until: Revision,
) -> Result<Option<Vec<Hashed>>, H::Error> {
    let mut events = read(history, subject, until)?;
    let is_whole =
        events.first().map_or_else(|| present.version_of(subject) == 0, |it| it.0.sequence == 1);
    events.retain(|it| it.0.revision <= until);
    Ok(is_whole.then_some(events))
}

/// A subject's retained events, at least up to a revision.
fn read<H: History>(
    history: &H,
    subject: &Subject,
    until: Revision,
) -> Result<Vec<Hashed>, H::Error> {
    let mut events: Vec<Hashed> = Vec::new();
    while events.last().is_none_or(|it| it.0.revision < until) {
        let sequence = events.last().map_or(0, |it| it.0.sequence);
        let page = history.after(subject, sequence)?;
        match page.first() {
            None => break,
            // Retention has overtaken the reader.
            Some((next, _)) if next.sequence != sequence + 1 => events = page,
            Some(_) => events.extend(page),
        }
    }
    Ok(events)
}
