//! Simulated machines that run the real agent while booted from their virtual CD. They serve a
//! benchmark in this process or an external cluster.

use std::collections::HashMap;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_runtime::telemetry;
use bessemer_testkit::redfish::{Boot, RedfishSimulator, Switched};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Machines for a cluster that runs elsewhere.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Number of machines.
    #[arg(long, default_value_t = 8)]
    count: usize,
    /// Listen address of the first BMC; the others use the following ports. Login `admin`, password
    /// `secret`.
    #[arg(long, default_value = "127.0.0.1:8001")]
    listen: SocketAddr,
    /// gRPC address of a member of the API, as their agents reach it; repeat it for each.
    #[arg(long = "api-url", value_delimiter = ',', required = true, value_name = "URL")]
    api_urls: Vec<String>,
    /// Directory for the machines' disks.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Size of each sparse disk.
    #[arg(long, default_value_t = 16 << 30)]
    disk_bytes: u64,
}

/// Runs machines until this process ends. BMC state is then lost; the disks are kept.
pub(crate) async fn serve(arguments: Arguments) -> anyhow::Result<()> {
    let _telemetry = telemetry::init("bessemer-agent", &telemetry::Config::default())?;
    let Arguments { count, listen, api_urls, data_dir, disk_bytes } = arguments;
    let simulator = RedfishSimulator::start(count)?;
    for bmc in simulator.bmcs() {
        bmc.service().has_login = true;
    }
    simulator.serve_at(listen).await?;
    let last = mac_address(count.saturating_sub(1));
    eprintln!("{count} machines, {} to {last}; the first one's BMC is at {listen}", mac_address(0));
    run(
        Machines { api_urls, home: data_dir, disk_bytes, firmware: Duration::ZERO },
        simulator.switched(),
    )
    .await?;
    Ok(())
}

/// Settings shared by all machines.
#[derive(Debug, Clone)]
pub(crate) struct Machines {
    /// The API addresses for the agents' lookups.
    pub(crate) api_urls: Vec<String>,
    /// The parent of the machines' directories.
    pub(crate) home: PathBuf,
    /// Size of each disk.
    pub(crate) disk_bytes: u64,
    /// The time from power on to the start of the agent.
    pub(crate) firmware: Duration,
}

/// The address of a machine's only network interface.
pub(crate) fn mac_address(number: usize) -> String {
    let [.., a, b, c] = number.to_be_bytes();
    format!("52:54:00:{a:02x}:{b:02x}:{c:02x}")
}

/// Runs the agents of the machines that are switched, as tasks of this process.
pub(crate) fn run(
    machines: Machines,
    mut switched: mpsc::UnboundedReceiver<Switched>,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut agents: HashMap<usize, (JoinHandle<()>, CancellationToken)> = HashMap::new();
        while let Some(Switched { machine, boots }) = switched.recv().await {
            let before = agents.remove(&machine).map(|(agent, power)| {
                power.cancel();
                agent
            });
            let power = CancellationToken::new();
            let agent = match boots {
                Some(Boot::Cd) => {
                    Some(tokio::spawn(boot(machines.clone(), machine, before, power.clone())))
                }
                Some(Boot::Network | Boot::Other) | None => before,
            };
            agents.extend(agent.map(|agent| (machine, (agent, power))));
        }
    })
}

/// Runs an agent, once the one before it is gone.
async fn boot(
    machines: Machines,
    machine: usize,
    before: Option<JoinHandle<()>>,
    power: CancellationToken,
) {
    if let Some(before) = before {
        before.await.ok();
    }
    if power.run_until_cancelled(tokio::time::sleep(machines.firmware)).await.is_none() {
        return;
    }
    let home = machines.home.join(machine.to_string());
    let disk = disk(&home, machines.disk_bytes).expect("there is room for sparse disks");
    let config = bessemer_agent::Config {
        api_urls: machines.api_urls,
        ca_file: None,
        ca_sha256: None,
        mac_addresses: vec![mac_address(machine)],
        system_uuid: None,
        disks: vec![disk],
        state_dir: home.join("run"),
        steps_dir: home.join("steps.d"),
        podman: "podman".into(),
        rescue_program: "/bin/true".into(),
        log_file: None,
        otlp_endpoint: None,
    };
    if let Err(error) = bessemer_agent::run(config, power).await {
        eprintln!("machine {machine}: its agent ended: {error}");
    }
}

/// Returns the machine's disk, creating it if needed, and clears its volatile state.
fn disk(home: &Path, bytes: u64) -> std::io::Result<PathBuf> {
    let run = home.join("run");
    if run.exists() {
        std::fs::remove_dir_all(&run)?;
    }
    std::fs::create_dir_all(&run)?;
    let disk = home.join("disk");
    if !disk.exists() {
        File::create(&disk)?.set_len(bytes)?;
    }
    Ok(disk)
}
