//! `bessemer dev`: a whole cluster in one process, on this machine only.

mod addresses;
mod cluster;
pub(super) mod pki;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bessemer_hardware::fake::{AgentRunner, InProcessAgents};
use bessemer_runtime::{chain, telemetry};
use clap::Args;

pub(crate) use cluster::{Cluster, ClusterConfig, machines_dir};

use crate::failure::Failure;
use crate::host::machines;
use crate::output::print;

/// The default for `BESSEMER_LOG`. openraft logs errors when its peers stop, as they all do on
/// Ctrl-C. The ledger logs the events that matter to an operator.
const LOG_FILTER: &str = "warn,openraft=off";

/// Listen address of the dashboard. Default: 127.0.0.1:6387, or any free port.
const DASHBOARD_DEFAULT: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 6387);

/// `bessemer dev`.
#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// Data directory, kept across restarts. Default: `~/.local/share/bessemer/dev`.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Listen address of the first API service. Default: that of the previous run, or
    /// 127.0.0.1:6385.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Number of API services. Default: that of the previous run, or 1.
    #[arg(long, value_name = "1|3", value_parser = ["1", "3"])]
    members: Option<String>,
    /// Listen address of the dashboard. Default: 127.0.0.1:6387, or any free port.
    #[arg(long, value_name = "ADDRESS")]
    dashboard: Option<SocketAddr>,
    /// Serve Ironic's REST API at this loopback address, without authentication.
    #[arg(long, value_name = "ADDRESS")]
    rest: Option<SocketAddr>,
    /// NATS server to publish events to, with JetStream.
    #[arg(long, value_name = "URL")]
    nats: Option<String>,
    /// Use TLS with a generated certificate authority; callers must then authenticate.
    #[arg(long)]
    tls: bool,
    /// Number of simulated machines to enroll, named machine-1, machine-2 and so on.
    #[arg(long, value_name = "N", default_value_t = 0)]
    machines: u32,
}

impl Dev {
    /// Runs the cluster until it is interrupted.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let data_dir = self.data.map_or_else(default_data_dir, Ok)?;
        let logs =
            telemetry::Config { filter: LOG_FILTER.to_owned(), ..telemetry::Config::default() };
        let _telemetry = telemetry::init("bessemer-dev", &logs)
            .map_err(|error| Failure::refused(chain(&error)))?;
        let stop = bessemer_runtime::on_signal()
            .map_err(|error| Failure::failed(format!("cannot handle signals: {error}")))?;
        let config = ClusterConfig {
            data_dir: data_dir.clone(),
            listen: self.listen,
            members: self.members.as_deref().map(|members| if members == "3" { 3 } else { 1 }),
            dashboard: Some(self.dashboard.unwrap_or_else(free_dashboard_address)),
            rest: self.rest,
            nats: self.nats,
            agents: in_process_agents(),
            tls: self.tls,
        };
        let cluster = Cluster::start(config, stop.clone()).await?;
        let ready = async {
            let client = cluster.client("dev")?;
            cluster.ready(&client).await?;
            machines::enrol(&client, "machine", self.machines, machines::DISK_BYTES_DEFAULT).await
        };
        match Box::pin(stop.run_until_cancelled(ready)).await {
            Some(Ok(_)) => print(&welcome(&cluster, &data_dir))?,
            Some(Err(failure)) => {
                stop.cancel();
                cluster.stopped().await?;
                return Err(failure);
            }
            None => {}
        }
        cluster.stopped().await?;
        print("stopped\n")
    }
}

fn welcome(cluster: &Cluster, data_dir: &std::path::Path) -> String {
    let api = cluster.api_urls.join(",");
    let credentials = cluster.pki.as_ref().map(pki::Pki::exports).unwrap_or_default();
    format!(
        "\
Bessemer is up: {} {}, a conductor for simulated machines, an image cache.

  api        {api}
  dashboard  {}
  images     {}
  data       {}, with the agents' plug-ins in steps.d and health commands in health.d

In another terminal:

  export BESSEMER_API={api}
{credentials}  bessemer node create --name m1 --driver fake --port 52:54:00:ff:00:01
  bessemer node manage m1 --wait
  bessemer node provide m1 --wait
  bessemer image sample sample.qcow2
  bessemer node deploy m1 --image sample.qcow2 --wait
  bessemer node history m1

Ctrl-C stops it; the next start continues with the same data.
",
        cluster.api_urls.len(),
        if cluster.api_urls.len() == 1 { "API service" } else { "API services" },
        cluster.dashboard_url.as_deref().unwrap_or("none"),
        cluster.image_cache_url,
        data_dir.display()
    )
}

/// The dashboard's default address, or an ephemeral port if that is in use.
fn free_dashboard_address() -> SocketAddr {
    let is_free = std::net::TcpListener::bind(DASHBOARD_DEFAULT).is_ok();
    SocketAddr::new(DASHBOARD_DEFAULT.ip(), if is_free { DASHBOARD_DEFAULT.port() } else { 0 })
}

/// Runs agents as tasks of this process, so that they end with the cluster.
fn in_process_agents() -> AgentRunner {
    AgentRunner::InProcess(InProcessAgents::new(Arc::new(|boot, cancel| {
        Box::pin(async move {
            let config = bessemer_agent::Config {
                api_urls: boot.api_urls,
                ca_file: boot.ca_file,
                ca_sha256: None,
                mac_addresses: boot.mac_addresses,
                system_uuid: None,
                disks: vec![boot.disk],
                state_dir: boot.state_dir,
                steps_dir: boot.steps_dir.unwrap_or_default(),
                // The machine is simulated on this host, so rescue must not enable a login.
                podman: "podman".into(),
                rescue_program: "/bin/true".into(),
                log_file: None,
                otlp_endpoint: None,
            };
            if let Err(error) = bessemer_agent::run(config, cancel).await {
                tracing::warn!(error = chain(&error), "an agent ended");
            }
        })
    })))
}

/// `$XDG_DATA_HOME/bessemer/dev`, or the same below the home directory.
fn default_data_dir() -> Result<PathBuf, Failure> {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    set("XDG_DATA_HOME")
        .or_else(|| set("HOME").map(|home| home.join(".local/share")))
        .map(|data| data.join("bessemer/dev"))
        .ok_or_else(|| Failure::refused("no home directory is known; give --data DIR"))
}
