//! The firmware that a node's BMC last reported. The event has the whole report.

use bessemer_domain::firmware::{Firmware, FirmwareComponent};
use bessemer_domain::node::Node;
use bessemer_domain::{Event, RequestError, Revision, Subject, Timestamp};
use bessemer_ledger::{StoreError, StoredEvent};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::handlers::api::Api;
use crate::handlers::event::filter;
use crate::handlers::ledger_error;

/// A firmware report, with the time and revision of its event.
pub(crate) struct FirmwareReport {
    pub(crate) firmware: Firmware,
    pub(crate) at: Timestamp,
    pub(crate) revision: Revision,
}

/// The components of a firmware report, and its time.
pub(crate) struct Versions {
    pub(crate) components: Vec<FirmwareComponent>,
    pub(crate) at: Timestamp,
}

/// The parts of a stored event that tell whether it is a firmware report.
#[derive(Deserialize)]
struct Envelope<'a> {
    sequence: u64,
    at: Timestamp,
    #[serde(borrow)]
    event: Undecoded<'a>,
}

#[derive(Deserialize)]
struct Undecoded<'a> {
    r#type: &'a str,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

/// [`Event::FirmwareRecorded`] without the BIOS settings, which are most of it.
#[derive(Deserialize)]
struct Recorded {
    firmware: Components,
}

#[derive(Deserialize)]
struct Components {
    #[serde(default)]
    components: Vec<FirmwareComponent>,
}

/// The number of a node's earliest events that are searched for its first firmware report.
const EARLY_EVENTS: usize = 256;

/// The search reads small pages, because the first report is usually among the first events.
const EVENTS_AT_ONCE: usize = 8;

fn envelope(stored: &StoredEvent) -> Result<Envelope<'_>, RequestError> {
    serde_json::from_slice(&stored.record).map_err(|error| filter::undecodable(stored, &error))
}

/// `None` if the event is no firmware report.
fn versions_in(stored: &StoredEvent) -> Result<Option<Versions>, RequestError> {
    let Envelope { at, event, .. } = envelope(stored)?;
    let ("node.firmware_recorded", Some(data)) = (event.r#type, event.data) else {
        return Ok(None);
    };
    let Recorded { firmware } =
        serde_json::from_str(data.get()).map_err(|error| filter::undecodable(stored, &error))?;
    Ok(Some(Versions { components: firmware.components, at }))
}

impl Api {
    /// The versions that the node had when it was first managed or inspected.
    pub(crate) fn initial_versions_of(
        &self,
        node: &Node,
    ) -> Result<Option<Versions>, RequestError> {
        let mut after = 0;
        for _ in 0..EARLY_EVENTS / EVENTS_AT_ONCE {
            let events = self
                .ledger
                .subject_events_after(&Subject::Node(node.id), after, EVENTS_AT_ONCE)
                .map_err(ledger_error::loading)?;
            let Some(last) = events.last() else { break };
            if let Some(first) = events.iter().find_map(|it| versions_in(it).transpose()) {
                return first.map(Some);
            }
            after = envelope(last)?.sequence;
        }
        Ok(None)
    }

    /// The versions in [`Self::firmware_of`], which is much slower for a large BIOS.
    pub(crate) fn versions_of(&self, node: &Node) -> Result<Option<Versions>, RequestError> {
        let Some(revision) = node.firmware else { return Ok(None) };
        match self.ledger.events_after(Revision(revision.0.saturating_sub(1)), 1) {
            Ok(events) => events.first().map_or(Ok(None), versions_in),
            Err(StoreError::Dropped { .. }) => {
                let report = self.firmware_of(node)?;
                Ok(report.map(|it| Versions { components: it.firmware.components, at: it.at }))
            }
            Err(error) => Err(ledger_error::loading(error)),
        }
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
