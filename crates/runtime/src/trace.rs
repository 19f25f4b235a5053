//! One trace for each operation on a node, across all processes.
//!
//! The ids of a trace, of its root span and of its steps' spans are derived from the ledger. So a
//! conductor that takes a node over completes the spans that its predecessor started.

use std::time::SystemTime;

use opentelemetry::trace::{
    Link, SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{Context, InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};
use sha2::{Digest, Sha256};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The target of spans that go to a collector, at level `TRACE`. Logs do not have them.
pub const TARGET: &str = "bessemer_trace";

/// The header, or gRPC metadata key, of W3C Trace Context.
pub const HEADER: &str = "traceparent";

/// A trace, and one span in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trace {
    id: u128,
    span: u64,
}

impl Trace {
    /// The root span of a command's trace, by the command's UUID.
    #[must_use]
    pub const fn of(command: u128) -> Self {
        Self { id: command, span: (command >> 64) as u64 | 1 }
    }

    /// Another span of the trace. The same key gives the same span in every process.
    #[must_use]
    pub fn child(self, key: &str) -> Self {
        let digest = Sha256::digest(format!("{}/{key}", self.to_header()));
        Self { span: digest[..8].iter().fold(0, |id, byte| id << 8 | u64::from(*byte)) | 1, ..self }
    }

    /// Makes a new span a child of this one.
    pub fn join(self, span: &Span) {
        if !span.is_disabled() {
            // Fails if only logs have the span.
            span.set_parent(Context::new().with_remote_span_context(self.context())).ok();
        }
    }

    fn context(self) -> SpanContext {
        let state = TraceState::default();
        SpanContext::new(TraceId::from(self.id), self.span.into(), TraceFlags::SAMPLED, true, state)
    }

    /// The value of [`HEADER`].
    #[must_use]
    pub fn to_header(self) -> String {
        format!("00-{:032x}-{:016x}-01", self.id, self.span)
    }

    /// Parses [`HEADER`]; `None` if it is invalid.
    #[must_use]
    pub fn from_header(value: &str) -> Option<Self> {
        let mut fields = value.trim().split('-');
        let mut next = |digits: usize| {
            let field = fields.next()?;
            let is_valid = field.len() == digits && field.bytes().all(|it| it.is_ascii_hexdigit());
            u128::from_str_radix(field, 16).ok().filter(|_| is_valid)
        };
        let [version, id, span, _flags] = [next(2)?, next(32)?, next(16)?, next(2)?];
        (version != 0xff && id != 0 && span != 0).then_some(Self { id, span: span as u64 })
    }
}

/// Gives a span the error status.
pub fn set_error(span: &Span, message: String) {
    span.set_status(Status::error(message));
}

/// A span that ends now, and may have started in another process.
#[derive(Debug, Clone)]
pub struct Finished {
    id: Trace,
    name: String,
    started_at: SystemTime,
    /// `None` for a root span.
    pub parent: Option<Trace>,
    /// The caller's span, in the caller's trace.
    pub link: Option<Trace>,
    /// Keys and values.
    pub attributes: Vec<(&'static str, String)>,
    /// The description of the error status.
    pub error: Option<String>,
}

impl Finished {
    /// A root span without an error.
    #[must_use]
    pub fn new(id: Trace, name: impl Into<String>, started_at: SystemTime) -> Self {
        let name = name.into();
        Self { id, name, started_at, parent: None, link: None, attributes: Vec::new(), error: None }
    }

    pub(crate) fn into_data(self) -> SpanData {
        let mut links = SpanLinks::default();
        links.links.extend(self.link.map(|it| Link::with_context(it.context())));
        let attributes = self.attributes.into_iter().map(|(key, value)| KeyValue::new(key, value));
        SpanData {
            span_context: self.id.context(),
            parent_span_id: self.parent.map_or(SpanId::INVALID, |it| it.span.into()),
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: self.name.into(),
            start_time: self.started_at,
            end_time: SystemTime::now().max(self.started_at),
            attributes: attributes.collect(),
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links,
            status: self.error.map_or(Status::Unset, Status::error),
            instrumentation_scope: InstrumentationScope::builder("bessemer").build(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_round_trips_through_header() {
        let trace = Trace::of(0x0192_f1a6_0000_7000_8000_0000_0000_0001);
        let header = trace.to_header();
        assert_eq!(header, "00-0192f1a6000070008000000000000001-0192f1a600007001-01");
        assert_eq!(Trace::from_header(&header), Some(trace));
        let step = trace.child("step");
        assert_eq!(Trace::from_header(&step.to_header()), Some(step));
        assert_ne!(step, trace);
        let zero = format!("00-{:032}-{:016}-01", 0, 1);
        for wrong in ["", &zero, "00-", "01-0192", "00-xyz-1-1"] {
            assert_eq!(Trace::from_header(wrong), None, "{wrong}");
        }
    }
}
