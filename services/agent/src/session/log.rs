//! Collects the agent's log and the kernel's for the conductor.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::time::{Duration, Instant};

use bessemer_proto::message;
use bessemer_proto::v1::AgentLogLine;
use bessemer_runtime::telemetry::{RecentLines, take_recent};

/// The kernel refuses a read that is too small for its next record.
const RECORD_BYTES_MAX: usize = 8192;

/// A kernel that logs without pause must not hold up the heartbeat.
const RECORDS_PER_CALL_MAX: usize = 20_000;

pub(super) struct Log {
    kernel: Option<File>,
}

impl Log {
    /// A simulated machine has no kernel of its own, and its host's log is not the cluster's.
    pub(super) fn new(is_simulated: bool) -> Self {
        let open = || File::options().read(true).custom_flags(libc::O_NONBLOCK).open("/dev/kmsg");
        Self { kernel: if is_simulated { None } else { open().ok() } }
    }

    pub(super) fn take(&mut self) -> Vec<AgentLogLine> {
        let line = |is_kernel, (at, text): (Instant, String)| {
            let age_milliseconds = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            message!(AgentLogLine { age_milliseconds, is_kernel, text })
        };
        let kernel = self.kernel.as_mut().map(read_kernel).unwrap_or_default();
        let own = take_recent().into_iter().map(|it| line(false, it));
        kernel.into_iter().map(|it| line(true, it)).chain(own).collect()
    }
}

fn read_kernel(kernel: &mut File) -> Vec<(Instant, String)> {
    let now = Instant::now();
    let uptime = uptime();
    let mut lines = RecentLines::default();
    let mut record = [0; RECORD_BYTES_MAX];
    for _ in 0..RECORDS_PER_CALL_MAX {
        match kernel.read(&mut record) {
            Ok(length @ 1..) => {
                if let Some((at, text)) = parse(&String::from_utf8_lossy(&record[..length])) {
                    lines.push(now.checked_sub(uptime.saturating_sub(at)).unwrap_or(now), text);
                }
            }
            // The kernel has overwritten records, and continues with the oldest that it has.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
            Ok(0) | Err(_) => break,
        }
    }
    lines.take()
}

fn uptime() -> Duration {
    let text = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    let seconds = text.split(' ').next().and_then(|it| it.parse().ok());
    seconds.and_then(|it| Duration::try_from_secs_f64(it).ok()).unwrap_or_default()
}

/// The time since the kernel's start, and the text, of `PRIORITY,SEQUENCE,MICROSECONDS,FLAGS;TEXT`.
pub(crate) fn parse(record: &str) -> Option<(Duration, &str)> {
    let (header, text) = record.lines().next()?.split_once(';')?;
    // The command line can hold the login of a proxy, or a site's own secrets.
    let is_command_line = text.to_ascii_lowercase().contains("command line");
    let at = Duration::from_micros(header.split(',').nth(2)?.parse().ok()?);
    (!is_command_line).then_some((at, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_record_gives_its_time_and_first_line() {
        let record = "3,512,7000123,-;I/O error, dev sdb; sector 0\n SUBSYSTEM=block\n";
        let expected = (Duration::from_micros(7_000_123), "I/O error, dev sdb; sector 0");
        assert_eq!(parse(record), Some(expected));
        assert_eq!(parse("5,2,0,-;Kernel command line: bessemer.proxy=u:secret@proxy\n"), None);
    }
}
