//! Decides when a NATS server that fails its probes is restarted.

use std::time::{Duration, Instant};

/// Each restart that does not help doubles the next wait, up to this many times.
const DOUBLINGS_MAX: u32 = 5;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// It listens only after it has read its store.
    #[error("does not listen")]
    NotListening,
    #[error("does not answer: {0}")]
    Hung(String),
    /// The cause may be another server, which gets its restart first.
    #[error("does not serve the stream: {0}")]
    NoStream(String),
    #[error("has a replica that does not follow the stream")]
    ReplicaSilent,
    #[error("has lost the directory of its store")]
    StoreRemoved,
}

impl Fault {
    const fn patience(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Hung(_) | Self::StoreRemoved => 10,
            Self::ReplicaSilent => 20,
            Self::NoStream(_) => 45,
            Self::NotListening => 120,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A start or an election may still explain it.
    Wait,
    Report,
    Restart,
}

/// The state since the last probe that passed.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    failing: Option<(Instant, bool)>,
    restarts: u32,
}

impl Watchdog {
    pub(crate) fn judge(&mut self, fault: &Fault, now: Instant) -> Verdict {
        // The time of a slow start does not count against the running server.
        let listens = *fault != Fault::NotListening;
        self.failing.take_if(|(_, listened)| listens && !*listened);
        let failing_for = now - self.failing.get_or_insert((now, listens)).0;
        if failing_for >= fault.patience() * (1 << self.restarts.min(DOUBLINGS_MAX)) {
            *self = Self { failing: None, restarts: self.restarts + 1 };
            Verdict::Restart
        } else if self.restarts > 0 || failing_for >= fault.patience() / 2 {
            Verdict::Report
        } else {
            Verdict::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_back_off_and_spare_a_slow_start() {
        let hung = Fault::Hung(String::new());
        let start = Instant::now();
        let mut watchdog = Watchdog::default();
        for (second, fault, expected) in [
            (0, &Fault::NotListening, Verdict::Wait),
            (99, &Fault::NotListening, Verdict::Report),
            (100, &hung, Verdict::Wait),
            (105, &hung, Verdict::Report),
            (110, &hung, Verdict::Restart),
            (111, &hung, Verdict::Report),
            (130, &hung, Verdict::Report),
            (131, &hung, Verdict::Restart),
        ] {
            assert_eq!(
                watchdog.judge(fault, start + Duration::from_secs(second)),
                expected,
                "{second}"
            );
        }
    }
}
