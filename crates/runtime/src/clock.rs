//! The time of day by the majority of the cluster's clocks, as far as this process knows it.
//!
//! A reference time is carried forward by the monotonic clock, so a step of the host's own clock is
//! outvoted from its first moment.

use std::time::{Duration, Instant, SystemTime};

use parking_lot::RwLock;

/// The host's own clock is used while it is this close to the reference.
pub const TOLERANCE: Duration = Duration::from_secs(2);

/// Longer than an election.
const REFERENCE_LIFETIME: Duration = Duration::from_secs(15);

/// A member's own comparison, and the time that a member has reported. `bessemer serve` has both.
static REFERENCES: RwLock<[Option<Reading>; 2]> = RwLock::new([None; 2]);

/// The time that a clock showed at some moment.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    time: SystemTime,
    at: Instant,
}

impl Reading {
    /// The time in the response to a request that was `sent` then. `None` if the response took so
    /// long that the time is too uncertain.
    #[must_use]
    pub fn of_response(time: impl TryInto<SystemTime>, sent: Instant) -> Option<Self> {
        let round_trip = Some(sent.elapsed()).filter(|it| *it < TOLERANCE)?;
        Some(Self { time: time.try_into().ok()?, at: sent + round_trip / 2 })
    }

    /// The time that the clock shows now, if the reading is recent.
    #[must_use]
    pub fn now(self) -> Option<SystemTime> {
        self.time.checked_add(Some(self.at.elapsed()).filter(|it| *it < REFERENCE_LIFETIME)?)
    }
}

/// The host's time, unless the majority disagrees with it.
#[must_use]
pub fn now() -> SystemTime {
    let references = *REFERENCES.read();
    let reference = references.into_iter().flatten().find_map(Reading::now);
    let local = SystemTime::now();
    reference.filter(|it| distance(*it, local) > TOLERANCE).unwrap_or(local)
}

/// Records the time on which a member has found the voters to agree.
pub fn set_majority(time: SystemTime) -> Reading {
    let reading = Reading { time, at: Instant::now() };
    REFERENCES.write()[0] = Some(reading);
    reading
}

/// Records the majority's time from a member's response.
pub fn follow(time: Option<impl TryInto<SystemTime>>, sent: Instant) {
    if let Some(reading) = time.and_then(|time| Reading::of_response(time, sent)) {
        REFERENCES.write()[1] = Some(reading);
    }
}

/// The absolute difference of two times.
#[must_use]
pub fn distance(one: SystemTime, other: SystemTime) -> Duration {
    one.duration_since(other).unwrap_or_else(|error| error.duration())
}
