//! Released methods that would make their type import a later layer, or that nothing needs now.

use crate::machine::{Command, EventRecord, State, StoredParts};
use crate::model::EventHash;
use crate::model::Rejection;
use crate::model::erasure::ChainedReport;
use crate::model::ids::NodeId;
use crate::queries::preview::{self, Preview};

impl State {
    /// Does nothing.
    #[deprecated(note = "has no effect; remove the call")]
    pub fn prefetch<'a>(&self, _commands: impl Iterator<Item = &'a Command>) {}

    /// See [`preview::preview`].
    ///
    /// # Errors
    /// The command's rejection.
    pub fn preview(&self, command: &Command) -> Result<Preview, Rejection> {
        preview::preview(self, command)
    }

    /// A view of the private parts of a node's record.
    #[must_use]
    pub fn facts(&self, node: NodeId) -> &StoredParts {
        let parts = self.parts(node);
        parts.released_view.get_or_init(|| Box::new(parts.to_stored()))
    }
}

impl ChainedReport {
    /// See [`EventRecord::erase_report`].
    #[must_use]
    pub fn of(record: &EventRecord, hash: EventHash) -> Option<Self> {
        record.erase_report(hash)
    }
}
