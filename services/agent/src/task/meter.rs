//! Task progress counters, updated by workers and read by the reporter.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bessemer_image::permit::masked;
use bessemer_proto::v1::Progress;
use parking_lot::Mutex;

/// The averaging window: long enough for a steady rate, short enough to show a stall.
const RATE_WINDOW: Duration = Duration::from_secs(2);

/// Longest message of a task: a line on a screen or two.
const MESSAGE_CHARACTERS_MAX: usize = 200;

/// An attempt ends within this time, so an older error is no longer being retried.
const RETRY_SHOWN_FOR: Duration = Duration::from_secs(60);

/// The number of cells in the disk map, chosen to fit in one row.
const MAP_PARTS: usize = 96;

/// Counts a task's bytes. Shared by the threads that do the work.
#[derive(Debug)]
pub(crate) struct Meter {
    total_bytes: AtomicU64,
    done_bytes: AtomicU64,
    wire_bytes: AtomicU64,
    /// The bytes written in each of the image's equal parts.
    written: [AtomicU64; MAP_PARTS],
    message: Mutex<String>,
    retry: Mutex<Option<Retry>>,
}

/// A failed download that is tried again.
#[derive(Debug)]
struct Retry {
    url: String,
    error: String,
    at: Instant,
}

impl Default for Meter {
    fn default() -> Self {
        Self {
            total_bytes: AtomicU64::default(),
            done_bytes: AtomicU64::default(),
            wire_bytes: AtomicU64::default(),
            written: std::array::from_fn(|_| AtomicU64::default()),
            message: Mutex::default(),
            retry: Mutex::default(),
        }
    }
}

impl Meter {
    pub(crate) fn set_total(&self, bytes: u64) {
        self.total_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Counts completed bytes.
    pub(crate) fn add_done(&self, bytes: u64) {
        self.done_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts a written range of the image and updates the disk map. The total must be the image's
    /// size.
    pub(crate) fn add_written(&self, offset_bytes: u64, length_bytes: u64) {
        self.add_done(length_bytes);
        let (part_bytes, end_bytes) = (self.part_bytes(), offset_bytes + length_bytes);
        let mut from = offset_bytes;
        while from < end_bytes {
            let part = from / part_bytes;
            let until = end_bytes.min((part + 1) * part_bytes);
            if let Some(written) = self.written.get(part as usize) {
                written.fetch_add(until - from, Ordering::Relaxed);
            }
            from = until;
        }
    }

    fn part_bytes(&self) -> u64 {
        self.total_bytes().div_ceil(MAP_PARTS as u64).max(1)
    }

    /// The written fraction of each part, in 255ths. Empty if no range was recorded.
    fn disk_map(&self) -> Vec<u8> {
        let (part_bytes, total_bytes) = (self.part_bytes(), self.total_bytes());
        let starts = (0..total_bytes).step_by(part_bytes as usize);
        let shares = self.written.iter().zip(starts).map(|(written, start)| {
            let size_bytes = part_bytes.min(total_bytes - start);
            (written.load(Ordering::Relaxed).min(size_bytes) * 255 / size_bytes) as u8
        });
        let map: Vec<_> = shares.collect();
        if map.iter().all(|share| *share == 0) { Vec::new() } else { map }
    }

    /// Resets the progress to zero.
    pub(crate) fn restart(&self) {
        for bytes in self.written.iter().chain([&self.done_bytes]) {
            bytes.store(0, Ordering::Relaxed);
        }
    }

    /// Body bytes that came over the network.
    pub(crate) fn add_wire(&self, bytes: u64) {
        self.wire_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn set_message(&self, message: &str) {
        let short = message.chars().take(MESSAGE_CHARACTERS_MAX).collect();
        *self.message.lock() = short;
    }

    /// Logs a failed download that is tried again, and shows it on the node.
    pub(crate) fn note_retry(&self, url: &str, message: &str) {
        tracing::info!(url = masked(url), message, "download failed; trying again");
        let error = format!("the agent cannot get {}: {message}", masked(url));
        *self.retry.lock() = Some(Retry { url: url.to_owned(), error, at: Instant::now() });
    }

    /// Data has arrived from the URL.
    pub(crate) fn end_retry(&self, url: &str) {
        self.retry.lock().take_if(|retry| retry.url == url);
    }

    fn retried_error(&self, now: Instant) -> String {
        let retry = self.retry.lock();
        let recent =
            retry.as_ref().filter(|it| now.saturating_duration_since(it.at) < RETRY_SHOWN_FOR);
        recent.map(|it| it.error.clone()).unwrap_or_default()
    }

    fn message(&self) -> String {
        self.message.lock().clone()
    }

    pub(crate) fn done_bytes(&self) -> u64 {
        self.done_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn wire_bytes(&self) -> u64 {
        self.wire_bytes.load(Ordering::Relaxed)
    }

    fn total_bytes(&self) -> u64 {
        self.total_bytes.load(Ordering::Relaxed)
    }
}

/// Turns readings of a meter into reports with a rate.
#[derive(Debug, Default)]
pub(crate) struct Reporter {
    readings: VecDeque<(Instant, u64)>,
}

impl Reporter {
    /// Reads `meter` at `now`.
    pub(crate) fn report(&mut self, meter: &Meter, step: &str, now: Instant) -> Progress {
        let done_bytes = meter.done_bytes();
        // One reading older than the window stays, so that the rate spans all of it.
        while self.readings.get(1).is_some_and(|(at, _)| now - *at >= RATE_WINDOW) {
            self.readings.pop_front();
        }
        let bytes_per_second = self.readings.front().map_or(0, |(at, before)| {
            let seconds = (now - *at).as_secs_f64();
            let grown = done_bytes.saturating_sub(*before);
            if seconds > 0.0 { (grown as f64 / seconds) as u64 } else { 0 }
        });
        self.readings.push_back((now, done_bytes));
        Progress {
            step: step.to_owned(),
            done_bytes,
            total_bytes: meter.total_bytes(),
            wire_bytes: meter.wire_bytes(),
            bytes_per_second,
            message: meter.message(),
            disk_map: meter.disk_map(),
            retried_error: meter.retried_error(now),
            ..Progress::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn averages_rate_over_two_seconds() {
        let (meter, mut reporter) = (Meter::default(), Reporter::default());
        meter.set_total(10_000);
        let start = Instant::now();
        let mut rates = Vec::new();
        for quarter in 0..24 {
            let at = start + Duration::from_millis(250) * quarter;
            rates.push(reporter.report(&meter, "deploy.write_image", at).bytes_per_second);
            // 400 bytes a second for three seconds, then a stall.
            meter.add_done(if quarter < 12 { 100 } else { 0 });
        }
        assert_eq!(rates[0], 0);
        assert_eq!((rates[1], rates[8], rates[12]), (400, 400, 400));
        assert_eq!((rates[16], rates[23]), (200, 0));
    }

    #[test]
    fn disk_map_shows_written_ranges() {
        let meter = Meter::default();
        // Parts of ten bytes, and a last one of five.
        meter.set_total(955);
        assert!(meter.disk_map().is_empty());
        meter.add_written(5, 20);
        meter.add_written(950, 5);
        let map = meter.disk_map();
        assert_eq!((map.len(), &map[..4], map[95]), (96, &[127, 255, 127, 0][..], 255));
        assert_eq!(meter.done_bytes(), 25);
        meter.restart();
        assert_eq!((meter.disk_map(), meter.done_bytes()), (Vec::new(), 0));
    }
}
