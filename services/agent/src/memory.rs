//! How much memory this process holds, as the kernel counts it.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Each heartbeat has the resident size, and one process may run thousands of simulated agents.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

/// The recent resident size in bytes; 0 if unavailable.
pub(crate) fn resident_bytes() -> u64 {
    static SAMPLE: Mutex<Option<(Instant, u64)>> = Mutex::new(None);
    let mut sample = SAMPLE.lock();
    sample.take_if(|(at, _)| at.elapsed() >= SAMPLE_INTERVAL);
    sample.get_or_insert_with(|| (Instant::now(), status_field_bytes("VmRSS:"))).1
}

/// The peak resident size in bytes; 0 if unavailable.
pub(crate) fn peak_resident_bytes() -> u64 {
    status_field_bytes("VmHWM:")
}

/// The machine's memory that can be used without swapping, if the kernel reports it.
pub(crate) fn available_bytes() -> Option<u64> {
    let info = std::fs::read_to_string("/proc/meminfo").ok()?;
    Some(kibibytes(&info, "MemAvailable:")? * 1024)
}

fn status_field_bytes(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    kibibytes(&status, field).unwrap_or_default() * 1024
}

/// The number in a line such as `VmRSS:      1234 kB`.
pub(crate) fn kibibytes(text: &str, field: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(field))?;
    rest.trim().strip_suffix("kB")?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_whole_field_name() {
        let text = "Name:\tVmRSS: 1 kB\nVmRSS:\t    5120 kB\nThreads:\t4\n";
        assert_eq!(kibibytes(text, "VmRSS:"), Some(5120));
        assert_eq!(kibibytes(text, "VmHWM:"), None);
        assert_eq!(kibibytes(text, "Threads:"), None);
        // The kernel updates the peak lazily.
        let resident = resident_bytes();
        assert!(resident > 0 && peak_resident_bytes() >= resident / 2);
    }
}
