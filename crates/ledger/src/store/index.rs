//! The index of events by subject.
//!
//! A key for each event would cost more than the event itself. New entries are therefore buffered
//! in memory and flushed in key order, with several of a subject under one key. After a restart,
//! the buffer is rebuilt from the events.

use bessemer_domain::{Revision, Subject};
use hashbrown::HashMap;

/// The number of buffered entries that triggers a flush. A larger buffer needs fewer keys, because
/// most subjects have several entries.
const GATHERED_MAX: usize = 524_288;

/// The number of buffered subjects that triggers a flush. A subject takes far more memory than an
/// entry.
const SUBJECTS_MAX: usize = 131_072;

/// Revisions in one key's value: a value stays under 4 KiB.
pub(super) const RUN_MAX: usize = 500;

/// The revisions of consecutive events of one subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    /// The sequence of the first.
    pub(super) first_sequence: u64,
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
pub(super) struct IndexBuffer {
    /// The tree has the entries up to this revision.
    after: Revision,
    runs: HashMap<Subject, Run>,
    count: usize,
}

impl IndexBuffer {
    /// Skips events up to `after`: a crash can leave the tree ahead of the event files.
    pub(super) const fn begin_after(&mut self, after: Revision) {
        self.after = after;
    }

    /// Adds an event. Each subject's events must arrive in order.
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

    /// Whether a flush is due.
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

    /// All runs, ordered by subject.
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
