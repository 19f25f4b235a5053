//! Exponential backoff with jitter.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// Delays that double up to a maximum. Each is between half and all of its nominal length, so that
/// clients which lost the same server do not retry at the same time.
#[derive(Debug)]
pub struct Backoff {
    builder: ExponentialBuilder,
    delays: ExponentialBackoff,
    max: Duration,
}

impl Backoff {
    /// A backoff with these first and longest nominal delays.
    #[must_use]
    pub fn new(first: Duration, max: Duration) -> Self {
        // The jitter adds up to the whole delay.
        let builder = ExponentialBuilder::new()
            .with_min_delay(first / 2)
            .with_max_delay(max / 2)
            .with_jitter()
            .without_max_times();
        Self { builder, delays: builder.build(), max }
    }

    /// Starts again with the first delay.
    pub fn reset(&mut self) {
        self.delays = self.builder.build();
    }

    /// The next delay.
    pub fn next_delay(&mut self) -> Duration {
        self.delays.next().map_or(self.max, |delay| delay.min(self.max))
    }

    /// Sleeps for the next delay.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.next_delay()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_until_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(16));
        for nominal in [2, 4, 8, 16, 16, 16].map(Duration::from_secs) {
            let delay = backoff.next_delay();
            assert!((nominal / 2..=nominal).contains(&delay), "{delay:?} for {nominal:?}");
        }
        backoff.reset();
        assert!(backoff.next_delay() <= Duration::from_secs(2));
    }
}
