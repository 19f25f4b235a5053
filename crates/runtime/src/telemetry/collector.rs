//! The collector that receives this process's spans. The site can change it at run time.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Span, SpanData, SpanProcessor,
};
use parking_lot::RwLock;

use super::TelemetryError;

/// The delay of a batch. Machines are powered off a moment after their last step.
const BATCH_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct Collector {
    service: &'static str,
    instance: String,
    /// The endpoint in the process's own configuration.
    configured: Option<String>,
    ca_file: Option<PathBuf>,
    current: RwLock<Option<Connection>>,
    /// Read by the span filter, which must not take the lock.
    is_enabled: AtomicBool,
}

#[derive(Debug)]
struct Connection {
    endpoint: String,
    own: BatchSpanProcessor,
    /// For the spans of agents, which have another resource. Created at its first use.
    relayed: OnceLock<Option<BatchSpanProcessor>>,
}

impl Connection {
    fn each(&self, act: impl Fn(&BatchSpanProcessor) -> OTelSdkResult) -> OTelSdkResult {
        let relayed = self.relayed.get().and_then(Option::as_ref).map_or(Ok(()), &act);
        act(&self.own).and(relayed)
    }
}

impl Collector {
    pub(super) fn new(
        service: &'static str,
        instance: String,
        configured: Option<String>,
        ca_file: Option<PathBuf>,
    ) -> Self {
        Self { service, instance, configured, ca_file, ..Self::default() }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    /// Switches to the site's endpoint, or without one to the configured one.
    pub(super) fn select(&self, of_site: Option<&str>) -> Result<(), TelemetryError> {
        let wanted = of_site.or(self.configured.as_deref()).filter(|it| *it != "off");
        if self.with(|it| it.endpoint.clone()).as_deref() == wanted {
            return Ok(());
        }
        let resource = Resource::builder()
            .with_service_name(self.service)
            .with_attribute(KeyValue::new("service.instance.id", self.instance.clone()))
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .build();
        let open = |endpoint: &str| {
            let own = self.connect(endpoint, &resource)?;
            Ok(Connection { endpoint: endpoint.to_owned(), own, relayed: OnceLock::new() })
        };
        let next = wanted.map(open).transpose()?;
        let previous = std::mem::replace(&mut *self.current.write(), next);
        self.is_enabled.store(wanted.is_some(), Ordering::Relaxed);
        tracing::callsite::rebuild_interest_cache();
        if let Some(previous) = previous {
            std::thread::spawn(move || previous.each(BatchSpanProcessor::shutdown));
        }
        Ok(())
    }

    pub(super) fn relay(&self, span: SpanData) {
        self.with(|connection| {
            let relayed = connection.relayed.get_or_init(|| {
                let resource = Resource::builder().with_service_name("bessemer-agent").build();
                self.connect(&connection.endpoint, &resource).ok()
            });
            if let Some(processor) = relayed {
                processor.on_end(span);
            }
        });
    }

    fn connect(
        &self,
        endpoint: &str,
        resource: &Resource,
    ) -> Result<BatchSpanProcessor, TelemetryError> {
        let mut exporter = SpanExporter::builder().with_tonic().with_endpoint(endpoint);
        if endpoint.starts_with("https://") {
            let channel = crate::tls::public_channel(endpoint, self.ca_file.as_deref())
                .map_err(|reason| TelemetryError::Tls { endpoint: endpoint.to_owned(), reason })?;
            exporter = exporter.with_channel(channel);
        }
        let exporter = exporter
            .build()
            .map_err(|source| TelemetryError::Exporter { endpoint: endpoint.to_owned(), source })?;
        let batches = BatchConfigBuilder::default().with_scheduled_delay(BATCH_DELAY).build();
        let mut processor =
            BatchSpanProcessor::builder(exporter).with_batch_config(batches).build();
        processor.set_resource(resource);
        Ok(processor)
    }

    fn with<T>(&self, act: impl FnOnce(&Connection) -> T) -> Option<T> {
        self.current.read().as_ref().map(act)
    }
}

impl SpanProcessor for &'static Collector {
    fn on_start(&self, _span: &mut Span, _context: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.with(|it| it.own.on_end(span));
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.with(|it| it.each(BatchSpanProcessor::force_flush)).unwrap_or(Ok(()))
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.with(|it| it.each(|processor| processor.shutdown_with_timeout(timeout)))
            .unwrap_or(Ok(()))
    }
}
