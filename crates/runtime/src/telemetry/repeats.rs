//! Logs a repeated failure once a minute, with a count.
//!
//! A failure is a warning, an error, or an informational event with the field `error`. Two are the
//! same if they come from one statement and are about the same peer, node and cause.

use std::collections::HashMap;
use std::fmt::{self, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

const PERIOD: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Failures beyond these limits are logged each time, so that memory stays bounded.
const FAILURES_MAX: usize = 4096;
const LINE_BYTES_MAX: usize = 4096;

/// Wraps the format of a log.
pub(super) struct Limited<F> {
    format: F,
    failures: Mutex<Failures>,
}

#[derive(Default)]
struct Failures {
    by_key: HashMap<String, Repeats>,
    swept_at: Option<Instant>,
}

struct Repeats {
    logged_at: Instant,
    /// The occurrences since then, and the line of the latest.
    count: u64,
    line: String,
}

impl<F> Limited<F> {
    pub(super) fn new(format: F) -> Self {
        Self { format, failures: Mutex::default() }
    }
}

impl<S, N, F> FormatEvent<S, N> for Limited<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = String::new();
        self.format.format_event(context, Writer::new(&mut line), event)?;
        let mut key = key_of(event);
        if let Some(key) = &mut key {
            for span in context.event_scope().into_iter().flatten() {
                key.extend(span.extensions().get::<FormattedFields<N>>().map(|it| it.as_str()));
            }
        }
        let mut failures = self.failures.lock();
        writer.write_str(&failures.output(key, line, Instant::now()))
    }
}

impl Failures {
    /// The counts that are due, and the line unless it is a repeat.
    fn output(&mut self, key: Option<String>, line: String, now: Instant) -> String {
        let mut output = self.sweep(now);
        let has_room = self.by_key.len() < FAILURES_MAX;
        if let Some(key) = key.filter(|_| line.len() < LINE_BYTES_MAX) {
            if let Some(repeats) = self.by_key.get_mut(&key) {
                repeats.count += 1;
                repeats.line = line;
                return output;
            }
            let first = Repeats { logged_at: now, count: 0, line: String::new() };
            self.by_key.extend(has_room.then_some((key, first)));
        }
        output.push_str(&line);
        output
    }

    fn sweep(&mut self, now: Instant) -> String {
        let mut output = String::new();
        if self.swept_at.is_some_and(|at| now - at < SWEEP_INTERVAL) {
            return output;
        }
        self.swept_at = Some(now);
        self.by_key.retain(|_, repeats| {
            let age = now - repeats.logged_at;
            if age < PERIOD || repeats.count == 0 {
                return age < PERIOD;
            }
            let count = std::mem::take(&mut repeats.count);
            let line = repeats.line.trim_end();
            output += &match line.strip_suffix('}').filter(|it| it.starts_with('{')) {
                Some(object) => format!("{object},\"repeated\":{count}}}\n"),
                None => format!("{line} repeated={count}\n"),
            };
            repeats.logged_at = now;
            // After a pause, the next occurrence is logged at once.
            age < PERIOD * 2
        });
        output
    }
}

/// `None` if the event is not a failure.
fn key_of(event: &Event<'_>) -> Option<String> {
    let metadata = event.metadata();
    let has_error = *metadata.level() == Level::INFO && metadata.fields().field("error").is_some();
    if *metadata.level() > Level::WARN && !has_error {
        return None;
    }
    // The name holds the file and the line.
    let mut key = metadata.name().to_owned();
    let is_raft = metadata.target().starts_with("openraft");
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        let name = field.name();
        let mut text = format!("{name}={value:?}");
        if let Ok(address) = text[name.len() + 1..].trim_matches('"').parse::<SocketAddr>()
            && name.starts_with("peer")
        {
            // Each connection has another port.
            text = address.ip().to_string();
        } else if is_raft || ["error", "attempt"].contains(&name) || name.ends_with("seconds") {
            text = without_counters(&text);
        }
        write!(key, " {text}").ok();
    });
    Some(key)
}

/// Drops times, terms and indexes, and keeps the numbers that name a peer.
fn without_counters(text: &str) -> String {
    let mut kept = String::new();
    let mut previous = "";
    for word in text.split([' ', '=', ',', '(', ')']) {
        let names_peer = ["member", "target", "host"].contains(&previous)
            || word.contains(['/', '['])
            || word.matches('.').count() > 1;
        kept.extend(word.chars().filter(|it| names_peer || !it.is_ascii_digit()));
        previous = word;
    }
    kept
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn repeat_is_logged_once_a_minute_with_its_count() {
        let start = Instant::now();
        let mut failures = Failures::default();
        for (second, key, line, expected) in [
            (0, Some("a"), "{\"n\":0}\n", "{\"n\":0}\n"),
            (1, Some("a"), "{\"n\":1}\n", ""),
            (59, Some("a"), "{\"n\":2}\n", ""),
            (60, Some("a"), "text\n", "{\"n\":2,\"repeated\":2}\n"),
            (900, None, "other\n", "text repeated=1\nother\n"),
            (901, Some("a"), "again\n", "again\n"),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(failures.output(key.map(Into::into), line.into(), now), expected);
        }
    }

    #[test]
    fn each_peer_has_its_own_line() {
        let (mut reader, writer) = std::io::pipe().unwrap();
        let log =
            tracing_subscriber::fmt().map_event_format(Limited::new).with_writer(Arc::new(writer));
        tracing::subscriber::with_default(log.finish(), || {
            for round in 0..10_u8 {
                let peer = round % 2;
                let address = SocketAddr::from(([10, 0, 0, peer], 4000 + u16::from(round)));
                let error = format!("expired {round} seconds ago");
                tracing::info!(peer.address = %address, error, "handshake");
                tracing::warn!(target: "openraft::core", "vote T{round}: member {peer}: refused");
                tracing::info!("ordinary");
            }
        });
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert_eq!(
            ["handshake", "vote", "ordinary"].map(|it| text.matches(it).count()),
            [2, 2, 10]
        );
    }
}
