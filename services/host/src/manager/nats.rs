//! Runs the host's NATS server, and judges it by the requests that it answers.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::{ClusterInfo, Info};
use async_nats::jetstream::{self, ErrorCode};
use async_nats::{Client, ConnectErrorKind, ConnectOptions, RequestErrorKind};
use bessemer_domain::process::outbox::STREAM;
use bessemer_domain::site::{Service, ports};
use bessemer_runtime::disk::Space;
use futures::TryStreamExt;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::daemon::Daemon;
use super::{INTERVAL, Manager, NATS};
use crate::Error;
use crate::pki::CA_FILE;
use crate::plan::watchdog::{Fault, Verdict, Watchdog};
use crate::plan::{View, nats};

const TIMEOUT: Duration = Duration::from_secs(3);

/// The stream's leader hears from each replica once a second.
const REPLICA_SILENCE_MAX: Duration = Duration::from_secs(10);

/// After a failed write, a server hangs and can stop the others too.
const FREE_BYTES_MIN: u64 = 4 << 20;

pub(super) async fn run(manager: &Manager, daemon: &mut Daemon) {
    let mut watchdog = Watchdog::default();
    loop {
        manager.report_service(NATS, step(manager, daemon, &mut watchdog).await);
        sleep(INTERVAL).await;
    }
}

/// Returns whether the server answers.
async fn step(
    manager: &Manager,
    daemon: &mut Daemon,
    watchdog: &mut Watchdog,
) -> Result<bool, Error> {
    let Some(view) = manager.view() else { return Ok(false) };
    let plan = nats::plan(&manager.dirs, &view, &manager.snapshot().await)?;
    let store = manager.dirs.var().join("nats");
    let is_full = plan.runs && Space::of(&store).is_ok_and(|it| it.free_bytes < FREE_BYTES_MIN);
    if is_full || plan.stops {
        *watchdog = Watchdog::default();
    }
    if is_full {
        block_in_place(|| daemon.stop())?;
        return Err(Error::DiskFull(store));
    }
    if !manager.supervise(daemon, plan).await? {
        return Ok(false);
    }
    let Err(fault) = probe(manager, &view).await else {
        *watchdog = Watchdog::default();
        return Ok(true);
    };
    match watchdog.judge(&fault, Instant::now()) {
        Verdict::Wait => return Ok(matches!(fault, Fault::NoStream(_))),
        Verdict::Report => {}
        Verdict::Restart => {
            tracing::warn!(%fault, "restarting the NATS server");
            block_in_place(|| daemon.stop())?;
        }
    }
    Err(Error::Nats(fault))
}

/// A new connection to this host's server, and to no other.
pub(super) async fn connect(manager: &Manager) -> Result<Client, Fault> {
    // The plan reports a missing key.
    let password = nats::password(&manager.snapshot().await, "publisher").unwrap_or_default();
    let connecting = ConnectOptions::with_user_and_password("publisher".to_owned(), password)
        .add_root_certificates(manager.dirs.file(CA_FILE))
        .ignore_discovered_servers()
        .max_reconnects(1)
        .request_timeout(Some(TIMEOUT))
        .connect(format!("tls://{}", SocketAddr::new(manager.own().address, ports::NATS)));
    let connected = timeout(TIMEOUT, Box::pin(connecting)).await;
    connected.map_err(|_| Fault::Hung("the login timed out".to_owned()))?.map_err(|error| {
        match error.kind() {
            ConnectErrorKind::Io => Fault::NotListening,
            _ => Fault::Hung(error.to_string()),
        }
    })
}

async fn probe(manager: &Manager, view: &View) -> Result<(), Fault> {
    let client = connect(manager).await?;
    let mut stores = manager.dirs.var().join("nats").read_dir().into_iter().flatten().flatten();
    if !stores.any(|it| it.file_name().to_string_lossy().starts_with(nats::STORE_PREFIX)) {
        return Err(Fault::StoreRemoved);
    }
    let mut jetstream = jetstream::new(client.clone());
    jetstream.set_timeout(TIMEOUT);
    let request = serde_json::json!({});
    let reason = match jetstream.request(format!("STREAM.INFO.{STREAM}"), &request).await {
        Ok(Response::Ok(Info { cluster, .. })) => {
            let name = client.server_info().server_name;
            let Some(cluster) = cluster.filter(|it| !it.replicas.is_empty()) else { return Ok(()) };
            let own = cluster.replicas.iter().find(|it| it.name == name);
            // A replica that the leader has never heard has no time.
            let is_silent =
                own.is_some_and(|it| it.active.is_zero() || it.active > REPLICA_SILENCE_MAX);
            match cluster.leader {
                Some(_) if is_silent => return Err(Fault::ReplicaSilent),
                Some(_) => return Ok(()),
                None => "it has no leader".to_owned(),
            }
        }
        Ok(Response::Err { error }) if error.error_code() == ErrorCode::STREAM_NOT_FOUND => {
            return Ok(());
        }
        Ok(Response::Err { error }) => error.to_string(),
        Err(error) => error.to_string(),
    };
    // A hung server never gets past the first request. A working one refuses this one at once.
    let second = client.request(client.new_inbox(), "".into()).await;
    if second.is_err_and(|it| it.kind() != RequestErrorKind::NoResponders) {
        return Err(Fault::Hung("a request for the stream blocks its connection".to_owned()));
    }
    if has_majority(view).await { Err(Fault::NoStream(reason)) } else { Ok(()) }
}

/// `None` unless this host's server has caught up with the stream and its durable consumers.
pub(super) async fn check_replicas(manager: &Manager) -> Option<()> {
    let client = connect(manager).await.ok()?;
    let name = client.server_info().server_name;
    let is_current = |cluster: &ClusterInfo| {
        let mut own = cluster.replicas.iter().filter(|it| it.name == name);
        cluster.leader.is_some() && own.all(|it| it.current)
    };
    let stream = jetstream::new(client).get_stream(STREAM).await.ok()?;
    let consumers: Vec<_> = stream.consumers().try_collect().await.ok()?;
    let durable = consumers.iter().filter(|it| it.config.durable_name.is_some());
    let mut groups = durable.flat_map(|it| &it.cluster).chain(&stream.cached_info().cluster);
    groups.all(is_current).then_some(())
}

/// Without a majority of the servers, no restart of this one helps.
async fn has_majority(view: &View) -> bool {
    let addresses: Vec<_> = view.site.servers(Service::Nats).map(|(_, it)| it.address).collect();
    let up = futures::future::join_all(addresses.into_iter().map(listens)).await;
    up.iter().filter(|it| **it).count() * 2 > up.len()
}

async fn listens(address: IpAddr) -> bool {
    let connecting = tokio::net::TcpStream::connect((address, ports::NATS));
    matches!(timeout(TIMEOUT, connecting).await, Ok(Ok(_)))
}
