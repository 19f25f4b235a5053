//! What a node's BMC told last of its firmware: an event of history, as the state only says which.

use bessemer_domain::model::node::{Firmware, Node};
use bessemer_domain::{Event, Revision, Subject, Timestamp};
use bessemer_ledger::StoreError;
use bessemer_wire::Failure;

use crate::operations::api::Api;
use crate::operations::event::filter;
use crate::operations::ledger_error;

/// What was told of a node's firmware.
pub(crate) struct Told {
    pub(crate) firmware: Firmware,
    pub(crate) at: Timestamp,
    pub(crate) revision: Revision,
}

/// The events at the start of a node's history among which its first firmware record is looked for.
const EARLY_EVENTS: usize = 256;

impl Api {
    /// The firmware that the node had when it was first managed or inspected.
    pub(crate) fn initial_firmware_of(&self, node: &Node) -> Result<Option<Firmware>, Failure> {
        let stored = self
            .ledger
            .subject_events_after(&Subject::Node(node.id), 0, EARLY_EVENTS)
            .map_err(ledger_error::loading)?;
        for stored in &stored {
            if let Event::FirmwareRecorded { firmware } = filter::record(stored)?.event {
                return Ok(Some(*firmware));
            }
        }
        Ok(None)
    }

    /// The node's firmware, and when it was told; none when it never was, or so long ago that the event is kept no more.
    pub(crate) fn firmware_of(&self, node: &Node) -> Result<Option<Told>, Failure> {
        let Some(revision) = node.firmware else { return Ok(None) };
        let before = Revision(revision.0.saturating_sub(1));
        let stored = match self.ledger.events_after(before, 1) {
            Err(StoreError::Dropped { .. }) => return Ok(None),
            stored => stored.map_err(ledger_error::loading)?,
        };
        let record = stored.first().map(filter::record).transpose()?;
        Ok(record.and_then(|record| match record.event {
            Event::FirmwareRecorded { mut firmware } => {
                // Earlier versions recorded password hashes.
                bessemer_wire::redact::bios(&mut firmware.bios);
                Some(Told { firmware: *firmware, at: record.at, revision })
            }
            _ => None,
        }))
    }
}
