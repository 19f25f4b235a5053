//! Decides when a conductor reads a machine's firmware.
//!
//! Each node has a fixed moment in the interval, which follows from its id. The readings are
//! therefore spread evenly, and neither a restart nor a takeover repeats or postpones them.

use std::ops::Range;
use std::time::Duration;

use uuid::Uuid;

use crate::firmware::values::CONFIRMATION_PERIOD;
use crate::model::ids::NodeId;

/// Whether the node's moment is within `seconds`, which count from the Unix epoch.
#[must_use]
pub fn is_due(node: NodeId, interval: Duration, seconds: &Range<u64>) -> bool {
    let interval = interval.as_secs().max(1);
    // Clients can choose consecutive ids.
    let moment = Uuid::new_v5(&node.as_uuid(), b"firmware").as_u64_pair().1 % interval;
    let wait = (moment + interval - seconds.start % interval) % interval;
    seconds.contains(&(seconds.start + wait))
}

/// Whether the timer records the reading that is due at `second` even if nothing has changed.
#[must_use]
pub fn confirms(node: NodeId, interval: Duration, second: u64) -> bool {
    is_due(node, CONFIRMATION_PERIOD, &(second.saturating_sub(interval.as_secs())..second))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_is_due_once_in_an_interval_and_the_load_is_even() {
        let nodes: Vec<_> = (0..1000).map(|it| NodeId::new(Uuid::from_u128(it))).collect();
        let interval = Duration::from_secs(3600);
        let mut readings = vec![0; nodes.len()];
        for start in (1_800_000_007..).step_by(360).take(10) {
            let due = nodes.iter().map(|it| is_due(*it, interval, &(start..start + 360)));
            let due: Vec<_> = due.enumerate().filter(|it| it.1).collect();
            assert!((60..140).contains(&due.len()), "{} are due at once", due.len());
            due.iter().for_each(|it| readings[it.0] += 1);
        }
        assert_eq!(readings, vec![1; nodes.len()]);
    }

    #[test]
    fn unchanged_readings_are_recorded_at_most_once_an_hour() {
        let node = NodeId::new(Uuid::from_u128(7));
        for (minutes, per_day) in [(1, 24), (20, 24), (60, 24), (1440, 1)] {
            let seconds = (1_800_000_000..1_800_086_400).step_by(minutes * 60);
            let interval = Duration::from_mins(minutes as u64);
            assert_eq!(seconds.filter(|it| confirms(node, interval, *it)).count(), per_day);
        }
    }
}
