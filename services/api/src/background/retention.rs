//! Deletes this member's events after the retention period, if one is set. Each member does so
//! independently, but never by its own clock alone: a clock far ahead would expire all events.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::site::settings;
use bessemer_domain::{State, Timestamp};
use bessemer_proto::v1;
use bessemer_wire::time;
use tokio::time::{Instant, interval};

use crate::handlers::api::{Api, now};
use crate::handlers::heard::HeartbeatCache;

/// Events are deleted a file at a time, and no file fills within this interval.
const POLL_PERIOD: Duration = Duration::from_secs(600);

/// The margin on a conductor's report, for replication lag and clock skew.
const CONDUCTOR_LAG: Duration = Duration::from_secs(60);

/// Never ends; dropped when the member stops.
pub(crate) async fn run(api: Arc<Api>) {
    let mut looks = interval(POLL_PERIOD);
    let mut last_look = now();
    loop {
        looks.tick().await;
        // All clocks can be wrong together, for a moment.
        let confirmed = (std::mem::replace(&mut last_look, now()) + POLL_PERIOD).min(last_look);
        let Some(days) = api.setting(settings::EVENT_RETENTION) else { continue };
        // A member that was down must not act on a setting that has been reset since.
        if api.ledger.catch_up().await.is_err()
            || api.setting(settings::EVENT_RETENTION) != Some(days)
        {
            continue;
        }
        let retention = Duration::from_hours(24 * days);
        let before = {
            let conditions = api.conditions.lock();
            api.ledger.look(|state| wanted_from(state, &conditions, confirmed, retention))
        };
        let Some(before) = before else {
            tracing::info!(
                "no events are dropped: a conductor is silent, older than this API service, behind with publishing, or has a clock \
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

/// The time from which events must be kept, if known. It is based on the earliest of this member's
/// clock, the conductors' clocks and the ledger's clock.
fn wanted_from(
    state: &State,
    conditions: &HeartbeatCache<String, v1::ConductorCondition>,
    now: Timestamp,
    retention: Duration,
) -> Option<Timestamp> {
    Some(published_until(state, conditions, now)?.min(state.now()) - retention)
}

/// The time before which all events are published, by the conductors' reports and clocks. Unknown
/// while a conductor has not reported, or until they have caught up with the last ring change: the
/// previous owner's backlog may be older.
fn published_until(
    state: &State,
    conditions: &HeartbeatCache<String, v1::ConductorCondition>,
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
        // The backlog's age does not depend on the conductor's clock offset.
        Some(said_at.min(now) - said_at.since(since))
    });
    let until = caught_up_at.min().flatten()? - CONDUCTOR_LAG;
    let ring_moved_at = state.conductors().map(|conductor| conductor.since).max()?;
    (until > ring_moved_at).then_some(until)
}

#[cfg(test)]
mod tests {
    use bessemer_domain::conductor::Registration;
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

    /// A state whose conductor registered at minute 10, and whose newest event is at `now`.
    fn state(now: Timestamp) -> State {
        let registration = Box::new(Registration {
            incarnation: Incarnation::new(Uuid::nil()),
            conductor_group: String::new(),
            hardware_types: ["fake".to_owned()].into(),
            address: "127.0.0.1:1".to_owned(),
            settings: Default::default(),
        });
        let conductor = Subject::Conductor(ConductorId::try_new("c").unwrap());
        let registered = Event::ConductorRegistered { registration };
        let newest = Event::FeatureLevelRaised { to: FeatureLevel(1), from: None };
        let mut state = State::default();
        for record in
            [event(minute(10), conductor, registered), event(now, Subject::Cluster, newest)]
        {
            state.evolve_subject(&record, bessemer_domain::EventHash::default());
        }
        state
    }

    /// A conductor's report of its backlog, with both times in minutes on its own clock.
    fn said(
        at: u64,
        unpublished_since: Option<u64>,
    ) -> HeartbeatCache<String, v1::ConductorCondition> {
        let condition = v1::ConductorCondition {
            unpublished_since: unpublished_since.map(|since| time::to_proto(minute(since))),
            said_at: Some(time::to_proto(minute(at))),
            ..Default::default()
        };
        let mut conditions = HeartbeatCache::default();
        conditions.note([("c".to_owned(), condition)], Instant::now());
        conditions
    }

    #[test]
    fn published_until_follows_the_conductors_backlog() {
        let state = state(minute(10));
        let until = |conditions| published_until(&state, &conditions, minute(99));
        assert_eq!(until(said(99, None)), Some(minute(98)));
        assert_eq!(until(said(99, Some(50))), Some(minute(49)));
        assert_eq!(until(said(99, Some(10))), None, "it has never caught up");
        assert_eq!(until(said(11, None)), None, "it may not have looked yet");
        assert_eq!(until(HeartbeatCache::default()), None, "it is silent");
        assert_eq!(published_until(&State::default(), &said(99, None), minute(99)), None);
    }

    #[test]
    fn retention_ignores_one_clock_that_is_ahead() {
        let retention = Duration::from_secs(60 * 20);
        for (history, conductor, own) in [(99, 100, 9000), (9000, 100, 100), (99, 9000, 100)] {
            let (state, conditions) = (state(minute(history)), said(conductor, None));
            let from = wanted_from(&state, &conditions, minute(own), retention);
            assert_eq!(from, Some(minute(79)), "{history} {conductor} {own}");
        }
        // The conductor has published nothing for forty minutes.
        let behind = said(9000, Some(8960));
        let from = wanted_from(&state(minute(99)), &behind, minute(100), retention);
        assert_eq!(from, Some(minute(39)));
    }
}
