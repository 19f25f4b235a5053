//! The HTTP endpoints for metrics, liveness and readiness.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::SystemTime;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::server::{self, Protocol};
use crate::tls::Transport;

/// The text format that Prometheus asks for: OpenMetrics.
const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type Refresh = Box<dyn Fn() + Send + Sync>;
type Ready = Box<dyn Fn() -> Result<(), String> + Send + Sync>;

/// A process's metrics and readiness check.
pub struct Monitor {
    pub registry: Registry,
    /// Updates the metrics that are sampled at each scrape.
    pub refresh: Refresh,
    /// Returns the reason if the process is not ready.
    pub ready: Ready,
}

impl Monitor {
    /// Adds the free and total space of the file system that holds `directory`.
    #[must_use]
    pub fn with_disk(mut self, directory: std::path::PathBuf) -> Self {
        let free = Gauge::<u64, AtomicU64>::default();
        let size = Gauge::<u64, AtomicU64>::default();
        self.registry.register("disk_free_bytes", "Free space for data_dir", free.clone());
        self.registry.register("disk_size_bytes", "Size of its file system", size.clone());
        let others = self.refresh;
        self.refresh = Box::new(move || {
            others();
            if let Ok(space) = crate::disk::Space::of(&directory) {
                free.set(space.free_bytes);
                size.set(space.size_bytes);
            }
        });
        self
    }

    fn tell_certificate(&mut self, transport: Transport) {
        let expires_at = Gauge::<u64, AtomicU64>::default();
        self.registry.register(
            "certificate_expires_timestamp_seconds",
            "Expiry time of the certificate",
            expires_at.clone(),
        );
        let others = std::mem::replace(&mut self.refresh, Box::new(|| ()));
        self.refresh = Box::new(move || {
            others();
            let since_epoch = transport
                .certificate_expires_at()
                .and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
            expires_at.set(since_epoch.unwrap_or_default().as_secs());
        });
    }
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("registry", &self.registry).finish_non_exhaustive()
    }
}

/// The metrics address cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("metrics_listen: cannot listen on {address}")]
pub struct ListenError {
    pub address: SocketAddr,
    pub source: std::io::Error,
}

/// Binds the listener for metrics and health, if one is configured, and returns its address too.
///
/// # Errors
/// If the address cannot be bound.
pub async fn listen(
    address: Option<SocketAddr>,
) -> Result<Option<(TcpListener, SocketAddr)>, ListenError> {
    let Some(address) = address else { return Ok(None) };
    let bound = async {
        let listener = TcpListener::bind(address).await?;
        let bound = listener.local_addr()?;
        Ok((listener, bound))
    };
    bound.await.map(Some).map_err(|source| ListenError { address, source })
}

/// Serves `/metrics`, `/healthz` and `/readyz` over `transport`, and exports the expiry of its
/// certificate.
///
/// # Errors
/// If the listener fails.
pub async fn serve(
    transport: Transport,
    listener: TcpListener,
    mut monitor: Monitor,
) -> std::io::Result<()> {
    if transport.is_secure() {
        monitor.tell_certificate(transport.clone());
    }
    let listener = transport.http(listener);
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .with_state(Arc::new(monitor));
    server::serve(listener, Protocol::HTTP, router, CancellationToken::new()).await;
    Ok(())
}

async fn metrics(State(monitor): State<Arc<Monitor>>) -> Response {
    (monitor.refresh)();
    let mut text = String::new();
    match encode(&mut text, &monitor.registry) {
        Ok(()) => ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

async fn ready(State(monitor): State<Arc<Monitor>>) -> Response {
    match (monitor.ready)() {
        Ok(()) => "ready\n".into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

/// A user's text as the value of a label, which the encoder does not escape.
#[must_use]
pub fn label(text: &str) -> String {
    text.replace(|letter: char| letter.is_control() || ['"', '\\'].contains(&letter), "_")
}
