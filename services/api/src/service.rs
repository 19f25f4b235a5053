//! Starts a member: one gRPC listener for clients, conductors, agents and other members, and
//! optional listeners for the dashboard, Ironic's REST API and metrics.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_access::oidc::{InvalidOidc, Provider};
use bessemer_access::{Guard, GuardLayer, InvalidTokenFile, Tokens};
use bessemer_domain::process::lease::Leases;
use bessemer_ledger::{Ledger, OpenError, RaftServiceServer};
use bessemer_runtime::monitor;
use bessemer_runtime::proxy::{Proxy, ProxyChoice};
use bessemer_runtime::server::{self, Protocol};
use bessemer_runtime::site_files::SiteFiles;
use bessemer_runtime::tls::{InvalidTls, InvalidUrl, Listener, Transport};
use bessemer_secrets::{InvalidKeyRing, KeyRing};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tower::Layer;

use crate::background::host_metrics::HostMetrics;
use crate::background::{
    allocations, clocks, expiry, health, hosts, images, metrics, readings, releases, retention,
    return_guard, sealing, site,
};
use crate::config::Timing;
use crate::grpc::{self, wrong_port};
use crate::handlers::api::Api;
use crate::handlers::command_metrics::CommandMetrics;
use crate::handlers::commit::Commits;
use crate::handlers::heard::HeartbeatCache;
use crate::handlers::share;
use crate::handlers::site::LedgerRules;
use crate::upstream::image_caches::Pool;
use crate::{Config, dashboard, rest};

/// Calls in progress on one connection. A conductor multiplexes all its nodes over one.
const STREAMS_PER_CONNECTION_MAX: u32 = 4096;

/// Largest frame that peers may send: entries of the log have up to half a MiB, and each frame is a
/// system call at both ends.
const FRAME_BYTES_MAX: u32 = 256 << 10;

/// How long running calls may continue during shutdown.
const GRACE: Duration = Duration::from_secs(3);

