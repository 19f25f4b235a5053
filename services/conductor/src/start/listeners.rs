//! The conductor's listeners: for agents and members, for BMCs, and for monitoring.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use bessemer_access::{Guard, GuardLayer};
use bessemer_hardware::redfish::Redfish;
use bessemer_proto::v1::agent_session_service_server::AgentSessionServiceServer;
use bessemer_proto::v1::conductor_bmc_service_server::ConductorBmcServiceServer;
use bessemer_proto::v1::conductor_console_service_server::ConductorConsoleServiceServer;
use bessemer_proto::v1::conductor_log_service_server::ConductorLogServiceServer;
use bessemer_proto::v1::python_agent_relay_service_server::PythonAgentRelayServiceServer;
use bessemer_runtime::monitor::{self, Monitor};
use bessemer_runtime::server::{self, Protocol};
use bessemer_runtime::tls::{Listener, Transport};
use bessemer_secrets::KeyRing;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tower::Layer;

use super::error::StartError;
use super::files::Files;
use super::monitoring;
use crate::agent::python::PythonAgents;
use crate::agent::sessions::Sessions;
use crate::bmc::consoles::Consoles;
use crate::bmc::requests::BmcRequests;
use crate::boots::{Boots, observe_downloads};
use crate::cluster::{Cluster, Directory};
use crate::config::Config;
use crate::http::boot_media::{self, BootMedia};
use crate::http::config_drives::{self, DriveSettings};
use crate::http::kickstart::KickstartServer;
use crate::http::network_boot::{self, DeployRamdisk};
use crate::http::{boot_report, kexec_call};
use crate::logs::Logs;
use crate::metrics::Metrics;

/// Largest message of an agent: its inventory.
const AGENT_MESSAGE_BYTES_MAX: usize = 1024 * 1024;

/// The parts that handle incoming requests.
pub(super) struct Handlers {
    pub(super) guard: Guard,
    pub(super) cluster: Cluster,
    pub(super) directory: Directory,
    pub(super) boot_media: Arc<BootMedia>,
    pub(super) sessions: Sessions,
    pub(super) consoles: Consoles,
    pub(super) logs: Logs,
    pub(super) boots: Boots,
    pub(super) keys: Option<KeyRing>,
    pub(super) agent_silence: std::time::Duration,
    pub(super) bmc_requests: BmcRequests,
    pub(super) metrics: Metrics,
}

/// The bound sockets.
pub(crate) struct Listeners {
    /// The transport for incoming and outgoing connections.
    pub(crate) transport: Transport,
    /// The bound address for agent sessions.
    pub(crate) address: SocketAddr,
    agents: TcpListener,
    /// The file server for BMCs and firmware.
    files: Option<Files>,
    monitoring: Option<(TcpListener, SocketAddr)>,
}

impl Listeners {
    /// Binds all configured addresses.
    ///
    /// # Errors
    /// [`StartError`] if one cannot be bound.
    pub(crate) async fn bind(
        config: &Config,
        bmc_address: Option<IpAddr>,
        transport: Transport,
        ramdisk: Option<DeployRamdisk>,
    ) -> Result<Self, StartError> {
        let fault = |source| StartError::Listen { address: config.listen, source };
        let agents = TcpListener::bind(config.listen).await.map_err(fault)?;
        let address = agents.local_addr().map_err(fault)?;
        let files = match &config.http {
            Some(http) => Some(Files::bind(http, bmc_address, &transport, ramdisk).await?),
            None => None,
        };
        let monitoring = monitor::listen(config.metrics_listen).await?;
        Ok(Self { transport, address, agents, files, monitoring })
    }

    /// The bound address for metrics and health checks, if enabled.
    pub(crate) fn metrics_address(&self) -> Option<SocketAddr> {
        self.monitoring.as_ref().map(|(_, address)| *address)
    }

    /// The base URL of the file server, if enabled.
    pub(crate) fn http_url(&self) -> Option<String> {
        self.files.as_ref().map(|files| files.url.clone())
    }

    /// Tells the driver the URLs at which BMCs fetch this conductor's files.
    pub(crate) fn announce_to(&self, mut redfish: Redfish) -> Redfish {
        let Some(files) = &self.files else { return redfish };
        if let Some(https) = &files.https_url {
            redfish = redfish.with_https_mirror(files.bmc_url.clone(), https.clone());
        }
        redfish.with_media_server(files.url.clone(), files.bmc_url.clone())
    }

