//! A temporary member, image cache and conductor, with one node.

use std::cell::RefCell;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_access::Role;
use bessemer_api::Member;
use bessemer_client::Client;
use bessemer_hardware::fake::AgentRunner;
use bessemer_proto::{message, v1};
use prost_types::FieldMask;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::process::Child;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::image_port::ImagePort;
use crate::failure::{Failure, failed};
use crate::host::dev::pki::Pki;

/// The name of the node, and of its conductor.
pub(super) const NODE: &str = "qualify";

/// A site's ports for the API, agent sessions, HTTP, HTTPS and images. Using them tests the
/// firewall rules that a site will need.
const SITE_PORTS: [u16; 5] = [6385, 6386, 6387, 6388, 6391];

const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Services {
    pub(super) client: Client,
    pub(super) directory: PathBuf,
    /// In the order of [`SITE_PORTS`].
    pub(super) addresses: [SocketAddr; 5],
    pub(super) image_port: ImagePort,
    pub(super) dnsmasq: RefCell<Option<Child>>,
    conductor_config: bessemer_conductor::Config,
    bmc_address: Option<IpAddr>,
    conductor: RefCell<Option<Conductor>>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

/// It has a runtime of its own, so that none of its tasks or connections outlives it.
struct Conductor {
    runtime: Option<Runtime>,
    stop: CancellationToken,
    stopped: Option<JoinHandle<()>>,
}

impl Drop for Conductor {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Services {
    /// Without an address, they listen only on loopback.
    pub(super) async fn start(
        directory: &Path,
        address: Option<IpAddr>,
        bmc_address: Option<IpAddr>,
        ramdisk: Option<&Path>,
    ) -> Result<Self, Failure> {
        let mut listeners = Vec::new();
        let mut addresses = [LOOPBACK; 5];
        for (port, bound) in SITE_PORTS.into_iter().zip(&mut addresses) {
            let choices = [port, 0].map(|port| address.map_or(LOOPBACK, |it| (it, port).into()));
            let listener =
                TcpListener::bind(&choices[..]).await.map_err(failed("cannot listen"))?;
            *bound = listener.local_addr().map_err(failed("cannot listen"))?;
            listeners.push(listener);
        }
        let [api, sessions, http, https, images] = addresses;
        let pki = Pki::make(directory, &[api])?;
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();

        let config = bessemer_image_cache::Config {
            data_dir: directory.join("image-cache"),
            grpc_listen: LOOPBACK,
            http_listen: LOOPBACK,
            advertised_url: Some(format!("https://{images}")),
            file_roots: vec![directory.to_owned()],
            url_key_files: vec![pki.url_key_file.clone()],
            tls: pki.service(Role::ImageCache, NODE)?,
            ..bessemer_image_cache::Config::default()
        };
        let cache = Box::pin(bessemer_image_cache::start(config, stop.clone())).await;
        let cache = cache.map_err(failed("the image cache did not start"))?;
        let image_caches = vec![format!("https://{}", cache.grpc_address())];
        let image_port = ImagePort::serve(listeners.remove(4), cache.http_address());
        tasks.spawn(async { drop(cache.finished().await) });

        let members = vec![Member { id: 1, address: api.to_string() }];
        let mut config = bessemer_api::Config::new(1, directory.join("member"), members);
        config.image_caches.clone_from(&image_caches);
        config.tls = pki.service(Role::Member, "1")?;
        config.secret_keys_file = Some(pki.secret_keys_file.clone());
        let member =
            Box::pin(bessemer_api::start_on(listeners.remove(0), config, stop.clone())).await;
        let member = member.map_err(failed("the API service did not start"))?;
        tasks.spawn(async { drop(member.stopped().await) });

        let api_urls = [format!("https://{api}")];
        let conductor_config = serde_json::from_value(json!({
            "id": NODE,
            "api_urls": api_urls,
            "image_caches": image_caches,
            "listen": sessions,
            "tls": pki.service(Role::Conductor, NODE)?,
            "secret_keys_file": pki.secret_keys_file,
            "signed_urls": {"key_file": pki.url_key_file},
            "http": {"listen": http, "insecure": true, "ramdisk_dir": ramdisk, "https": {"listen": https}},
            "fast_track": {"enabled": true},
            "power_sync": {"interval_seconds": 0},
        }));
        let services = Self {
            client: Client::over(&pki.transport()?, &api_urls)?.with_actor(NODE),
            directory: directory.to_owned(),
            addresses,
            image_port,
            dnsmasq: RefCell::default(),
            conductor_config: conductor_config.map_err(failed("cannot configure the conductor"))?,
            bmc_address,
            conductor: RefCell::default(),
            stop,
            tasks,
        };
        drop(listeners);
        Box::pin(services.start_conductor()).await?;
        Ok(services)
    }

    pub(super) const fn http_address(&self) -> SocketAddr {
        self.addresses[2]
    }

    pub(super) const fn image_address(&self) -> SocketAddr {
        self.addresses[4]
    }

    /// Returns when it is online.
    pub(super) async fn start_conductor(&self) -> Result<(), Failure> {
        const ERROR: &str = "the conductor did not start";
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
        let runtime = runtime.map_err(failed(ERROR))?;
        let handle = runtime.handle().clone();
        let stop = CancellationToken::new();
        let mut conductor = Conductor { runtime: Some(runtime), stop: stop.clone(), stopped: None };
        let config = self.conductor_config.clone();
        let config = bessemer_conductor::Config { bmc_address: self.bmc_address, ..config };
        let start = async move {
            let runner = AgentRunner::Program(PathBuf::new());
            bessemer_conductor::start(config, runner, stop).await
        };
        let started = handle.spawn(start).await.map_err(failed(ERROR))?.map_err(failed(ERROR))?;
        conductor.stopped = Some(handle.spawn(started.stopped()));
        self.conductor.replace(Some(conductor));
        let ready = async {
            while !self.is_ready().await.unwrap_or_default() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(READY_TIMEOUT, ready).await.map_err(failed(ERROR))
    }

    async fn is_ready(&self) -> Result<bool, bessemer_client::Error> {
        let conductors =
            self.client.list_conductors(v1::ListConductorsRequest {}).await?.conductors;
        Ok(conductors.iter().any(|it| it.online))
    }

    /// Afterwards it sends no request.
    pub(super) async fn stop_conductor(&self) {
        let Some(mut conductor) = self.conductor.take() else { return };
        conductor.stop.cancel();
        if let Some(stopped) = conductor.stopped.take() {
            timeout(STOP_TIMEOUT, stopped).await.ok();
        }
        if let Some(runtime) = conductor.runtime.take() {
            tokio::task::spawn_blocking(|| runtime.shutdown_timeout(STOP_TIMEOUT)).await.ok();
        }
    }

    pub(super) async fn stop(mut self) {
        self.stop_conductor().await;
        self.stop.cancel();
        let all = async { while self.tasks.join_next().await.is_some() {} };
        timeout(STOP_TIMEOUT, all).await.ok();
    }

    pub(super) async fn node(&self) -> Result<v1::Node, Failure> {
        Ok(self.client.get_node(message!(v1::GetNodeRequest { node: NODE.to_owned() })).await?)
    }

    /// Copies these fields of `spec` to the node.
    pub(super) async fn update(&self, fields: &[&str], spec: v1::NodeSpec) -> Result<(), Failure> {
        let paths = fields.iter().map(|it| format!("spec.{it}")).collect();
        let request = message!(v1::UpdateNodeRequest {
            node: NODE.to_owned(),
            spec: Some(spec),
            update_mask: Some(FieldMask { paths }),
        });
        Ok(self.client.update_node(request).await.map(drop)?)
    }
}

/// A request for a verb without arguments.
pub(super) fn verb() -> v1::NodeVerbRequest {
    message!(v1::NodeVerbRequest { node: NODE.to_owned() })
}
