//! Which events are a subject's.
//!
//! Writing a key for each event would cost more than the event itself. So the newest entries are gathered in memory and
//! written together, in the order of their keys, several of a subject as one. After a restart the gathered ones are
//! made again from the events.

use bessemer_domain::{Revision, Subject};
use hashbrown::HashMap;

/// Entries that are gathered before they are written. The more there are, the fewer keys: most subjects have several.
const GATHERED_MAX: usize = 524_288;

/// Subjects that they are gathered of; one takes much more memory than an entry does.
const SUBJECTS_MAX: usize = 131_072;

/// Revisions in one key's value: a value stays under 4 KiB.
pub(super) const RUN_MAX: usize = 500;

/// Revisions of a subject's events that follow each other in its own order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    /// The sequence of the first.
    pub(super) first_sequence: u64,
    /// In order.
    pub(super) revisions: Vec<Revision>,
}

impl Run {
    /// Revisions and their sequences, from `sequence` on.
    pub(super) fn from(&self, sequence: u64) -> impl Iterator<Item = (u64, Revision)> + '_ {
        let all = (self.first_sequence..).zip(self.revisions.iter().copied());
        all.skip_while(move |(number, _)| *number < sequence)
    }
}

/// The entries that the tree does not have yet.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    /// The tree has those up to here.
    after: Revision,
    runs: HashMap<Subject, Run>,
    count: usize,
}

impl Gathered {
    /// Has events up to `after` be passed over: a crash can leave the tree ahead of them.
    pub(super) const fn begin_after(&mut self, after: Revision) {
        self.after = after;
    }

    /// Notes an event; a subject's come in order.
    pub(super) fn note(&mut self, subject: &Subject, sequence: u64, revision: Revision) {
        if revision <= self.after {
            return;
        }
        self.count += 1;
        if let Some(run) = self.runs.get_mut(subject) {
            run.revisions.push(revision);
            return;
        }
        let run = Run { first_sequence: sequence, revisions: vec![revision] };
        self.runs.insert(subject.clone(), run);
    }

    /// Whether it is time to write them.
    pub(super) fn is_full(&self) -> bool {
        self.count >= GATHERED_MAX || self.runs.len() >= SUBJECTS_MAX
    }

    /// Forgets subjects whose newest event is `upto` or before it.
    pub(super) fn forget_upto(&mut self, upto: Revision) {
        self.runs.retain(|_, run| run.revisions.last().is_some_and(|last| *last > upto));
        self.count = self.runs.values().map(|run| run.revisions.len()).sum();
    }

    pub(super) fn of(&self, subject: &Subject) -> Option<&Run> {
        self.runs.get(subject)
    }

    /// All of them, by subject.
    pub(super) fn runs(&self) -> impl Iterator<Item = (&Subject, Run)> {
        let mut runs: Vec<_> = self.runs.iter().collect();
        runs.sort_unstable_by_key(|(subject, _)| *subject);
        runs.into_iter().flat_map(|(subject, run)| {
            (run.first_sequence..).step_by(RUN_MAX).zip(run.revisions.chunks(RUN_MAX)).map(
                move |(first_sequence, revisions)| {
                    (subject, Run { first_sequence, revisions: revisions.to_vec() })
                },
            )
        })
    }
}
