//! Drops this member's oldest events, when it is told how long to keep them. Each member does so for itself, and none by its own
//! clock alone: one that is far ahead would make everything old.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::site::settings;
use bessemer_domain::{State, Timestamp};
use bessemer_proto::v1;
use bessemer_wire::time;
use tokio::time::{Instant, interval};

use crate::operations::api::{Api, now};
use crate::operations::heard::Heard;

/// How often it is looked for events to drop. They go file by file, and no file fills so soon.
const LOOK_EVERY: Duration = Duration::from_secs(600);

/// How far what a conductor says of events may be behind them: it has yet to hear of the newest, and clocks differ.
const CONDUCTOR_LAG: Duration = Duration::from_secs(60);

/// Never ends; dropped when the member stops.
pub(crate) async fn run(api: Arc<Api>) {
    let mut looks = interval(LOOK_EVERY);
    let mut last_look = now();
    loop {
        looks.tick().await;
        // All clocks can be wrong together, for a moment.
        let confirmed = (std::mem::replace(&mut last_look, now()) + LOOK_EVERY).min(last_look);
        let Some(days) = api.setting(settings::EVENT_RETENTION) else { continue };
        // A member that was down must not act on a setting that has been reset since.
        if api.ledger.catch_up().await.is_err()
            || api.setting(settings::EVENT_RETENTION) != Some(days)
        {
            continue;
        }
        let retention = Duration::from_hours(24 * days);
        let before = {
            let conditions = api.conditions.lock().expect("nothing panics while it holds the lock");
            api.ledger.look(|state| wanted_from(state, &conditions, confirmed, retention))
        };
        let Some(before) = before else {
            tracing::info!(
                "no events are dropped: a conductor is silent, older than this member, behind with publishing, or has a clock \
                 that is behind"
            );
            continue;
        };
        let ledger = api.ledger.clone();
        let dropped = tokio::task::spawn_blocking(move || ledger.drop_events(before)).await;
        if let Ok(Err(error)) = dropped {
            tracing::error!(%error, "cannot drop events older than event_retention_days");
        }
    }
}

/// The time of the oldest events that are to be kept, if it is known. It counts from the clock that is furthest behind, of this
/// member's, every conductor's and that of history.
fn wanted_from(
    state: &State,
    conditions: &Heard<String, v1::ConductorCondition>,
    now: Timestamp,
    retention: Duration,
) -> Option<Timestamp> {
    Some(published_until(state, conditions, now)?.min(state.now()) - retention)
}

/// The time before which every event is published, by the word and the clocks of the conductors, who do that. Not known while one
/// of them is not heard, nor as long as they are behind since the ring moved: what the one before had left to do may be older.
fn published_until(
    state: &State,
    conditions: &Heard<String, v1::ConductorCondition>,
    now: Timestamp,
) -> Option<Timestamp> {
    // The others report no backlog, because they publish nothing.
    if state.publishers().map(|(conductor, _)| conductor.online).max() == Some(false) {
        return None;
    }
    let online = state.conductors().filter(|conductor| conductor.online);
    let caught_up_at = online.map(|conductor| {
        let condition = conditions.of(&conductor.id.to_string(), Instant::now())?;
        let said_at = time::from_proto(condition.said_at.as_ref()?);
        let since = condition.unpublished_since.as_ref().map_or(said_at, time::from_proto);
        // For how long it has been behind is right whatever its clock says.
        Some(said_at.min(now) - said_at.since(since))
    });
    let until = caught_up_at.min().flatten()? - CONDUCTOR_LAG;
    let ring_moved_at = state.conductors().map(|conductor| conductor.since).max()?;
    (until > ring_moved_at).then_some(until)
}

#[cfg(test)]
mod tests {
    use bessemer_domain::model::conductor::Registration;
    use bessemer_domain::model::ids::{CommandId, ConductorId, Incarnation};
    use bessemer_domain::{Event, EventRecord, FeatureLevel, Revision, Subject};
    use uuid::Uuid;

    use super::*;

    fn minute(n: u64) -> Timestamp {
        Timestamp::default() + Duration::from_secs(60 * n)
    }

    fn event(at: Timestamp, subject: Subject, event: Event) -> EventRecord {
        let (actor, command_id) = (String::new(), CommandId::new(Uuid::nil()));
        EventRecord { revision: Revision(1), subject, sequence: 1, at, actor, command_id, event }
    }

    /// Of a cluster whose conductor came up in minute 10, and whose newest event is of `now`.
    fn state(now: Timestamp) -> State {
        let registration = Box::new(Registration {
            incarnation: Incarnation::new(Uuid::nil()),
            conductor_group: String::new(),
            hardware_types: ["fake".to_owned()].into(),
            address: "127.0.0.1:1".to_owned(),
        });
        let conductor = Subject::Conductor(ConductorId::try_new("c").unwrap());
        let registered = Event::ConductorRegistered { registration };
        let newest = Event::FeatureLevelRaised { to: FeatureLevel(1) };
        State::of_subjects([
            &event(minute(10), conductor, registered),
            &event(now, Subject::Cluster, newest),
        ])
    }

    /// What the conductor says at a time by its clock: since when it has events to publish.
    fn said(at: u64, unpublished_since: Option<u64>) -> Heard<String, v1::ConductorCondition> {
        let condition = v1::ConductorCondition {
            unpublished_since: unpublished_since.map(|since| time::to_proto(minute(since))),
            said_at: Some(time::to_proto(minute(at))),
            ..Default::default()
        };
        let mut conditions = Heard::default();
        conditions.note([("c".to_owned(), condition)], Instant::now());
        conditions
    }

    #[test]
    fn events_are_known_to_be_published_up_to_where_conductors_have_caught_up() {
        let state = state(minute(10));
        let until = |conditions| published_until(&state, &conditions, minute(99));
        assert_eq!(until(said(99, None)), Some(minute(98)));
        assert_eq!(until(said(99, Some(50))), Some(minute(49)));
        assert_eq!(until(said(99, Some(10))), None, "it has never caught up");
        assert_eq!(until(said(11, None)), None, "it may not have looked yet");
        assert_eq!(until(Heard::default()), None, "it is silent");
        assert_eq!(published_until(&State::default(), &said(99, None), minute(99)), None);
    }

    #[test]
    fn one_clock_that_is_ahead_makes_nothing_old() {
        let retention = Duration::from_secs(60 * 20);
        for (history, conductor, own) in [(99, 100, 9000), (9000, 100, 100), (99, 9000, 100)] {
            let (state, conditions) = (state(minute(history)), said(conductor, None));
            let from = wanted_from(&state, &conditions, minute(own), retention);
            assert_eq!(from, Some(minute(79)), "{history} {conductor} {own}");
        }
        // For forty minutes it has not published anything.
        let behind = said(9000, Some(8960));
        let from = wanted_from(&state(minute(99)), &behind, minute(100), retention);
        assert_eq!(from, Some(minute(39)));
    }
}
