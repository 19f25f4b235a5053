//! What conductors say with their heartbeats: soft state, which the ledger need not know. Time is given, never read.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;

/// What is older says nothing any more: conductors speak several times a second.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// The newest that was said of each `K`.
#[derive(Debug)]
pub(crate) struct Heard<K, V>(HashMap<K, (V, Instant)>);

impl<K, V> Default for Heard<K, V> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Eq + Hash, V> Heard<K, V> {
    /// Notes what a heartbeat carried, and drops what is stale.
    pub(crate) fn note(&mut self, said: impl IntoIterator<Item = (K, V)>, at: Instant) {
        self.0.retain(|_, (_, heard)| at.duration_since(*heard) < STALE_AFTER);
        self.0.extend(said.into_iter().map(|(of, value)| (of, (value, at))));
    }

    /// What was said last, unless that is stale.
    pub(crate) fn of(&self, of: &K, now: Instant) -> Option<&V> {
        let (value, heard) = self.0.get(of)?;
        (now.duration_since(*heard) < STALE_AFTER).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_said_a_moment_ago_is_told() {
        let (mut heard, start) = (Heard::default(), Instant::now());
        heard.note([("node", 7)], start);
        assert_eq!(heard.of(&"node", start), Some(&7));
        assert_eq!(heard.of(&"other", start), None);
        assert_eq!(heard.of(&"node", start + STALE_AFTER), None);
        heard.note([], start + STALE_AFTER);
        assert!(heard.0.is_empty());
    }
}
