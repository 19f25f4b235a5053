//! Searches events from newest to oldest. The store only reads forwards, so the search reads
//! successively older windows.

use std::collections::BTreeMap;

use bessemer_domain::{EventRecord, Invalid, RequestError, Revision, State, Subject};
use bessemer_ledger::{Ledger, StoredEvent};

use super::Fields;
use crate::handlers::event::filter;
use crate::handlers::ledger_error;
use crate::handlers::reference::NodeReference;

/// Events that are read at once.
const WINDOW: u64 = 1000;

/// The most events scanned for one page, matching or not. Bounds the work of a request.
const SCANNED_MAX: u64 = 20_000;

pub(super) struct Search {
    subject: Option<Subject>,
    kind: String,
    actor: String,
    from: u64,
    to: u64,
}

pub(super) struct Found {
    /// Newest first.
    pub(super) events: Vec<(EventRecord, StoredEvent)>,
    /// The newest revision not yet scanned, if there may be more matches.
    pub(super) older: Option<u64>,
    /// Names of the nodes and rollouts that the events refer to.
    pub(super) names: BTreeMap<uuid::Uuid, String>,
}

impl Search {
    pub(super) fn try_new(fields: &Fields, state: &State) -> Result<Self, RequestError> {
        let subject = match fields.node.trim() {
            "" => None,
            node => Some(Subject::Node(node.parse::<NodeReference>()?.id(state)?)),
        };
        let newest = state.tip().revision.0;
        Ok(Self {
            subject,
            kind: fields.kind.trim().to_owned(),
            actor: fields.actor.trim().to_lowercase(),
            from: revision("from", &fields.from, 1)?,
            to: revision("to", &fields.to, newest)?.min(newest),
        })
    }

    fn matches(&self, record: &EventRecord) -> bool {
        (self.from..=self.to).contains(&record.revision.0)
            && record.event.name().starts_with(&self.kind)
            && (self.actor.is_empty() || record.actor.to_lowercase().contains(&self.actor))
    }

    /// The newest `count` that match.
    pub(super) fn run(
        &self,
        ledger: &Ledger,
        state: &State,
        count: usize,
    ) -> Result<Found, RequestError> {
        let (revisions, older) = self.revisions(ledger, state, count)?;
        let mut found = Found { events: Vec::new(), older, names: BTreeMap::new() };
        for revision in revisions {
            if let Some(stored) = read(ledger, revision)? {
                found.note(filter::record(&stored)?, stored, state);
            }
        }
        Ok(found)
    }

    /// The revisions of the newest `count` matches, newest first, and the newest revision not yet
    /// scanned, if there may be more.
    pub(super) fn revisions(
        &self,
        ledger: &Ledger,
        state: &State,
        count: usize,
    ) -> Result<(Vec<Revision>, Option<u64>), RequestError> {
        let (mut found, mut scanned) = (Vec::new(), 0);
        // A position is a revision or, with a subject, a sequence number in its history.
        let mut place = self.subject.as_ref().map_or(self.to, |it| state.version_of(it));
        while place > 0 {
            let begin = place.saturating_sub(WINDOW);
            let window = self.window(ledger, begin, place)?;
            if window.is_empty() {
                // Retention has deleted all older events.
                break;
            }
            for (revision, matches) in window.into_iter().rev() {
                if revision.0 < self.from {
                    return Ok((found, None));
                }
                if found.len() == count || scanned == SCANNED_MAX {
                    return Ok((found, Some(revision.0)));
                }
                scanned += 1;
                if matches {
                    found.push(revision);
                }
            }
            place = begin;
        }
        Ok((found, None))
    }

    /// The revisions at the positions after `begin` up to `end`, oldest first, and whether each
    /// matches. The events are not retained, because they may be large.
    fn window(
        &self,
        ledger: &Ledger,
        begin: u64,
        end: u64,
    ) -> Result<Vec<(Revision, bool)>, RequestError> {
        let dropped = ledger.dropped().revision;
        let (mut after, mut window) = (begin, Vec::new());
        while after < end {
            let limit = usize::try_from(end - after).unwrap_or(usize::MAX);
            let batch = match &self.subject {
                Some(subject) => ledger.subject_events_after(subject, after, limit),
                None => ledger.events_after(Revision(after).max(dropped), limit),
            };
            let batch = batch.map_err(ledger_error::loading)?;
            if batch.is_empty() {
                break;
            }
            for stored in batch {
                let record = filter::record(&stored)?;
                after = if self.subject.is_some() { record.sequence } else { record.revision.0 };
                // If events were deleted, the read returns later ones, from another window.
                if after <= end {
                    window.push((stored.revision, self.matches(&record)));
                }
            }
        }
        Ok(window)
    }
}

impl Found {
    /// The text with names in place of the UUIDs that have one.
    pub(super) fn with_names(&self, text: &str) -> String {
        self.names
            .iter()
            .fold(text.to_owned(), |text, (id, name)| text.replace(&id.to_string(), name))
    }

    fn note(&mut self, record: EventRecord, stored: StoredEvent, state: &State) {
        if let Subject::Node(id) = record.subject
            && let Some(node) = state.node(id)
        {
            self.names.insert(id.as_uuid(), node.label());
        }
        if let Subject::Rollout(id) = record.subject {
            self.names.extend(
                state
                    .rollout(id)
                    .and_then(|it| it.spec.name.as_ref())
                    .map(|name| (id.as_uuid(), name.to_string())),
            );
            let node = serde_json::json!(record.event)["data"]["node"]
                .as_str()
                .and_then(|id| state.node(id.parse().ok()?));
            self.names.extend(node.map(|node| (node.id.as_uuid(), node.label())));
        }
        self.events.push((record, stored));
    }
}

pub(super) fn read(
    ledger: &Ledger,
    revision: Revision,
) -> Result<Option<StoredEvent>, RequestError> {
    let found = ledger.events_after(Revision(revision.0 - 1), 1).map_err(ledger_error::loading)?;
    Ok(found.into_iter().next())
}

fn revision(field: &str, text: &str, default: u64) -> Result<u64, Invalid> {
    match text.trim() {
        "" => Ok(default),
        text => text.parse().map_err(|_| Invalid::new(field, text, "is not a revision")),
    }
}
