//! Benches: each measures us and a peer on the same work in the same run, one after the other.

mod agent;
mod conductors;
mod control_plane;
mod disk;
mod failover;
mod fleet;
mod ledger;
mod machines;
mod origin;
mod power;
mod prepare;
mod reimage;
mod relay;
mod report;
mod scale;
mod swarm;
mod time_to_active;

use bessemer_testkit::enter_own_network;
use clap::{Parser, Subcommand};

/// The API's allocator, because some benchmarks run a member in this process.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const BLOCKING_THREADS_MAX: usize = 8192;

/// Measures Bessemer side by side with what it replaces.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    bench: Bench,
}

#[derive(Debug, Subcommand)]
enum Bench {
    /// Preparing an image, against curl, qemu-img convert and openssl one after the other.
    Prepare(prepare::Arguments),
    /// Writing an image to a disk, against `curl | dd` and against downloading and converting a qcow2.
    Agent(agent::Arguments),
    /// Ironic's REST API, against a real Ironic.
    ControlPlane(control_plane::Arguments),
    /// Writing the next version of an image over the one before, against writing it to an empty disk.
    Reimage(reimage::Arguments),
    /// Recovery time after killing a leader or a conductor.
    Failover(failover::Arguments),
    /// Enrolling, cleaning and deploying a fleet, by its size.
    Fleet(fleet::Arguments),
    /// Power state sync of a data centre, and a thousand concurrent deployments, through Redfish
    /// BMCs.
    Power(power::Arguments),
    /// Many machines that read one image from two caches at once, one of which is lost in the middle.
    Swarm(swarm::Arguments),
    /// Machines that pass an image on, against one machine, direct download and libtorrent.
    Relay(relay::Arguments),
    /// Committed writes per second, against etcd.
    Ledger(ledger::Arguments),
    /// Boots and time from a request to a running system, against the boots that Ironic needs.
    TimeToActive(time_to_active::Arguments),
    /// The cluster's processor time for the same work, by the number of conductors.
    Conductors(conductors::Arguments),
    /// A very large fleet: lifecycle, snapshot, restart, failover and listing.
    Scale(scale::Arguments),
    /// Measures nothing: serves simulated machines, behind BMCs that speak Redfish, to a cluster that runs elsewhere.
    Machines(machines::Arguments),
}

fn main() -> anyhow::Result<()> {
    bessemer_runtime::install_tls_provider();
    let bench = Arguments::parse().bench;
    if let Bench::Relay(arguments) = &bench {
        relay::install_baseline(arguments)?;
    }
    if matches!(bench, Bench::Swarm(_) | Bench::Relay(_)) {
        enter_own_network()?;
    }
    let mut runtime = match bench {
        // Use one thread, so that cross-thread wakeups do not inflate the round-trip times.
        Bench::ControlPlane(_) => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    // A thousand agents that run here write their disks at once.
    runtime.enable_all().max_blocking_threads(BLOCKING_THREADS_MAX);
    runtime.build()?.block_on(measure(bench))
}

async fn measure(bench: Bench) -> anyhow::Result<()> {
    match bench {
        Bench::Prepare(arguments) => prepare::run(arguments).await,
        Bench::Agent(arguments) => agent::run(arguments).await,
        Bench::ControlPlane(arguments) => control_plane::run(arguments).await,
        Bench::Reimage(arguments) => reimage::run(arguments).await,
        Bench::Failover(arguments) => failover::run(arguments).await,
        Bench::Fleet(arguments) => fleet::run(arguments).await,
        Bench::Power(arguments) => power::run(arguments).await,
        Bench::Swarm(arguments) => swarm::run(arguments).await,
        Bench::Relay(arguments) => relay::run(arguments).await,
        Bench::Ledger(arguments) => ledger::run(arguments).await,
        Bench::TimeToActive(arguments) => time_to_active::run(arguments).await,
        Bench::Conductors(arguments) => conductors::run(arguments).await,
        Bench::Scale(arguments) => scale::run(arguments).await,
        Bench::Machines(arguments) => machines::serve(arguments).await,
    }
}
