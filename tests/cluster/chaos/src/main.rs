//! The chaos test. It redeploys machines, and reads and writes nodes through every member, while
//! parts of the cluster are killed, paused or restarted. At the end, every deployment must have
//! succeeded, every disk and the event history must be intact, and the clients' operations must be
//! linearizable.

mod checks;
mod faults;
mod fleet;
mod registers;

use std::time::Duration;

use bessemer_testkit::{
    Cluster, Network, Options, PartitionedImage, digest_of_file, enter_own_network,
};
use clap::Parser;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::faults::{Faults, Kind};
use crate::fleet::Fleet;
use crate::registers::Registers;

/// Deploys machines on a cluster of real processes while injecting faults.
#[derive(Debug, Clone, Parser)]
struct Arguments {
    /// Number of machines, each with its own agent.
    #[arg(long, default_value_t = 200)]
    nodes: usize,
    /// How long new faults start. The last fault and the last deployments are then awaited.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// Time from one fault to the next.
    #[arg(long, default_value_t = 5)]
    every_seconds: u64,
    /// Timeout for the last deployments, counted from the end of the faults.
    #[arg(long, default_value_t = 600)]
    settle_seconds: u64,
    /// The faults to inject.
    #[arg(long, value_enum, default_value_t = Kind::Random)]
    faults: Kind,
    /// Seed that reproduces a sequence of faults; random by default.
    #[arg(long)]
    seed: Option<u64>,
    /// Size of the image in MiB.
    #[arg(long, default_value_t = 64)]
    image_mib: u64,
}

/// Conductors: one may be down, and one more paused.
const CONDUCTORS: usize = 3;

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    if arguments.faults == Kind::Network {
        enter_own_network()?;
    }
    tokio::runtime::Runtime::new()?.block_on(chaos(&arguments))
}

async fn chaos(arguments: &Arguments) -> anyhow::Result<()> {
    let seed = arguments.seed.unwrap_or_else(|| fastrand::u64(..));
    println!("seed {seed}");
    let network = match arguments.faults {
        Kind::Network => Network::HostsWithClocks,
        _ => Network::Loopback,
    };
    let options =
        Options { conductors: CONDUCTORS, caches: 2, network, ..Options::replicated_site() };
    let mut cluster = Cluster::start(&options).await?;
    let log = std::fs::read_to_string(cluster.home().join("api-1.log"))?;
    log.lines().filter(|it| it.contains("requests run on")).for_each(|line| println!("{line}"));
    let outcome = run(arguments, seed, &mut cluster).await;
    outcome.map_err(|error| cluster.with_logs(&error))
}

async fn run(arguments: &Arguments, seed: u64, cluster: &mut Cluster) -> anyhow::Result<()> {
    let image =
        PartitionedImage::build(cluster.home(), arguments.image_mib, arguments.image_mib / 2)?;
    let mut fleet = Fleet {
        client: cluster.client.clone(),
        machines_dir: cluster.home().join("machines"),
        image_sha256: digest_of_file(&image.qcow2)?,
        raw_sha256: digest_of_file(&image.raw)?,
        image: image.qcow2,
        deployments: 0,
    };
    let began = Instant::now();
    fleet.enrol(arguments.nodes, image.raw_bytes).await?;
    println!("{} machines available after {} s", arguments.nodes, began.elapsed().as_secs());

    let mut registers = Registers::create(cluster).await?;
    let api_urls = cluster.api_urls().to_vec();
    let transport = cluster.transport().clone();
    let mut faults = Faults::new(arguments.faults, seed);
    let began = Instant::now();
    fleet.deploy_all().await?;
    let until = Instant::now() + Duration::from_secs(arguments.seconds);
    // The last fault may outlast `until`, and the load must cover all of it.
    let faults_ended = CancellationToken::new();
    let settle = Duration::from_secs(arguments.settle_seconds);
    let deploying = fleet.keep_deploying(&faults_ended, settle);
    let registering = registers.use_until(&transport, &api_urls, &faults_ended, seed);
    let breaking = async {
        faults.inject_until(cluster, until, Duration::from_secs(arguments.every_seconds)).await?;
        sleep_until(until).await;
        faults_ended.cancel();
        Ok(())
    };
    let ((), (), ()) = futures::try_join!(deploying, registering, breaking)?;
    println!(
        "{} deployments succeeded in {} s, during {}",
        fleet.deployments,
        began.elapsed().as_secs(),
        faults.told()
    );
    faults::check_nats(cluster)?;
    checks::all(cluster, &fleet, &registers).await
}
