//! Readings of a machine's firmware, outside of the steps that change it.

use std::time::Duration;

use crate::firmware::Firmware;
use crate::firmware::baseline::{Baseline, Drift};
use crate::firmware::values::FirmwareStore;
use crate::machine::{Event, State, Subject};
use crate::model::Revision;
use crate::node::Node;
use crate::rollout::NO_DRIFT;

/// An unchanged reading that follows another more closely is not worth an event.
const CONFIRMATION_INTERVAL_MIN: Duration = Duration::from_mins(5);

/// Records a reading, and gives its result to the rollouts that wait for it. `recorded` is the
/// node's record before the reading, and `firmware` is `None` if the reading equals that.
pub(crate) fn read(
    state: &State,
    node: &Node,
    recorded: Option<Revision>,
    firmware: Option<&Firmware>,
) -> Vec<(Subject, Event)> {
    // A step has recorded a later reading.
    if node.firmware != recorded {
        return Vec::new();
    }
    let mut values = state.firmware_values(node.id);
    let mut changed = FirmwareStore::default();
    let event = match firmware.filter(|it| state.is_new_firmware(node.id, it)) {
        Some(firmware) => {
            changed.insert(node.id, firmware, state.now());
            values = changed.get(node.id);
            Some(Event::FirmwareRecorded { firmware: Box::new(firmware.clone()) })
        }
        None => {
            let is_due = values.is_some_and(|it| {
                it.is_stale || state.now().since(it.read_at) > CONFIRMATION_INTERVAL_MIN
            });
            values.iter_mut().for_each(|it| it.is_stale = false);
            is_due.then_some(Event::FirmwareConfirmed {})
        }
    };
    let mut events = Vec::from_iter(event.map(|it| (Subject::Node(node.id), it)));
    for (id, rollout) in &state.rollouts {
        let Some(turns) = rollout.turns.as_ref().filter(|it| it.unread.contains(&node.id)) else {
            continue;
        };
        let Some(runbook) = turns.schedule.runbook_of(node.id) else { continue };
        let event = match Baseline::of(&runbook.steps).drift(values) {
            Drift::Equal => {
                Event::RolloutNodeSkipped { node: node.id, reason: NO_DRIFT.to_owned() }
            }
            Drift::Different | Drift::Unknown => Event::RolloutNodeDrifted { node: node.id },
        };
        events.push((Subject::Rollout(*id), event));
    }
    events
}

/// Marks the last reading as stale, when a system leaves the machine.
pub(crate) fn outdated(state: &State, node: &Node) -> Option<Event> {
    state.firmware.get(node.id).filter(|it| !it.is_stale).map(|_| Event::FirmwareOutdated {})
}
