//! The messages that are removed from the start of the site's stream, and the stream's own limit.

use std::time::SystemTime;

use bessemer_domain::process::outbox::LIMIT_MARGIN_BYTES;

/// Trimming starts at the first share of the limit, and ends at the second.
const PERCENT_HIGH: u64 = 80;
const PERCENT_LOW: u64 = 70;

#[derive(Debug)]
pub(crate) struct Trim {
    excess_bytes: u64,
    expired_before: Option<SystemTime>,
}

impl Trim {
    pub(crate) const fn new(bytes: u64, limit: u64, expired_before: Option<SystemTime>) -> Self {
        let is_high = bytes > limit * PERCENT_HIGH / 100;
        Self {
            excess_bytes: if is_high { bytes - limit * PERCENT_LOW / 100 } else { 0 },
            expired_before,
        }
    }

    /// Whether the next message is due for removal. Call it for each, the oldest first.
    pub(crate) fn takes(&mut self, stored_at: SystemTime, bytes: u64) -> bool {
        let is_due = self.excess_bytes > 0 || Some(stored_at) < self.expired_before;
        self.excess_bytes = self.excess_bytes.saturating_sub(bytes);
        is_due
    }
}

/// The stream's `max_bytes`. It stays well above the size of a stream that has yet to be trimmed,
/// because the server would drop messages for it, read or not.
pub(crate) fn max_bytes(bytes: u64, limit: Option<u64>) -> i64 {
    let least = bytes.cast_signed() + LIMIT_MARGIN_BYTES / 2;
    limit.map_or(-1, |limit| least.max(limit.cast_signed() + LIMIT_MARGIN_BYTES))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn trim_takes_the_excess_and_the_expired() {
        let at = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        // One message of ten bytes each second.
        for (count, expired_before, expected) in
            [(80, None, 0), (81, None, 11), (50, Some(5), 5), (81, Some(20), 20)]
        {
            let mut trim = Trim::new(count * 10, 1000, expired_before.map(at));
            assert_eq!((0..count).take_while(|it| trim.takes(at(*it), 10)).count(), expected);
        }
    }

    #[test]
    fn lower_limit_makes_the_server_drop_nothing() {
        assert_eq!(max_bytes(1 << 30, Some(1 << 20)), 1056 << 20);
        assert_eq!(max_bytes(1 << 20, Some(1 << 20)), 65 << 20);
        assert_eq!(max_bytes(1 << 30, None), -1);
    }
}
