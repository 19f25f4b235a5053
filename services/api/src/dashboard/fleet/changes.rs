//! Streams the map's rows as nodes change.
//!
//! The stream follows the ledger's tip at a limited rate, reads the intervening events from the
//! store, and sends the current rows of their nodes. A client that falls far behind must fetch all
//! rows again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::Event;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::selector::Field;
use bessemer_domain::{Revision, Subject, Tip};
use futures::stream::{self, Stream, StreamExt, unfold};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::view::View;
use super::{attention, row};
use crate::dashboard::{Dashboard, layout, live};

/// The minimum interval between messages, short enough to appear immediate.
const MESSAGE_EVERY: Duration = Duration::from_millis(150);

/// The refresh interval of the charts and the member's status, which change without a revision.
const POLL_PERIOD: Duration = Duration::from_secs(2);

/// The most events read for one message. A client that is further behind fetches all rows.
const EVENTS_MAX: u64 = 5_000;

/// The one field of a record that is needed.
#[derive(Deserialize)]
struct RecordSubject {
    subject: Subject,
}

/// The nodes that a range of events affects.
enum Touched {
    Some(BTreeSet<NodeId>),
    /// The ring or a setting changed, or there were too many events to read.
    Any,
}

struct Follower {
    dashboard: Arc<Dashboard>,
    view: View,
    may_act: bool,
    tips: watch::Receiver<Tip>,
    after: Tip,
    /// When the next message may be sent.
    not_before: Instant,
    looked_at: Instant,
    /// The sections as last sent, so that only changes are sent.
    sections: Vec<(&'static str, String)>,
}

/// Streams the changes after `from`, the last tip that the page received, or else from now on.
pub(super) fn follow(
    dashboard: Arc<Dashboard>,
    from: Option<Tip>,
    view: View,
    may_act: bool,
) -> impl Stream<Item = Event> + Send {
    let tips = dashboard.api.ledger.applied();
    let from = from.filter(|from| is_known(&dashboard, from));
    let after = from.unwrap_or_else(|| *tips.borrow());
    let looked_at = Instant::now();
    let sections = Vec::new();
    let follower = Follower {
        dashboard,
        view,
        may_act,
        tips,
        after,
        not_before: looked_at,
        looked_at,
        sections,
    };
    // The page fetches all rows after `begin`, which covers earlier changes.
    let begin = from.is_none().then(|| live::event("begin", &json!(after)));
    let changes = unfold(follower, |mut follower| async move {
        let events = follower.next().await?;
        Some((stream::iter(events), follower))
    });
    stream::iter(begin).chain(changes.flatten())
}

/// Whether `tip` is in this member's history. After a restore, the same revisions hold different
/// events.
fn is_known(dashboard: &Dashboard, tip: &Tip) -> bool {
    let before = Revision(tip.revision.0.saturating_sub(1));
    let found = dashboard.api.ledger.events_after(before, 1);
    found.is_ok_and(|events| events.first().is_some_and(|event| event.hash == tip.hash))
}

impl Follower {
    async fn next(&mut self) -> Option<Vec<Event>> {
        sleep_until(self.not_before).await;
        let after = self.after.revision;
        let look = self.looked_at + POLL_PERIOD;
        let moved = async {
            let tip = self.tips.wait_for(|tip| tip.revision > after).await;
            tip.map(|tip| *tip)
        };
        let tip = match timeout_at(look, moved).await {
            // The state machine has ended.
            Ok(Err(_)) => return None,
            Ok(Ok(tip)) => Some(tip),
            Err(_elapsed) => None,
        };
        let mut events = Vec::new();
        if let Some(tip) = tip {
            events.push(self.rows(tip));
            self.after = tip;
            self.not_before = Instant::now() + MESSAGE_EVERY;
        }
        if Instant::now() >= look {
            self.looked_at = Instant::now();
            events.extend(self.changed_sections());
        }
        Some(events)
    }

    /// The rows affected by the events up to `tip`.
    fn rows(&self, tip: Tip) -> Event {
        let Touched::Some(nodes) = self.touched(tip.revision) else {
            return live::event("reset", &json!(tip));
        };
        self.dashboard.api.ledger.look(|state| {
            let (mut rows, mut gone) = (Vec::new(), Vec::new());
            for id in nodes {
                match state.node(id).filter(|node| state.selects(&self.view.selector, node)) {
                    Some(node) => rows.push(row::row(state, &self.view, node)),
                    None => gone.push(id.to_string()),
                }
            }
            live::event("rows", &json!({ "tip": tip, "rows": rows, "gone": gone }))
        })
    }

    fn touched(&self, tip: Revision) -> Touched {
        if tip.0 - self.after.revision.0 > EVENTS_MAX {
            return Touched::Any;
        }
        let (mut nodes, mut after) = (BTreeSet::new(), self.after.revision);
        while after < tip {
            // The ledger may be ahead of `tip`. Those events belong to the next message.
            let remaining = (tip.0 - after.0) as usize;
            let Ok(batch) = self.dashboard.api.ledger.events_after(after, remaining) else {
                return Touched::Any;
            };
            for stored in &batch {
                match serde_json::from_slice(&stored.record) {
                    Ok(RecordSubject { subject: Subject::Node(id) }) => drop(nodes.insert(id)),
                    Ok(RecordSubject { subject: Subject::Conductor(_) | Subject::Cluster })
                    | Err(_) => {
                        return Touched::Any;
                    }
                    Ok(RecordSubject { subject: Subject::Allocation(id) }) => {
                        let ledger = &self.dashboard.api.ledger;
                        nodes.extend(ledger.look(|state| state.allocation(id)?.outcome.node()));
                    }
                    Ok(RecordSubject { subject: Subject::Template(_) })
                        if self.view.mentions(Field::Drift) =>
                    {
                        return Touched::Any;
                    }
                    // Nothing else is on the map.
                    Ok(_) => {}
                }
                after = stored.revision;
            }
            if batch.is_empty() {
                break;
            }
        }
        Touched::Some(nodes)
    }

    fn changed_sections(&mut self) -> Vec<Event> {
        let state = self.dashboard.api.ledger.state();
        let sections = [
            attention::causes(&state, self.view.nodes(&state), self.may_act),
            super::capacity::tables(&state, &Vec::from_iter(self.view.nodes(&state))),
            super::charts(&self.dashboard),
            layout::standing(&self.dashboard.api),
        ];
        let made: Vec<_> =
            sections.into_iter().map(|section| (section.id, section.body.into_string())).collect();
        let changed = made.iter().filter(|section| !self.sections.contains(section));
        let events = changed
            .map(|(id, html)| live::event("section", &json!({ "id": id, "html": html })))
            .collect();
        self.sections = made;
        events
    }
}
