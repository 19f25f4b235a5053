//! The logs that a conductor has, and the rules by which they are selected and deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use strum::{EnumString, IntoStaticStr};

use super::lines::{Line, Lines};

/// A small file still takes a block.
const LOG_BYTES_MIN: usize = 4096;

/// What a log is of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, EnumString, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(super) enum Kind {
    /// The console of a deployed system.
    Console,
    Power,
    Plan,
}

/// Identifies a log on this conductor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) node: NodeId,
    /// A time of the ledger at which the operation was running, in microseconds.
    pub(super) since: u64,
    pub(super) kind: Kind,
    /// The position of the first line, which tells the logs from before and after a restart apart.
    pub(super) first: u64,
}

impl Key {
    /// See `ReadLogsRequest`.
    pub(super) fn is_within(&self, since: u64, until: Option<u64>) -> bool {
        self.kind != Kind::Console
            && self.since >= since
            && until.is_none_or(|until| {
                self.since < until || (self.since == until && self.kind == Kind::Power)
            })
    }

    pub(super) fn file_name(&self, has_failed: bool) -> String {
        let kind = self.kind.into_str();
        let extension = if has_failed { "failed" } else { "log" };
        format!("{}_{}_{}_{kind}.{extension}", self.node, self.since, self.first)
    }

    /// The key, and whether its work has failed. `None` for a file that is not a log.
    pub(super) fn of_file(name: &str) -> Option<(Self, bool)> {
        let [node, since, first, kind, extension] = name.split(['_', '.']).collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let key = Self {
            node: node.parse().ok()?,
            since: since.parse().ok()?,
            kind: kind.parse().ok()?,
            first: first.parse().ok()?,
        };
        let has_failed = extension == "failed";
        (key.file_name(has_failed) == name).then_some((key, has_failed))
    }
}

#[derive(Debug, Default)]
pub(super) struct Entry {
    /// `None` if the log is only in its file.
    pub(super) lines: Option<Lines>,
    pub(super) bytes: usize,
    pub(super) has_failed: bool,
    /// Whether its file lacks lines.
    pub(super) is_unsaved: bool,
    /// The time of the last line, in microseconds since 1970.
    pub(super) written_micros: u64,
}

#[derive(Debug, Default)]
pub(super) struct Index(pub(super) BTreeMap<Key, Entry>);

impl Index {
    /// Oldest first.
    pub(super) fn of(&self, node: NodeId) -> impl DoubleEndedIterator<Item = (&Key, &Entry)> {
        let bound = |at, kind| Key { node, since: at, kind, first: at };
        self.0.range(bound(0, Kind::Console)..=bound(u64::MAX, Kind::Plan))
    }

    pub(super) fn push(&mut self, key: Key, line: Line, now_micros: u64) {
        let entry = self.0.entry(key).or_default();
        let lines = entry.lines.get_or_insert_default();
        lines.push(line);
        entry.bytes = lines.bytes();
        entry.is_unsaved = true;
        entry.written_micros = now_micros;
    }

    /// Removes the logs that are too old or too many, and returns their keys.
    pub(super) fn prune(
        &mut self,
        now_micros: u64,
        age_max: Duration,
        bytes_max: usize,
    ) -> Vec<Key> {
        let size = |entry: &Entry| entry.bytes.max(LOG_BYTES_MIN);
        let age =
            |entry: &Entry| Duration::from_micros(now_micros.saturating_sub(entry.written_micros));
        let old = self.0.extract_if(.., |_, entry| age(entry) > age_max);
        let mut removed: Vec<_> = old.map(|(key, _)| key).collect();
        let mut total: usize = self.0.values().map(size).sum();
        if total <= bytes_max {
            return removed;
        }
        // A log that has just been written is of running work, which may still fail.
        let rank =
            |it: &Entry| (it.has_failed || age(it) < Duration::from_hours(1), it.written_micros);
        let mut order: Vec<_> = self.0.iter().map(|(key, entry)| (rank(entry), *key)).collect();
        order.sort_unstable();
        for (_, key) in order {
            if total <= bytes_max {
                break;
            }
            total -= self.0.remove(&key).map_or(0, |entry| size(&entry));
            removed.push(key);
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000_000;

    fn key(since: u64, is_plan: bool) -> Key {
        let kind = if is_plan { Kind::Plan } else { Kind::Power };
        Key { node: NodeId::new(uuid::Uuid::nil()), since, kind, first: 9 }
    }

    #[test]
    fn old_logs_go_first_and_failures_last() {
        let mut index = Index::default();
        for (day, has_failed) in [(1, true), (5, true), (6, false), (7, false), (10, false)] {
            let entry =
                Entry { bytes: 10_000, has_failed, written_micros: day * DAY, ..Entry::default() };
            index.0.insert(key(day, true), entry);
        }
        let removed = index.prune(10 * DAY, Duration::from_micros(7 * DAY), 20_000);
        assert_eq!(removed.iter().map(|it| it.since).collect::<Vec<_>>(), [1, 6, 7]);
    }

    #[test]
    fn power_off_after_a_failure_belongs_to_it_and_the_next_plan_does_not() {
        assert!(key(20, false).is_within(10, Some(20)));
        assert!(!key(20, true).is_within(10, Some(20)));
        assert!(!key(9, true).is_within(10, None));
    }

    #[test]
    fn only_its_own_file_names_are_logs() {
        let name = key(5, true).file_name(true);
        assert_eq!(name, "00000000-0000-0000-0000-000000000000_5_9_plan.failed");
        assert_eq!(Key::of_file(&name), Some((key(5, true), true)));
        assert_eq!(Key::of_file(&name.replace("failed", "txt")), None);
    }
}
