//! Starts and stops the cache's servers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bessemer_access::{Guard, GuardLayer, SiteRules};
use bessemer_image::permit::{PermitKey, WeakSecret};
use bessemer_proto::v1::container_service_server::ContainerServiceServer;
use bessemer_proto::v1::image_maintenance_service_server::ImageMaintenanceServiceServer;
use bessemer_proto::v1::image_relay_service_server::ImageRelayServiceServer;
use bessemer_proto::v1::image_replica_service_server::ImageReplicaServiceServer;
use bessemer_proto::v1::image_service_server::ImageServiceServer;
use bessemer_proto::v1::image_source_service_server::ImageSourceServiceServer;
use bessemer_runtime::config::Reloaded;
use bessemer_runtime::monitor;
use bessemer_runtime::server::{self, Protocol};
use bessemer_runtime::tls::{InvalidTls, Listener, Transport};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tower::Layer;

use crate::cache::Shared;
use crate::config::{Config, InvalidConfig};
use crate::fetch::Origins;
use crate::relay::Relay;
use crate::replicas::Replicas;
use crate::serve::{Containers, Images, Maintenance, Sources, Uploads, router};
use crate::{digests, metrics};

/// The limit of unsent data in the kernel per connection. The default of megabytes would waste
/// memory with hundreds of connections, and favour those that start first.
const UNSENT_BYTES: u32 = 256 << 10;

/// An error from starting or running a cache.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Config(#[from] InvalidConfig),
    #[error(
        "advertised_url is missing: http_listen {listen} is a wildcard address; set the URL at which agents reach this cache"
    )]
    Unadvertised { listen: SocketAddr },
    #[error(transparent)]
    Tls(#[from] InvalidTls),
    #[error(transparent)]
    Metrics(#[from] monitor::ListenError),
    #[error(transparent)]
    File(#[from] bessemer_runtime::config::ConfigError),
    #[error(
        "url_key_files is required with TLS, or anyone could read the images; write 32 or more random bytes to a file, \
         and name it here and as signed_urls.key_file of each conductor"
    )]
    NoUrlKey,
    #[error("url_key_files entry `{}` cannot be used", path.display())]
    WeakSecret { path: PathBuf, source: WeakSecret },
    #[error("cannot listen on {address}")]
    Listen { address: SocketAddr, source: std::io::Error },
    #[error("cannot use data directory `{}`", data_dir.display())]
    DataDir { data_dir: PathBuf, source: std::io::Error },
    #[error("the configuration's [http], [s3], [glance] or peers cannot be used")]
    Http { source: std::io::Error },
    #[error("the {server} server failed")]
    Serve { server: &'static str, source: Box<dyn std::error::Error + Send + Sync> },
}

/// A running cache.
#[derive(Debug)]
pub struct Handle {
    grpc_address: SocketAddr,
    http_address: SocketAddr,
    metrics_address: Option<SocketAddr>,
    base_url: String,
    servers: JoinHandle<Result<(), StartError>>,
}

impl Handle {
    /// Where the gRPC service listens.
    pub fn grpc_address(&self) -> SocketAddr {
        self.grpc_address
    }

    /// Where the HTTP service listens.
    pub fn http_address(&self) -> SocketAddr {
        self.http_address
    }

    /// Where metrics and health are served, if they are.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// The URL that images are advertised under.
    pub fn base_url(&self) -> &str {
        &self.base_url
    }

    /// Waits for the cache to end: after its token was cancelled, or because a server failed.
    pub async fn finished(self) -> Result<(), StartError> {
        self.servers.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
    }
}

/// The components built from a configuration before any socket is bound.
struct Parts {
    transport: Transport,
    origins: Origins,
    replicas: Replicas,
    permit_keys: Vec<Reloaded<PermitKey>>,
}

impl Parts {
    fn new(config: &Config) -> Result<Self, StartError> {
        config.validate()?;
        if config.advertised_url.is_none() && config.http_listen.ip().is_unspecified() {
            return Err(StartError::Unadvertised { listen: config.http_listen });
        }
        let transport = config.tls.service(&[
            ("grpc_listen", Some(config.grpc_listen)),
            ("http_listen", Some(config.http_listen)),
            ("metrics_listen", config.metrics_listen),
        ])?;
        if transport.is_secure() && config.url_key_files.is_empty() {
            return Err(StartError::NoUrlKey);
        }
        let failed = |source| StartError::Http { source };
        Ok(Self {
            origins: Origins::new(&config.http, config.s3.as_ref(), None)
                .and_then(|origins| origins.with_glance(&config.http, config.glance.as_ref()))
                .map_err(failed)?,
            replicas: Replicas::new(&config.peers, config.copies, &transport).map_err(failed)?,
            permit_keys: config
                .url_key_files
                .iter()
                .map(|path| permit_key(path))
                .collect::<Result<_, _>>()?,
            transport,
        })
    }
}

/// Validates a configuration and its files as [`start`] does, without starting anything.
pub fn check(config: &Config) -> Result<(), StartError> {
    Parts::new(config).map(drop)
}

/// Starts a cache, which runs until `stop` is cancelled.
///
/// The process must have a TLS provider ([`bessemer_runtime::install_tls_provider`]).
pub async fn start(config: Config, stop: CancellationToken) -> Result<Handle, StartError> {
    let Parts { transport, origins, replicas, permit_keys } = Parts::new(&config)?;
    let guard = if transport.is_secure() { Guard::holding(None, None) } else { Guard::open() };
    let rules = SiteRules {
        cluster_id: config.cluster_id.map(|id| id.to_string()),
        ..SiteRules::default()
    };
    guard.follow(rules);
    let grpc = listen(config.grpc_listen).await?;
    let http = listen(config.http_listen).await?;
    let monitoring = monitor::listen(config.metrics_listen).await?;
    let metrics_address = monitoring.as_ref().map(|(_, address)| *address);
    let (grpc_address, http_address) = (address(&grpc, &config)?, address(&http, &config)?);
    let base_url = match &config.advertised_url {
        Some(url) => url.trim_end_matches('/').to_owned(),
        None => format!("{}://{http_address}", transport.scheme()),
    };
    let data_dir = config.data_dir.clone();
    let (opened_url, opened_stop) = (base_url.clone(), stop.clone());
    let open =
        move || Shared::open(config, opened_url, origins, replicas, permit_keys, opened_stop);
    let shared = tokio::task::spawn_blocking(open)
        .await
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
        .map_err(|source| StartError::DataDir { data_dir, source })?;
    shared.spawn_task(Arc::clone(&shared).keep_sweeping());
    for entry in shared.catalogue.list() {
        digests::start(&shared, &entry, None);
    }
    tracing::info!(grpc = %grpc_address, http = %http_address, base_url, "image cache started");
    let servers = tokio::spawn(async move {
        // If one server fails, stop the others.
        let stop_all = stop.child_token();
        let _stop_on_return = stop_all.clone().drop_guard();
        let served = tokio::try_join!(
            serve_grpc(transport.grpc(grpc), guard.clone(), Arc::clone(&shared), stop_all.clone()),
            serve_http(transport.http(http), Arc::clone(&shared), stop_all.clone()),
            serve_metrics(
                transport.clone(),
                monitoring.map(|(listener, _)| listener),
                guard,
                Arc::clone(&shared),
                stop_all
            ),
        );
        stop.cancel();
        shared.close().await;
        served.map(|_| ())
    });
    Ok(Handle { grpc_address, http_address, metrics_address, base_url, servers })
}

fn permit_key(path: &Path) -> Result<Reloaded<PermitKey>, StartError> {
    let secret = bessemer_runtime::config::signing_key(path)?;
    PermitKey::derive(&secret)
        .map(|key| Reloaded::new(path.to_owned(), key, |it| PermitKey::derive(it).ok()))
        .map_err(|source| StartError::WeakSecret { path: path.to_owned(), source })
}

async fn listen(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).await.map_err(|source| StartError::Listen { address, source })
}