    /// The base URL of the file server as BMCs reach it, if enabled.
    pub(crate) fn bmc_url(&self) -> Option<String> {
        self.files.as_ref().map(|files| files.bmc_url.clone())
    }

    /// The default deploy ISO: the configured one, or else the one that this conductor serves, if
    /// any.
    pub(crate) fn deploy_iso(&self, configured: Option<String>) -> Option<String> {
        let served = || {
            let files = self.files.as_ref()?;
            files.ramdisk.as_ref()?.iso_url(&files.url)
        };
        configured.or_else(served)
    }

    /// The URL that agents are given: the configured one, or else the bound address.
    pub(crate) fn advertised(&self, configured: Option<String>) -> String {
        configured.unwrap_or_else(|| format!("{}://{}", self.transport.scheme(), self.address))
    }

    /// Returns a future that serves each listener.
    pub(super) fn serve(self, handlers: Handlers) -> Vec<BoxFuture<'static, ()>> {
        let guard = handlers.guard.clone();
        let readings = Arc::clone(&handlers.bmc_requests.readings);
        let monitor = monitoring::monitor(
            &handlers.cluster,
            handlers.metrics.clone(),
            readings,
            guard.refused(),
        );
        let http_url = self.http_url();
        let mut servers = Vec::new();
        if let Some(files) = self.files {
            let router = file_routes(&files, &handlers, &self.transport);
            servers.push(serve_files(files, router).boxed());
        }
        let agents = self.transport.grpc(self.agents);
        servers.push(serve_agents(agents, guard, handlers, http_url).boxed());
        if let Some((listener, _)) = self.monitoring {
            servers.push(serve_monitor(self.transport, listener, monitor).boxed());
        }
        servers
    }
}

/// The conductor's transport. `http.insecure` exempts the file server from it.
///
/// # Errors
/// [`StartError::Tls`] if the certificates are invalid, or a non-loopback listener has none.
pub(crate) fn transport(config: &Config) -> Result<Transport, StartError> {
    let for_bmcs = config.http.as_ref().filter(|http| !http.insecure).map(|http| http.listen);
    Ok(config.tls.service(&[
        ("listen", Some(config.listen)),
        ("metrics_listen", config.metrics_listen),
        ("http.listen", for_bmcs),
    ])?)
}

/// Validates the advertised addresses.
///
/// # Errors
/// [`StartError::Address`] for an invalid URL or a wrong scheme; [`StartError::Unadvertised`] if a
/// wildcard listener has no advertised address.
pub(crate) fn check_advertised(config: &Config, transport: &Transport) -> Result<(), StartError> {
    let field = "advertised_address";
    if let Some(url) = &config.advertised_address {
        transport.endpoint(url).map_err(|source| StartError::Address { field, source })?;
    }
    let agents = (field, config.listen, &config.advertised_address);
    let bmcs = config.http.as_ref();
    let bmcs = bmcs.map(|http| ("http.advertised_url", http.listen, &http.advertised_url));
    let https = config.http.as_ref().and_then(|http| http.https.as_ref());
    let https =
        https.map(|https| ("http.https.advertised_url", https.listen, &https.advertised_url));
    for (field, listen, advertised) in std::iter::once(agents).chain(bmcs).chain(https) {
        if advertised.is_none() && listen.ip().is_unspecified() {
            return Err(StartError::Unadvertised { field, listen });
        }
    }
    Ok(())
}

fn file_routes(files: &Files, handlers: &Handlers, transport: &Transport) -> Router {
    let Handlers { cluster, directory, boot_media, boots, keys, .. } = handlers;
    let drives = DriveSettings { http_url: Some(files.url.clone()), keys: keys.clone() };
    let kickstarts = KickstartServer::new(
        cluster.clone(),
        directory.clone(),
        boots.clone(),
        &files.url,
        keys.clone(),
        handlers.agent_silence,
    );
    config_drives::router(directory.clone(), drives)
        .merge(boot_report::router(cluster.clone(), directory.clone()))
        .merge(kexec_call::router(cluster.clone(), directory.clone()))
        .merge(network_boot::router(directory.clone(), files.url.clone(), files.ramdisk.clone()))
        .merge(boot_media::router(directory.clone(), Arc::clone(boot_media), transport))
        .merge(kickstarts.router())
        .layer(axum::middleware::from_fn_with_state(handlers.boots.clone(), observe_downloads))
        .layer(axum::middleware::map_request(crate::http::ranges::normalize))
}

