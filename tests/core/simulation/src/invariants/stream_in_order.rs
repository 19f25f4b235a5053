//! For each subject, the stream holds a prefix of its events, in order and without gaps or
//! duplicates. At the end of a run it holds all of them.
//!
//! Consumers such as billing, a CMDB or a dashboard have no other way to detect a missing event.

use std::collections::BTreeMap;

use bessemer_domain::{SealedEvent, State, Subject};

use super::{Verdict, Violation};

const NAME: &str = "stream_in_order";

/// The sequence of each subject's last event in the stream.
#[derive(Debug, Default)]
pub(crate) struct StreamInOrder {
    stored: BTreeMap<Subject, u64>,
}

impl StreamInOrder {
    pub(crate) fn emptied(&mut self) {
        self.stored.clear();
    }

    pub(crate) fn stored(&mut self, event: &SealedEvent) -> Verdict {
        let (subject, found) = (event.record.subject.clone(), event.record.sequence);
        let last = self.stored.entry(subject.clone()).or_default();
        if found != *last + 1 {
            let what = format!("event {found} of {subject} follows event {last}");
            return Err(Violation::new(NAME, what));
        }
        *last = found;
        Ok(())
    }

    pub(crate) fn complete(&self, state: &State) -> Verdict {
        for subject in state.subjects() {
            let (there, version) = (
                self.stored.get(&subject).copied().unwrap_or_default(),
                state.version_of(&subject),
            );
            if there != version {
                let what = format!("{there} of {version} events of {subject} were published");
                return Err(Violation::new(NAME, what));
            }
        }
        Ok(())
    }
}