fn address(listener: &TcpListener, config: &Config) -> Result<SocketAddr, StartError> {
    listener
        .local_addr()
        .map_err(|source| StartError::Listen { address: config.grpc_listen, source })
}

async fn serve_grpc(
    listener: Listener,
    guard: Guard,
    shared: Arc<Shared>,
    stop: CancellationToken,
) -> Result<(), StartError> {
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<ImageServiceServer<Images>>().await;
    let routes = Routes::new(health_service)
        .add_service(ImageMaintenanceServiceServer::new(Maintenance {
            shared: Arc::clone(&shared),
            guard: guard.clone(),
            copying: Arc::default(),
            maintainer: Arc::default(),
        }))
        .add_service(ImageReplicaServiceServer::new(Images(Arc::clone(&shared))))
        .add_service(
            bessemer_proto::v1::image_upload_service_server::ImageUploadServiceServer::new(
                Uploads(Arc::clone(&shared)),
            ),
        )
        .add_service(ImageRelayServiceServer::new(Relay::default()))
        .add_service(ImageSourceServiceServer::new(Sources(Arc::clone(&shared))))
        .add_service(ContainerServiceServer::new(Containers(Arc::clone(&shared))))
        .add_service(ImageServiceServer::new(Images(shared)));
    server::serve(listener, Protocol::GRPC, GuardLayer(guard).layer(routes.prepare()), stop).await;
    Ok(())
}

async fn serve_metrics(
    transport: Transport,
    listener: Option<TcpListener>,
    guard: Guard,
    shared: Arc<Shared>,
    stop: CancellationToken,
) -> Result<(), StartError> {
    let Some(listener) = listener else { return Ok(()) };
    let monitor =
        metrics::monitor(&shared, guard.refused()).with_disk(shared.config.data_dir.clone());
    tokio::select! {
        served = monitor::serve(transport, listener, monitor) => {
            served.map_err(|error| StartError::Serve { server: "metrics", source: error.into() })
        }
        () = stop.cancelled() => Ok(()),
    }
}

async fn serve_http(
    listener: Listener,
    shared: Arc<Shared>,
    stop: CancellationToken,
) -> Result<(), StartError> {
    let protocol = Protocol::Http { unsent_bytes: Some(UNSENT_BYTES) };
    // Not graceful: agents resume, and a transfer could delay shutdown for too long.
    stop.run_until_cancelled(server::serve(
        listener,
        protocol,
        router(shared),
        CancellationToken::new(),
    ))
    .await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requires_advertised_url_for_wildcard_address() {
        let listen = "0.0.0.0:6391".parse().unwrap();
        let error = check(&Config { http_listen: listen, ..Config::default() }).unwrap_err();
        assert!(error.to_string().starts_with("advertised_url is missing"), "{error}");
    }
}
