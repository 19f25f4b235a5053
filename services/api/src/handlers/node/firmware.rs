//! The firmware that a node's BMC last reported. The event has the whole report.

use bessemer_domain::firmware::Firmware;
use bessemer_domain::node::Node;
use bessemer_domain::{Event, RequestError, Revision, Subject, Timestamp};
use bessemer_ledger::StoreError;

use crate::handlers::api::Api;
use crate::handlers::event::filter;
use crate::handlers::ledger_error;

/// A firmware report, with the time and revision of its event.
pub(crate) struct FirmwareReport {
    pub(crate) firmware: Firmware,
    pub(crate) at: Timestamp,
    pub(crate) revision: Revision,
}

/// How many of a node's earliest events are searched for its first firmware record.
const EARLY_EVENTS: usize = 256;

impl Api {
    /// The firmware that the node had when it was first managed or inspected.
    pub(crate) fn initial_firmware_of(
        &self,
        node: &Node,
    ) -> Result<Option<Firmware>, RequestError> {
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

    /// The node's last firmware report. `None` if there is none. If retention has deleted the
    /// event, it has the values that the state keeps.
    pub(crate) fn firmware_of(&self, node: &Node) -> Result<Option<FirmwareReport>, RequestError> {
        let Some(revision) = node.firmware else { return Ok(None) };
        let before = Revision(revision.0.saturating_sub(1));
        let stored = match self.ledger.events_after(before, 1) {
            Err(StoreError::Dropped { .. }) => {
                return Ok(self.ledger.look(|state| {
                    let values = state.firmware_values(node.id)?;
                    Some(FirmwareReport { firmware: values.to_firmware(), at: values.at, revision })
                }));
            }
            stored => stored.map_err(ledger_error::loading)?,
        };
        let record = stored.first().map(filter::record).transpose()?;
        Ok(record.and_then(|record| match record.event {
            Event::FirmwareRecorded { mut firmware } => {
                // Earlier versions recorded password hashes.
                bessemer_wire::redact::bios(&mut firmware.bios);
                Some(FirmwareReport { firmware: *firmware, at: record.at, revision })
            }
            _ => None,
        }))
    }
}
