//! The time on which the voters' clocks agree, and when the ledger's time is set back to it.

use std::time::Duration;

use crate::model::Timestamp;

/// The ledger's time may be this far ahead of the clocks.
pub const AHEAD_MAX: Duration = Duration::from_secs(5);

/// 2026-01-01, which is before the first release. An earlier clock was never set.
const EARLIEST: Timestamp = Timestamp::from_micros(1_767_225_600_000_000);

/// The median of the clocks, or `None` if they are not those of a quorum. `previous`, the last
/// result carried forward, breaks a tie; without it the earlier time wins.
#[must_use]
pub fn majority(
    clocks: &[Timestamp],
    voters: usize,
    previous: Option<Timestamp>,
) -> Option<Timestamp> {
    if clocks.len() * 2 <= voters {
        return None;
    }
    let mut sorted = clocks.to_vec();
    sorted.sort_unstable();
    let middle = [sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]];
    middle.into_iter().min_by_key(|time| previous.map(|it| it.since(*time).max(time.since(it))))
}

/// Whether a quorum of the clocks is behind the ledger's time.
#[must_use]
pub fn is_ledger_ahead(ledger: Timestamp, clocks: &[Timestamp], voters: usize) -> bool {
    let behind = clocks.iter().filter(|it| **it > EARLIEST && ledger.since(**it) > AHEAD_MAX);
    behind.count() * 2 > voters
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(number: u64) -> Timestamp {
        EARLIEST + Duration::from_hours(number)
    }

    #[test]
    fn majority_outvotes_a_wrong_clock() {
        for (clocks, voters, previous, expected) in [
            (vec![99, 5, 5], 3, None, Some(5)),
            (vec![1, 5, 5], 3, Some(1), Some(5)),
            (vec![99, 5], 3, None, Some(5)),
            (vec![1, 5], 3, Some(5), Some(5)),
            (vec![99], 3, Some(5), None),
            (vec![99], 1, Some(5), Some(99)),
            (vec![], 0, None, None),
        ] {
            let times: Vec<_> = clocks.iter().copied().map(hour).collect();
            assert_eq!(
                majority(&times, voters, previous.map(hour)),
                expected.map(hour),
                "{clocks:?}"
            );
        }
    }

    #[test]
    fn correction_needs_a_quorum_of_plausible_clocks() {
        for (clocks, expected) in
            [([5, 5], true), ([5, 9], false), ([9, 9], false), ([0, 0], false)]
        {
            assert_eq!(is_ledger_ahead(hour(9), &clocks.map(hour), 3), expected, "{clocks:?}");
        }
    }
}
