//! The schedule of a host's backups, and their names.
//!
//! The revision orders backups. Their names begin with a time and must sort in the same order,
//! because operators and copy jobs take the last file.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use bessemer_runtime::clock::TOLERANCE;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Backup {
    pub(crate) revision: u64,
    pub(crate) name: String,
    pub(crate) written_at: SystemTime,
    pub(crate) hosts: BTreeMap<u64, IpAddr>,
    /// Whether a member of another version than this program's has made it.
    pub(crate) is_of_other_version: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Cleanup {
    Remove(String),
    /// Gives a backup the name and the modification time of an earlier moment.
    Backdate(String, SystemTime),
}

/// The start of the name of a backup.
pub(crate) fn timestamp(at: SystemTime) -> String {
    let at = time::OffsetDateTime::from(at);
    format!("{}T{:02}{:02}{:02}Z", at.date(), at.hour(), at.minute(), at.second())
}

/// The age of a backup with a time in the future is unknown, so it counts as too old.
pub(crate) fn is_due(backups: &[Backup], interval: Duration, now: SystemTime) -> bool {
    let ages = backups.iter().map(|it| (now + TOLERANCE).duration_since(it.written_at).ok());
    ages.min().flatten().is_none_or(|age| age >= interval + TOLERANCE)
}

/// The fate of the `earlier` backups after a new one, which counts towards `keep`. The last one
/// of another version stays in addition, because only it leads back from an upgrade.
pub(crate) fn cleanup(mut earlier: Vec<Backup>, new: SystemTime, keep: usize) -> Vec<Cleanup> {
    earlier.sort();
    let surplus = earlier.len().saturating_sub(keep.saturating_sub(1));
    let way_back = earlier.iter().rfind(|it| it.is_of_other_version).map(|it| it.name.clone());
    let removed = earlier.extract_if(..surplus, |it| way_back.as_ref() != Some(&it.name));
    let mut steps: Vec<_> = removed.map(|it| Cleanup::Remove(it.name)).collect();
    let is_taken = |at| earlier.iter().any(|it| it.name.starts_with(&timestamp(at)));
    let mut next_name = timestamp(new);
    let mut next_at = new;
    for backup in earlier.iter().rev() {
        if backup.name < next_name && backup.written_at <= new {
            next_name.clone_from(&backup.name);
            next_at = backup.written_at;
            continue;
        }
        next_at -= Duration::from_secs(1);
        while is_taken(next_at) {
            next_at -= Duration::from_secs(1);
        }
        next_name = timestamp(next_at);
        steps.push(Cleanup::Backdate(backup.name.clone(), next_at));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(second)
    }

    fn name(second: u64) -> String {
        timestamp(at(second)) + "-h-1.backup"
    }

    /// Backups with these times, in the order of their revisions.
    fn backups(seconds: &[u64]) -> Vec<Backup> {
        let backup = |(revision, it): (u64, &u64)| Backup {
            revision,
            name: name(*it),
            written_at: at(*it),
            hosts: BTreeMap::new(),
            is_of_other_version: false,
        };
        (1..).zip(seconds).map(backup).collect()
    }

    #[test]
    fn backup_is_due_after_the_interval_and_after_a_wrong_clock() {
        for (times, expected) in
            [(&[][..], true), (&[10, 50], false), (&[40], true), (&[900, 50], true)]
        {
            assert_eq!(
                is_due(&backups(times), Duration::from_secs(60), at(100)),
                expected,
                "{times:?}"
            );
        }
    }

    #[test]
    fn cleanup_keeps_the_highest_revisions_and_makes_their_names_sort() {
        let remove = |second| Cleanup::Remove(name(second));
        let backdate = |from, to| Cleanup::Backdate(name(from), at(to));
        for (times, expected) in [
            (&[10, 20][..], vec![]),
            (&[10, 20, 30], vec![remove(10)]),
            (&[900, 20, 30], vec![remove(900)]),
            (&[900, 20], vec![backdate(900, 19)]),
            (&[800, 900], vec![backdate(900, 99), backdate(800, 98)]),
            (&[99, 900], vec![backdate(900, 98), backdate(99, 97)]),
        ] {
            assert_eq!(cleanup(backups(times), at(100), 3), expected, "{times:?}");
        }
    }

    #[test]
    fn cleanup_keeps_the_last_backup_from_before_an_upgrade() {
        for (old, keep, removed) in
            [(2, 1, &[10, 30, 40][..]), (2, 3, &[10]), (4, 1, &[10, 20, 30]), (3, 3, &[10, 20])]
        {
            let mut earlier = backups(&[10, 20, 30, 40]);
            earlier[..old].iter_mut().for_each(|it| it.is_of_other_version = true);
            let expected: Vec<_> = removed.iter().map(|it| Cleanup::Remove(name(*it))).collect();
            assert_eq!(cleanup(earlier, at(100), keep), expected, "{old} old, keep {keep}");
        }
    }
}
