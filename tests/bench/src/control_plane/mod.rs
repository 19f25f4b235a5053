//! The control plane against a real Ironic, both by Ironic's REST API and the same load: nodes are created, shown, patched,
//! taken through their lifecycle (manage, provide, deploy, undeploy) and listed.
//!
//! Ours is `bessemer dev`, a whole cluster in one process, which flushes each change to the disk; Ironic has its API and
//! its conductor in one process and SQLite. The hardware of both is fake, and nothing is written to it or cleaned. Each case has
//! new servers, one after the other.

mod load;
mod server;

use anyhow::Context;

use self::load::{Measured, measure};
use self::server::Server;
use crate::report::{Report, mebibytes};

/// Options of the control plane benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Numbers of nodes. Ironic takes three to ten minutes for 200, at each number of clients.
    #[arg(long, value_delimiter = ',', default_values_t = [200, 1_000])]
    nodes: Vec<usize>,
    /// Numbers of concurrent requests.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64])]
    clients: Vec<usize>,
}

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    println!(
        "Ironic runs as one process on SQLite; Bessemer runs with one member, which flushes but does not replicate."
    );
    for &nodes in &arguments.nodes {
        for &clients in &arguments.clients {
            eprintln!("{nodes} nodes, {clients} clients");
            let ours =
                measure(Server::start_ours().await?, nodes, clients).await.context("ours")?;
            let peer =
                measure(Server::start_ironic().await?, nodes, clients).await.context("Ironic")?;
            println!("409 and 503: ours {}, Ironic {}", ours.refused, peer.refused);
            println!("dropped connections: ours {}, Ironic {}", ours.dropped, peer.dropped);
            // Print immediately, so that a later failure does not lose an hour of results.
            let mut report = Report::new("control-plane", &["ours", "Ironic"]);
            compare(&mut report, &format!("{nodes}x{clients}"), &ours, &peer);
            report.print();
        }
    }
    Ok(())
}

fn compare(report: &mut Report, case: &str, ours: &Measured, peer: &Measured) {
    for ((name, ours), (_, peer)) in ours.costs.iter().zip(&peer.costs) {
        let row = [ours, peer].map(|cost| format!("{:.1}/s", cost.per_second));
        report.more_is_better(
            &format!("{case}-{name}"),
            ours.per_second,
            peer.per_second,
            row.into(),
        );
        let (ours, peer) = (ours.p99_milliseconds, peer.p99_milliseconds);
        let row = [ours, peer].map(|p99| format!("{p99:.1} ms"));
        report.less_is_better(&format!("{case}-{name}-p99"), ours, peer, row.into());
    }
    for (name, ours, peer) in [
        ("memory", ours.memory_bytes, peer.memory_bytes),
        ("memory-growth", ours.growth_bytes, peer.growth_bytes),
    ] {
        let row = [ours, peer].map(mebibytes);
        report.less_is_better(&format!("{case}-{name}"), ours as f64, peer as f64, row.into());
    }
}
