//! A node's history: each event's actor, command and record.

use bessemer_domain::{Event, EventRecord};
use bessemer_ledger::StoredEvent;
use maud::{Html, html};

use super::NodeData;
use crate::dashboard::event::{described, masked_text};
use crate::dashboard::layout;

/// A decoded event with its stored record.
pub(super) struct Read<'a> {
    pub(super) record: EventRecord,
    stored: &'a StoredEvent,
}

/// Decodes the events, skipping those that this version cannot read.
pub(super) fn read(events: &[StoredEvent]) -> Vec<Read<'_>> {
    let read = |stored| {
        Some(Read { record: crate::handlers::event::filter::record(stored).ok()?, stored })
    };
    events.iter().filter_map(read).collect()
}

/// Whether the event is shown in bold, as state changes and failures are.
const fn is_turning_point(event: &Event) -> bool {
    matches!(
        event,
        Event::ProvisionStateChanged { .. }
            | Event::StepFailed { .. }
            | Event::PowerFailed { .. }
            | Event::PlanAborted { .. }
    )
}

pub(super) fn history(events: &[Read<'_>], known: &NodeData) -> Html {
    let id = known.metadata().id;
    html! {
        section.panel {
            h2 { "History" }
            div.scroll tabindex="0" { table.history {
                thead { tr { th { "When (UTC)" } th { "What" } th { "Who" } th { "Command" } th.right { "Revision" } } }
                tbody {
                    @for event in events.iter().rev() {
                        @let record = &event.record;
                        tr {
                            td.nowrap { (layout::instant(record.at)) }
                            td {
                                details data-key=(record.revision) {
                                    summary class=[is_turning_point(&record.event).then_some("strong")] { (described(record)) }
                                    pre { (masked_text(&event.stored.record)) }
                                }
                            }
                            td { (record.actor) }
                            td.nowrap { code title=(record.command_id) { (layout::short_id(record.command_id)) } }
                            td.right { (record.revision) }
                        }
                    }
                }
            } }
            p.note { "The newest " (events.len()) ". " a href=(format!("/events?node={id}")) { "All of them" } }
        }
    }
}
