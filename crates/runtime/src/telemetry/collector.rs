//! The collector that receives this process's spans. The site can change it at run time.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Span, SpanData, SpanProcessor,
};

use super::TelemetryError;

/// The delay of a batch. Machines are powered off a moment after their last step.
const BATCH_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct Collector {
    service: &'static str,
    /// The endpoint in the process's own configuration.
    configured: Option<String>,
    ca_file: Option<PathBuf>,
    current: RwLock<Option<(String, BatchSpanProcessor)>>,
    /// Read by the span filter, which must not take the lock.
    is_enabled: AtomicBool,
}

impl Collector {
    pub(super) fn new(
        service: &'static str,
        configured: Option<String>,
        ca_file: Option<PathBuf>,
    ) -> Self {
        Self { service, configured, ca_file, ..Self::default() }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    /// Switches to the site's endpoint, or without one to the configured one.
    pub(super) fn select(&self, of_site: Option<&str>) -> Result<(), TelemetryError> {
        let wanted = of_site.or(self.configured.as_deref()).filter(|it| *it != "off");
        if self.with(|(endpoint, _)| endpoint.clone()).as_deref() == wanted {
            return Ok(());
        }
        let next = wanted.map(|it| Ok((it.to_owned(), self.connect(it)?))).transpose()?;
        let previous = std::mem::replace(
            &mut *self.current.write().unwrap_or_else(PoisonError::into_inner),
            next,
        );
        self.is_enabled.store(wanted.is_some(), Ordering::Relaxed);
        tracing::callsite::rebuild_interest_cache();
        if let Some((_, processor)) = previous {
            std::thread::spawn(move || processor.shutdown());
        }
        Ok(())
    }

    fn connect(&self, endpoint: &str) -> Result<BatchSpanProcessor, TelemetryError> {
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
        processor.set_resource(&Resource::builder().with_service_name(self.service).build());
        Ok(processor)
    }

    fn with<T>(&self, act: impl FnOnce(&(String, BatchSpanProcessor)) -> T) -> Option<T> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).as_ref().map(act)
    }
}

impl SpanProcessor for &'static Collector {
    fn on_start(&self, _span: &mut Span, _context: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.with(|(_, processor)| processor.on_end(span));
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.with(|(_, processor)| processor.force_flush()).unwrap_or(Ok(()))
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.with(|(_, processor)| processor.shutdown_with_timeout(timeout)).unwrap_or(Ok(()))
    }
}
