//! An in-memory cache of what conductors report in heartbeats. Callers pass in the time.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;

/// Conductors report several times a second.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// The latest reported value for each key.
#[derive(Debug)]
pub(crate) struct HeartbeatCache<K, V> {
    entries: HashMap<K, (V, Instant)>,
    pruned_at: Option<Instant>,
}

impl<K, V> Default for HeartbeatCache<K, V> {
    fn default() -> Self {
        Self { entries: HashMap::new(), pruned_at: None }
    }
}

impl<K: Eq + Hash, V> HeartbeatCache<K, V> {
    /// Records a heartbeat's values, and prunes stale entries.
    pub(crate) fn note(&mut self, said: impl IntoIterator<Item = (K, V)>, at: Instant) {
        // Pruning with every heartbeat would cost conductors times entries.
        if self.pruned_at.is_none_or(|pruned_at| at.duration_since(pruned_at) >= STALE_AFTER) {
            self.entries.retain(|_, (_, heard)| at.duration_since(*heard) < STALE_AFTER);
            self.pruned_at = Some(at);
        }
        self.entries.extend(said.into_iter().map(|(of, value)| (of, (value, at))));
    }

    /// The latest value, unless it is stale.
    pub(crate) fn of(&self, of: &K, now: Instant) -> Option<&V> {
        let (value, heard) = self.entries.get(of)?;
        (now.duration_since(*heard) < STALE_AFTER).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_only_fresh_entries() {
        let (mut heard, start) = (HeartbeatCache::default(), Instant::now());
        heard.note([("node", 7)], start);
        assert_eq!(heard.of(&"node", start), Some(&7));
        assert_eq!(heard.of(&"other", start), None);
        assert_eq!(heard.of(&"node", start + STALE_AFTER), None);
        heard.note([], start + STALE_AFTER);
        assert!(heard.entries.is_empty());
    }
}
