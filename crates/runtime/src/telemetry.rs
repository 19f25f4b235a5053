//! Logs to standard error or a file, and traces to an OpenTelemetry collector when one is named.

mod collector;
mod recent;
mod repeats;

use std::fs::File;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanProcessor};
use serde::{Deserialize, Serialize};
use tracing::Level;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

use self::collector::Collector;

pub use self::recent::{RecentLines, keep_recent, take_recent};
use self::repeats::Limited;
use crate::trace;

static COLLECTOR: OnceLock<Collector> = OnceLock::new();

/// The logging and tracing settings of a process.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Log filter, in `tracing`'s syntax. `BESSEMER_LOG` overrides it.
    pub filter: String,
    /// File to append text logs to. If unset, logs go to standard error.
    pub file: Option<PathBuf>,
    /// gRPC endpoint of an OpenTelemetry collector, such as `http://127.0.0.1:4317`; no traces are sent if unset.
    /// `BESSEMER_OTLP_ENDPOINT` overrides it.
    pub otlp_endpoint: Option<String>,
    /// CA certificates (PEM) for an `https://` collector. If unset, the system's.
    pub otlp_ca_file: Option<PathBuf>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            filter: "info,openraft=warn,async_nats=warn".to_owned(),
            file: None,
            otlp_endpoint: None,
            otlp_ca_file: None,
        }
    }
}

/// Telemetry that cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The filter does not parse.
    #[error("log filter `{filter}` is invalid")]
    Filter {
        filter: String,
        #[source]
        source: tracing_subscriber::filter::ParseError,
    },
    /// The file cannot be opened.
    #[error("cannot open log file {path}")]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// TLS to the collector cannot be set up.
    #[error("cannot send traces to `{endpoint}`: {reason}")]
    Tls { endpoint: String, reason: String },
    /// The exporter refuses its configuration.
    #[error("cannot send traces to `{endpoint}`")]
    Exporter {
        endpoint: String,
        #[source]
        source: opentelemetry_otlp::ExporterBuildError,
    },
}

/// Flushes pending spans when dropped.
#[derive(Debug)]
pub struct Guard(());

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(collector) = COLLECTOR.get() {
            // Nothing is left to report a failure to.
            collector.shutdown().ok();
        }
    }
}

/// Exports finished spans, before the process is killed. Blocks until the collector responds.
pub fn flush() {
    if let Some(collector) = COLLECTOR.get() {
        // Best effort: the collector may be down.
        collector.force_flush().ok();
    }
}

/// Starts logs and traces for the process. Text on a terminal and in a file, JSON lines elsewhere.
///
/// # Errors
/// [`TelemetryError`] when the filter, the file or the endpoint is wrong.
pub fn init(service: &'static str, config: &Config) -> Result<Guard, TelemetryError> {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    init_instance(service, format!("{}/{}", host.trim(), std::process::id()), config)
}

/// As [`init`], with the `service.instance.id` of the process's spans.
///
/// # Errors
/// As [`init`].
pub fn init_instance(
    service: &'static str,
    instance: String,
    config: &Config,
) -> Result<Guard, TelemetryError> {
    let directives = std::env::var("BESSEMER_LOG").unwrap_or_else(|_| config.filter.clone());
    let filter = EnvFilter::try_new(&directives)
        .map_err(|source| TelemetryError::Filter { filter: directives, source })?;
    let endpoint = std::env::var("BESSEMER_OTLP_ENDPOINT").ok().filter(|it| !it.is_empty());
    let endpoint = endpoint.or_else(|| config.otlp_endpoint.clone()).filter(|it| !it.is_empty());
    let collector = COLLECTOR
        .get_or_init(|| Collector::new(service, instance, endpoint, config.otlp_ca_file.clone()));
    collector.select(None)?;
    let tracer =
        SdkTracerProvider::builder().with_span_processor(collector).build().tracer(service);
    // The result is cached for each call site, so spans cost nothing without a collector.
    let is_traced = filter_fn(|it| {
        collector.is_enabled() && (*it.level() <= Level::INFO || it.target() == trace::TARGET)
    });
    let traces = tracing_opentelemetry::layer().with_tracer(tracer).with_filter(is_traced);
    let logs = if let Some(path) = &config.file {
        fmt::layer()
            .with_writer(file_writer(path)?)
            .with_ansi(false)
            .map_event_format(Limited::new)
            .boxed()
    } else if std::io::stderr().is_terminal() {
        let has_color = std::env::var_os("NO_COLOR").is_none_or(|it| it.is_empty());
        let format = fmt::format().with_target(false).with_ansi(has_color);
        fmt::layer()
            .with_writer(|| Redacting(std::io::stderr()))
            .event_format(Limited::new(format))
            .boxed()
    } else {
        fmt::layer()
            .with_writer(|| Redacting(std::io::stderr()))
            .json()
            .flatten_event(true)
            .map_event_format(Limited::new)
            .boxed()
    };
    let copy = fmt::layer().with_writer(|| Redacting(recent::Writer)).with_ansi(false);
    let copy = recent::is_kept().then(|| copy.without_time().with_target(false).boxed());
    let logs: Vec<_> = std::iter::once(logs).chain(copy).collect();
    tracing_subscriber::registry().with(logs.with_filter(filter)).with(traces).init();
    Ok(Guard(()))
}

#[expect(clippy::disallowed_types, reason = "tracing takes only this mutex as a writer")]
fn file_writer(path: &Path) -> Result<std::sync::Mutex<Redacting<File>>, TelemetryError> {
    let file = File::options().create(true).append(true).open(path);
    let file = file.map_err(|source| TelemetryError::File { path: path.to_owned(), source })?;
    Ok(Redacting(file).into())
}

/// Sends traces to the site's collector, or with `off` to none. `None` restores the configured one.
pub fn follow_site(endpoint: Option<&str>) {
    if let Some(Err(error)) = COLLECTOR.get().map(|collector| collector.select(endpoint)) {
        tracing::warn!(error = crate::chain(&error), "cannot use the site's collector");
    }
}

/// Whether this process has a collector.
#[must_use]
pub fn is_tracing() -> bool {
    COLLECTOR.get().is_some_and(Collector::is_enabled)
}

/// Sends a span of this process, if there is a collector.
pub fn export(span: trace::Finished) {
    if let Some(collector) = COLLECTOR.get() {
        collector.on_end(span.into_data());
    }
}

/// Sends a span that an agent has reported, under the agent's service name.
pub fn export_for_agent(span: trace::Finished) {
    if let Some(collector) = COLLECTOR.get() {
        collector.relay(span.into_data());
    }
}

/// Removes the logins and queries of URLs from log records, each of which is written at once.
struct Redacting<W>(W);

impl<W: std::io::Write> std::io::Write for Redacting<W> {
    fn write(&mut self, record: &[u8]) -> std::io::Result<usize> {
        let redacted = bessemer_text::redact::markup(&String::from_utf8_lossy(record));
        self.0.write_all(redacted.as_bytes()).map(|()| record.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.0.flush()
    }
}
