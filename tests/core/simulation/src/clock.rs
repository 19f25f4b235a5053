//! Per-host wall clocks, with skew and jumps.

use std::cell::Cell;
use std::time::Duration;

use bessemer_domain::Timestamp;

/// The wall time at the start of a run, before skew: 2026-01-01.
const EPOCH_MICROS: u64 = 1_767_225_600_000_000;

/// The maximum skew of a host's clock, in either direction. The node's current conductor checks a
/// step's deadline against its own clock, and the shortest timeout is a minute. Clocks that differ
/// by more would end steps early, which is not simulated.
pub(crate) const CLOCK_SKEW_MAX: Duration = Duration::from_secs(20);

/// A host's clock.
#[derive(Debug, Default)]
pub(crate) struct WallClock {
    ahead: Cell<Duration>,
}

impl WallClock {
    /// Sets the offset from a clock that lags by the maximum skew.
    pub(crate) fn set(&self, ahead: Duration) {
        self.ahead.set(ahead);
    }

    pub(crate) fn read(&self, monotonic: Duration) -> Timestamp {
        Timestamp::from_micros(EPOCH_MICROS) + monotonic + self.ahead.get()
    }
}
