//! Detects a BMC whose readings keep changing, and holds them back until they are stable.

/// A BMC flaps from this many changes within 32 polls, until 32 polls have had none.
const CHANGES_MIN: u32 = 6;

/// A flapping BMC's reading must differ from the record in this many polls in a row.
const STABLE_POLLS: u32 = 10;

/// The recent polls of one BMC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Flaps {
    /// One bit for each poll, set if it has found a new difference from the record.
    changes: u32,
    /// The polls for which the current difference has been held back.
    held: u32,
    /// Whether the BMC flaps.
    pub is_flapping: bool,
}

impl Flaps {
    /// Notes whether a poll `differs` from the record, and returns whether to record it.
    pub const fn note(&mut self, differs: bool, damps: bool) -> bool {
        self.changes = self.changes << 1 | (differs && self.held == 0) as u32;
        self.is_flapping =
            self.changes.count_ones() >= if self.is_flapping { 1 } else { CHANGES_MIN };
        self.held =
            if differs && damps && self.is_flapping { (self.held + 1) % STABLE_POLLS } else { 0 };
        differs && self.held == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of recorded changes, the last recorded reading, and whether the BMC flaps.
    fn poll(readings: &str, damps: bool) -> (usize, char, bool) {
        let mut flaps = Flaps::default();
        let mut record = vec!['0'];
        for reading in readings.chars() {
            record.extend(flaps.note(record.last() != Some(&reading), damps).then_some(reading));
        }
        (record.len() - 1, record[record.len() - 1], flaps.is_flapping)
    }

    #[test]
    fn flapping_is_damped_until_the_reading_is_stable() {
        let flapping = "10".repeat(100);
        assert_eq!(poll("0110010", true), (4, '0', false));
        assert_eq!(poll(&flapping, false), (200, '0', true));
        assert_eq!(poll(&flapping, true), (5, '1', true));
        assert_eq!(poll(&(flapping.clone() + &"0".repeat(9)), true), (6, '0', true));
        assert_eq!(poll(&(flapping + &"0".repeat(32) + "1"), true), (7, '1', false));
    }
}