async fn serve_files(files: Files, router: Router) {
    let servers: Vec<_> = files
        .listeners
        .into_iter()
        .map(|listener| {
            server::serve(listener, Protocol::HTTP, router.clone(), CancellationToken::new())
        })
        .collect();
    futures::future::join_all(servers).await;
}

async fn serve_monitor(transport: Transport, listener: TcpListener, monitor: Monitor) {
    if let Err(error) = monitor::serve(transport, listener, monitor).await {
        tracing::error!(%error, "metrics can no longer be served");
    }
}

/// Serves agents, and the members that relay consoles and ironic-python-agent.
async fn serve_agents(
    listener: Listener,
    guard: Guard,
    handlers: Handlers,
    http_url: Option<String>,
) {
    let Handlers { sessions, consoles, bmc_requests, logs, keys, .. } = handlers;
    let drives = DriveSettings { http_url, keys };
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<AgentSessionServiceServer<Sessions>>().await;
    let service = AgentSessionServiceServer::new(sessions.clone())
        .max_decoding_message_size(AGENT_MESSAGE_BYTES_MAX);
    let routes = Routes::new(health_service)
        .add_service(ConductorBmcServiceServer::new(bmc_requests))
        .add_service(service)
        .add_service(ConductorLogServiceServer::new(logs))
        .add_service(
            PythonAgentRelayServiceServer::new(PythonAgents::new(sessions, drives))
                .max_decoding_message_size(AGENT_MESSAGE_BYTES_MAX),
        )
        .add_service(ConductorConsoleServiceServer::new(consoles));
    let service = GuardLayer(guard).layer(routes.prepare());
    server::serve(listener, Protocol::GRPC, service, CancellationToken::new()).await;
}

#[cfg(test)]
mod tests {
    use bessemer_domain::State;
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::sync::watch;

    use super::*;
    use crate::cluster::replica::Replica;
    use crate::cluster::{Directory, Members};

    async fn listeners(ramdisk_dir: &std::path::Path, advertised_url: Option<&str>) -> Listeners {
        let config = json!({
            "id": "c1", "api_urls": [], "image_caches": [], "listen": "127.0.0.1:0",
            "http": {"listen": "127.0.0.1:0", "advertised_url": advertised_url},
        });
        let config = serde_json::from_value(config).unwrap();
        let ramdisk = DeployRamdisk::open(ramdisk_dir.to_owned(), Vec::new(), Transport::plain())
            .await
            .unwrap();
        Listeners::bind(&config, None, Transport::plain(), Some(ramdisk)).await.unwrap()
    }

    #[tokio::test]
    async fn uses_served_iso_as_default() {
        let ramdisk = tempfile::tempdir().unwrap();
        for name in ["vmlinuz", "initramfs.zst", "cmdline"] {
            std::fs::write(ramdisk.path().join(name), "quiet").unwrap();
        }
        // A directory for network boot alone.
        assert_eq!(listeners(ramdisk.path(), None).await.deploy_iso(None), None);

        std::fs::write(ramdisk.path().join("bessemer-ramdisk.iso"), "an ISO").unwrap();
        let behind = listeners(ramdisk.path(), Some("http://c1.example:80/")).await;
        let served = "http://c1.example:80/v1/ramdisk/bessemer-ramdisk.iso";
        assert_eq!(behind.deploy_iso(None).as_deref(), Some(served));
        let configured = Some("http://images.example/site.iso".to_owned());
        assert_eq!(behind.deploy_iso(configured.clone()), configured);

        // The advertised URL serves the ISO.
        let listeners = listeners(ramdisk.path(), None).await;
        let iso = listeners.deploy_iso(None).unwrap();
        let Files { mut listeners, url, ramdisk: served, .. } = listeners.files.unwrap();
        let listener = listeners.remove(0);
        let replica = Replica::new(watch::channel(State::default()).1, None);
        let members = Members::new(&[], &Transport::plain()).unwrap();
        let router = network_boot::router(Directory::new(replica, members), url, served);
        tokio::spawn(async move { axum::serve(listener, router).await });
        let (address, path) = iso.strip_prefix("http://").unwrap().split_once('/').unwrap();
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET /{path} HTTP/1.1\r\nHost: c1\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.ends_with("\r\n\r\nan ISO"), "{answer}");
    }
}
