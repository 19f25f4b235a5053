//! What conductors say with their heartbeats: soft state, which the ledger need not know. Time is given, never read.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;

/// What is older says nothing any more: conductors speak several times a second.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// The newest that was said of each `K`.
#[derive(Debug)]
pub(crate) struct Heard<K, V> {
    entries: HashMap<K, (V, Instant)>,
    pruned_at: Option<Instant>,
}

impl<K, V> Default for Heard<K, V> {
    fn default() -> Self {
        Self { entries: HashMap::new(), pruned_at: None }
    }
}

impl<K: Eq + Hash, V> Heard<K, V> {
    /// Notes what a heartbeat carried, and drops what is stale.
    pub(crate) fn note(&mut self, said: impl IntoIterator<Item = (K, V)>, at: Instant) {
        // Pruning with every heartbeat would cost conductors times entries.
        if self.pruned_at.is_none_or(|pruned_at| at.duration_since(pruned_at) >= STALE_AFTER) {
            self.entries.retain(|_, (_, heard)| at.duration_since(*heard) < STALE_AFTER);
            self.pruned_at = Some(at);
        }
        self.entries.extend(said.into_iter().map(|(of, value)| (of, (value, at))));
    }

    /// What was said last, unless that is stale.
    pub(crate) fn of(&self, of: &K, now: Instant) -> Option<&V> {
        let (value, heard) = self.entries.get(of)?;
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
        assert!(heard.entries.is_empty());
    }
}
