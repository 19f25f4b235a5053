//! Committed writes per second against etcd, on the same disk in the same run.
//!
//! Both sides are real processes that sync every write, one or three members, driven by the same client code: one unary
//! gRPC call a write, sent to the leader over the same number of connections. Ours is the public `UpdateNode`
//! on one of 10,000 nodes, which records an event and returns the node; etcd's is a `Put` of a value of 256 bytes on one of
//! 10,000 keys. The two take turns, as a computer's speed changes from minute to minute; all rounds count.

mod etcd;
mod load;
mod ours;

use std::path::Path;
use std::process::Stdio;

use anyhow::Context;
use clap::Args;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tonic::transport::Channel;

use self::load::Measured;
use crate::report::Report;

/// Nodes, and keys, that writes are spread over.
const SUBJECTS: u64 = 10_000;

/// Members that run until this is dropped.
struct Cluster {
    /// Connections to the leader.
    leader: Vec<Channel>,
    _running: Vec<Child>,
    _dir: TempDir,
}

/// Options of the ledger benchmark.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Sizes of cluster.
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    members: Vec<usize>,
    /// Numbers of clients, each with one write in flight.
    #[arg(long, value_delimiter = ',', num_args = 0.., default_value = "1,16,128,1024")]
    clients: Vec<usize>,
    /// Seconds that each round is measured, after half a second of warming up.
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// Rounds of each case.
    #[arg(long, default_value_t = 4)]
    rounds: u64,
}

/// Runs all cases and prints a table, then one `ratio` line for each.
pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let columns = ["ours/s", "p50 ms", "p99 ms", "etcd/s", "p50 ms", "p99 ms"];
    let mut report = Report::new("ledger", &columns);
    for members in &arguments.members {
        let (_own, leader) = ours::cluster(*members).await.context("bessemer")?;
        let theirs = etcd::cluster(*members).await.context("etcd")?;
        for &clients in &arguments.clients {
            let (mut ours, mut peer) = (Measured::default(), Measured::default());
            for _ in 0..arguments.rounds {
                let round = load::run(clients, &leader, arguments.seconds, ours::write);
                ours.add(round.await.context("bessemer")?);
                let round = load::run(clients, &theirs.leader, arguments.seconds, etcd::write);
                peer.add(round.await.context("etcd")?);
            }
            let case = format!("{members}x{clients}");
            let row = ours.cells().into_iter().chain(peer.cells()).collect();
            report.more_is_better(&case, ours.per_second(), peer.per_second(), row);
        }
    }
    report.print();
    Ok(())
}

/// Starts a process that ends with its handle, its output in a file.
fn start(command: &mut Command, log: &Path) -> anyhow::Result<Child> {
    let log = std::fs::File::create(log)?;
    let child = command
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start {command:?}"))?;
    Ok(child)
}

/// A port that was free a moment ago.
fn free_port() -> anyhow::Result<u16> {
    Ok(std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}