/// A member could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error("configuration: {field} {reason}")]
    Config {
        /// The invalid key.
        field: &'static str,
        reason: String,
    },
    /// A listen address cannot be bound.
    #[error("cannot listen on {address}")]
    Listen {
        /// As configured.
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    /// The metrics address cannot be bound.
    #[error(transparent)]
    Metrics(#[from] monitor::ListenError),
    /// An image cache's URL is invalid.
    #[error("image_caches: {0}")]
    ImageCache(InvalidUrl),
    /// The certificates are invalid, or required but missing.
    #[error(transparent)]
    Tls(#[from] InvalidTls),
    /// The sealing keys cannot be used.
    #[error(transparent)]
    Keys(#[from] InvalidKeyRing),
    /// The tokens cannot be used.
    #[error(transparent)]
    Tokens(#[from] InvalidTokenFile),
    /// The identity provider cannot be used.
    #[error(transparent)]
    Oidc(#[from] InvalidOidc),
    /// The ledger cannot be opened.
    #[error("cannot open the API service's data")]
    Ledger(#[from] OpenError),
}

/// A member stopped unexpectedly.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The ledger has failed permanently.
    #[error("the API service's data store has failed: {reason}")]
    Ledger { reason: String },
    /// The listener failed.
    #[error("the server has failed")]
    Server(#[from] tonic::transport::Error),
    /// The listener of the dashboard, of Ironic's REST API or of the metrics failed.
    #[error("the HTTP server has failed")]
    Http(#[from] std::io::Error),
    /// The member's task panicked.
    #[error("a task has panicked")]
    Panicked(#[from] JoinError),
}

/// A running member.
#[derive(Debug)]
pub struct Handle {
    /// The gRPC listener's address.
    pub address: SocketAddr,
    /// The dashboard's address, if enabled.
    pub dashboard_address: Option<SocketAddr>,
    /// The address of Ironic's REST API, if enabled.
    pub rest_address: Option<SocketAddr>,
    /// The address of metrics and health checks, if enabled.
    pub metrics_address: Option<SocketAddr>,
    task: JoinHandle<Result<(), ServeError>>,
    refused: CancellationToken,
}

impl Handle {
    /// Cancelled when the member stops because it was removed, has lost its data, or belongs to
    /// another cluster.
    #[must_use]
    pub fn refused(&self) -> CancellationToken {
        self.refused.clone()
    }

    /// Waits until the member has stopped.
    ///
    /// # Errors
    /// [`ServeError`] if it stopped without a shutdown request.
    pub async fn stopped(self) -> Result<(), ServeError> {
        self.task.await?
    }
}

/// The components that are built from the configuration before serving.
struct Parts {
    transport: Transport,
    guard: Guard,
    keys: Option<KeyRing>,
    image_caches: Pool,
    rest: Option<(SocketAddr, rest::Settings)>,
}

impl Parts {
    fn new(config: &Config, address: SocketAddr) -> Result<Self, StartError> {
        if !config.members.iter().any(|member| member.id == config.member_id) {
            let reason = format!("{} is not among `members`", config.member_id);
            return Err(StartError::Config { field: "member_id", reason });
        }
        for member in &config.members {
            let address = member.address.parse::<axum::http::uri::Authority>();
            if !address
                .is_ok_and(|it| !it.host().is_empty() && (it.port().is_some() || it.host() == it))
            {
                let reason = format!(
                    "has the address `{}` for API service {}; give HOST:PORT",
                    member.address, member.id
                );
                return Err(StartError::Config { field: "members", reason });
            }
        }
        if config.conductor_lease().is_zero() {
            let reason = "is 0; a lease must be longer than the heartbeat interval".to_owned();
            return Err(StartError::Config { field: "conductor_lease_milliseconds", reason });
        }
        let transport = config.tls.service(&[
            ("listen", Some(address)),
            ("dashboard_listen", config.dashboard_listen),
            ("rest_listen", config.rest_listen),
            ("metrics_listen", config.metrics_listen),
        ])?;
        if transport.is_secure() && config.secret_keys_file.is_none() {
            let reason = "is required with TLS, or passwords would be stored in the clear; write the \
                          output of `bessemer secrets key` to a file, and name it here and in \
                          each conductor's configuration";
            return Err(StartError::Config {
                field: "secret_keys_file",
                reason: reason.to_owned(),
            });
        }
        let proxy = Proxy::new(config.proxy.as_deref(), &config.no_proxy)
            .map(|own| ProxyChoice::new(own, SiteFiles::beside(config.tls.ca_file.as_deref())))
            .map_err(|error| StartError::Config { field: "proxy", reason: error.to_string() })?;
        let rest = config.rest_listen.map(|address| {
            let settings = rest::Settings::try_new(config, address, transport.is_secure(), proxy)?;
            Ok::<_, StartError>((address, settings))
        });
        Ok(Self {
            guard: guard(config, &transport)?,
            keys: config.secret_keys_file.as_deref().map(KeyRing::open).transpose()?,
            image_caches: Pool::new(&config.image_caches, &transport)
                .map_err(StartError::ImageCache)?,
            rest: rest.transpose()?,
            transport,
        })
    }
}

/// Validates a configuration and the files that it names, as [`start`] does, without starting
/// anything.
///
/// # Errors
/// As [`start`].
pub fn check(config: &Config) -> Result<(), StartError> {
    file_settings(config)?;
    Parts::new(config, config.listen).map(drop)
}

fn file_settings(config: &Config) -> Result<BTreeMap<String, String>, StartError> {
    config.file_settings().map_err(|invalid| StartError::Config {
        field: ["boot_seconds", "cleaning"]
            .into_iter()
            .find(|it| invalid.field.starts_with(it))
            .unwrap_or("raft"),
        reason: format!("is invalid: {invalid}"),
    })
}

/// Starts a member on the configured addresses. It stops when `shutdown` is cancelled.
///
/// # Errors
/// [`StartError`] if an address is in use, the ledger cannot be opened, or the configuration is
/// invalid.
pub async fn start(config: Config, shutdown: CancellationToken) -> Result<Handle, StartError> {
    let address = config.listen;
    let listener = TcpListener::bind(address)
        .await
        .map_err(|source| StartError::Listen { address, source })?;
    start_on(listener, config, shutdown).await
}

/// Like [`start`], on a bound listener, for members with ephemeral ports.
///
/// # Errors
/// As [`start`].
pub async fn start_on(
    listener: TcpListener,
    config: Config,
    shutdown: CancellationToken,
) -> Result<Handle, StartError> {
    let file_settings = file_settings(&config)?;
    let address = listener
        .local_addr()
        .map_err(|source| StartError::Listen { address: config.listen, source })?;
    let Parts { transport, guard, keys, image_caches, rest } = Parts::new(&config, address)?;
    let dashboard = match config.dashboard_listen {
        Some(address) => Some(bind(address).await?),
        None => None,
    };
    let rest = match rest {
        Some((address, settings)) => Some((bind(address).await?, settings)),
        None => None,
    };
    let metrics = monitor::listen(config.metrics_listen).await?;
    let dashboard_address = dashboard.as_ref().map(|(_, address)| *address);
    let rest_address = rest.as_ref().map(|((_, address), _)| *address);
    let metrics_address = metrics.as_ref().map(|(_, address)| *address);
    let of_file = file_settings.clone();
    let (ledger, raft) = Ledger::open(config.ledger(transport.clone()), move |state, config| {
        Timing::of(state.site(), &of_file).apply(config)
    })
    .await?;
    let (subscriptions, requests) = mpsc::channel(1);
    let stopping = shutdown.child_token();
    // On the ledger's thread, where the conductors' streams are served.
    ledger
        .serve(stopping.clone().run_until_cancelled_owned(share::route(ledger.clone(), requests)));
    let [dashboard_at, rest_at, metrics_at] = [dashboard_address, rest_address, metrics_address]
        .map(|it| it.map(tracing::field::display));
    tracing::info!(
        %address, dashboard = dashboard_at, rest = rest_at, metrics = metrics_at,
        member.id = config.member_id, "listening"
    );
    warn_of_unused(&config);
    let commands = CommandMetrics::default();
    let api = Arc::new(Api {
        config: Config { rest_listen: rest_address, ..config },
        guard,
        keys,
        commits: Arc::new(Commits::new(ledger.clone(), commands.clone())),
        ledger,
        file_settings,
        cache_pool: image_caches,
        leases: Mutex::new(Leases::default()),
        has_caught_up: false.into(),
        has_awaited_notice: false.into(),
        progress: Mutex::new(HeartbeatCache::default()),
        conditions: Mutex::new(HeartbeatCache::default()),
        subscriptions,
        transport: transport.clone(),
        stopping,
    });
    api.refresh_access();
    api.guard.set_source(LedgerRules::new(&api));
    let mut http = JoinSet::new();
    if let Some((listener, _)) = dashboard {
        http.spawn(once_converted(
            &api,
            dashboard::serve(Arc::clone(&api), transport.http(listener)),
        ));
    }
    if let Some(((listener, _), settings)) = rest {
        http.spawn(once_converted(
            &api,
            rest::serve(Arc::clone(&api), settings, transport.http(listener)),
        ));
    }
    if let Some((listener, _)) = metrics {
        let mut monitor = metrics::monitor(&api, &commands).with_disk(api.config.data_dir.clone());
        http.spawn(HostMetrics::register(&mut monitor.registry).update(Arc::clone(&api)));
        http.spawn(monitor::serve(transport.clone(), listener, monitor));
    }
    let refused = CancellationToken::new();
    let task = tokio::spawn(run(api, raft, transport.grpc(listener), http, refused.clone()));
    Ok(Handle { address, dashboard_address, rest_address, metrics_address, task, refused })
}

/// Leaves connections in the listener's queue while the data is an earlier release's.
fn once_converted<F: Future>(api: &Api, serving: F) -> impl Future<Output = F::Output> + use<F> {
    let ledger = api.ledger.clone();
    async move {
        ledger.converted().await;
        serving.await
    }
}

/// Enforces access control with TLS. Without TLS, callers cannot authenticate.
fn guard(config: &Config, transport: &Transport) -> Result<Guard, StartError> {
    let shown = [("token_file", config.token_file.is_some()), ("oidc", config.oidc.is_some())];
    let guard = if transport.is_secure() {
        let tokens = config.token_file.as_deref().map(Tokens::open).transpose()?;
        let provider = config.oidc.as_ref().map(Provider::new).transpose()?;
        Guard::holding(tokens, provider)
    } else if let Some((field, _)) = shown.into_iter().find(|(_, is_set)| *is_set) {
        let reason = "needs certificates: tokens require TLS; configure [tls]";
        return Err(StartError::Config { field, reason: reason.to_owned() });
    } else {
        Guard::open()
    };
    Ok(guard.limited(config.rate_limits))
}

async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let listen = |source| StartError::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(listen)?;
    let bound = listener.local_addr().map_err(listen)?;
    Ok((listener, bound))
}

/// Serves until shutdown or a fatal error.
async fn run(
    api: Arc<Api>,
    raft: RaftServiceServer,
    listener: Listener,
    mut http: JoinSet<std::io::Result<()>>,
    refused: CancellationToken,
) -> Result<(), ServeError> {
    let (reporter, health) = tonic_health::server::health_reporter();
    let mut tasks = JoinSet::new();
    tasks.spawn(clocks::run(Arc::clone(&api)));
    tasks.spawn(return_guard::run(Arc::clone(&api)));
    tasks.spawn(allocations::run(Arc::clone(&api)));
    tasks.spawn(releases::run(Arc::clone(&api)));
    tasks.spawn(readings::run(Arc::clone(&api)));
    tasks.spawn(sealing::run(Arc::clone(&api)));
    tasks.spawn(expiry::run(Arc::clone(&api)));
    tasks.spawn(site::follow(Arc::clone(&api)));
    tasks.spawn(site::follow_provider(Arc::clone(&api)));
    tasks.spawn(site::report_files(Arc::clone(&api)));
    tasks.spawn(images::run(Arc::clone(&api)));
    tasks.spawn(hosts::run(Arc::clone(&api)));
    tasks.spawn(hosts::record_move(Arc::clone(&api)));
    tasks.spawn(health::report(api.ledger.clone(), reporter));
    tasks.spawn(retention::run(Arc::clone(&api)));
    let (stopping, ledger) = (api.stopping.clone(), api.ledger.clone());
    let notice = wrong_port::notice(api.config.rest_listen, api.transport.scheme());
    let service =
        GuardLayer(api.guard.clone()).layer(grpc::routes(api, raft).add_service(health).prepare());
    let protocol = Protocol::Grpc {
        streams: Some(STREAMS_PER_CONNECTION_MAX),
        frame_bytes: Some(FRAME_BYTES_MAX),
    };
    let serving = server::serve(
        listener.with_http_notice(&notice),
        protocol,
        wrong_port::around(service, &notice),
        stopping.clone(),
    );
    let mut server = ledger.serve(serving);

    let ended = tokio::select! {
        () = stopping.cancelled() => Ok(()),
        reason = ledger.failed() => Err(ServeError::Ledger { reason }),
        served = &mut server => served.map_err(ServeError::from),
        Some(Err(panicked)) = tasks.join_next() => Err(panicked.into()),
        Some(ended) = http.join_next() => match ended {
            Ok(served) => served.map_err(ServeError::from),
            Err(panicked) => Err(panicked.into()),
        },
    };
    if ledger.is_refused() {
        refused.cancel();
    }
    stopping.cancel();
    tasks.shutdown().await;
    http.shutdown().await;
    if !server.is_finished() && tokio::time::timeout(GRACE, &mut server).await.is_err() {
        tracing::warn!("shutdown cancelled calls in progress");
        server.abort();
    }
    ledger.close().await;
    ended
}

fn warn_of_unused(config: &Config) {
    for (setting, value) in [
        ("force_raw_images", config.force_raw_images),
        ("agent.stream_raw_images", config.agent.stream_raw_images),
    ] {
        if !value {
            tracing::warn!(
                setting,
                "this setting has no effect: images are always converted and streamed to the disk"
            );
        }
    }
}
