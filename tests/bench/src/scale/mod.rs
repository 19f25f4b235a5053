//! A very large fleet on three members and on switches: enrolled, verified and deployed with an interface that writes
//! nothing. Then, beside a rollout, the operations whose cost depends on the size of the state.
//!
//! There is no peer. Each figure is printed as soon as it is known; compare those of two sizes.

mod racks;

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::ensure;
use bessemer_client::Client;
use bessemer_proto::v1::{
    DeploymentSpec, GetNodeRequest, GetStatusRequest, ListNodesRequest, PowerTarget,
    SetNodeMaintenanceRequest, SetNodePowerRequest, TakeSnapshotRequest,
};
use bessemer_testkit::{Cluster, Options, wait_for};
use tokio::time::Instant;

use crate::conductors::{cpu_seconds, largest_rss_bytes};
use crate::fleet::{self, name};
use crate::report::mebibytes;

const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Nodes of the fleet.
    #[arg(long, default_value_t = 100_000)]
    nodes: usize,
    /// Conductors.
    #[arg(long, default_value_t = 32)]
    conductors: usize,
}

pub(crate) async fn run(Arguments { nodes, conductors }: Arguments) -> anyhow::Result<()> {
    let mut cluster =
        Cluster::start(&Options { members: 3, conductors, nats: false, ..Options::default() })
            .await?;
    let client = &cluster.client;
    racks::configure(&cluster).await?;
    timed("enrol", fleet::for_all(nodes, |number| racks::enrol(client, number))).await?;
    timed("verify", fleet::manage(client, nodes)).await?;
    timed("provide", fleet::provide(client, nodes)).await?;
    let deployment =
        DeploymentSpec { deploy_interface: "noop".to_owned(), ..DeploymentSpec::default() };
    timed("deploy", fleet::deploy(client, nodes, &deployment)).await?;
    let switch_requests = racks::SWITCH_REQUESTS.load(Ordering::Relaxed);
    ensure!(switch_requests >= nodes, "the switches got only {switch_requests} requests");
    timed("start of a rollout", racks::start_rollout(client, nodes)).await?;
    println!("switch requests: {switch_requests}");
    println!("events: {}", client.get_status(GetStatusRequest {}).await?.revision);
    println!(
        "leases lost: {}",
        cluster.members.iter().map(|it| it.log().matches("lease expired").count()).sum::<usize>()
    );
    for (role, processes) in [("members", &cluster.members), ("conductors", &cluster.conductors)] {
        println!(
            "{role}: {:.0} s of CPU, at most {} each",
            cpu_seconds(processes)?,
            mebibytes(largest_rss_bytes(processes)?)
        );
    }
    list(&cluster, nodes).await?;
    restart(&mut cluster, nodes).await?;
    fail_over(&mut cluster, conductors).await?;
    take_over(&mut cluster).await
}

async fn timed(what: &str, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let began = Instant::now();
    work.await?;
    println!("{what}: {:.3} s", began.elapsed().as_secs_f64());
    Ok(())
}

async fn list(cluster: &Cluster, nodes: usize) -> anyhow::Result<()> {
    timed("first page of 100 nodes", async {
        Ok(cluster.client.list_nodes(ListNodesRequest::default()).await.map(drop)?)
    })
    .await?;
    timed("node list", async {
        let lines = racks::command(cluster, &["node", "list"]).await?.lines().count();
        ensure!(lines > nodes, "the list has only {lines} lines");
        Ok(())
    })
    .await
}

/// A follower's snapshot, and the time from its start to its first linearizable read.
async fn restart(cluster: &mut Cluster, nodes: usize) -> anyhow::Result<()> {
    let follower = (cluster.leader().await? + 1) % cluster.members.len();
    let client = cluster.client_of(&[follower as u64 + 1])?;
    timed("snapshot", async { Ok(client.take_snapshot(TakeSnapshotRequest {}).await.map(drop)?) })
        .await?;
    let peak = largest_rss_bytes(&cluster.members)?;
    println!("members, with the list and the snapshot: at most {} each", mebibytes(peak));
    cluster.members[follower].kill();
    cluster.members[follower].restart()?;
    timed("restart of a member", first_read(&client, nodes - 1)).await?;
    let peak = largest_rss_bytes(&cluster.members[follower..=follower])?;
    println!("the restarted member: at most {}", mebibytes(peak));
    Ok(())
}

async fn first_read(member: &Client, node: usize) -> anyhow::Result<()> {
    let read = async || {
        let request = GetNodeRequest { node: name(node), ..GetNodeRequest::default() };
        member.get_node(request).await.map(drop).map_err(|error| error.to_string())
    };
    wait_for("a read", TIMEOUT, read).await
}

/// The time from the leader's death to the next accepted command.
async fn fail_over(cluster: &mut Cluster, conductors: usize) -> anyhow::Result<()> {
    let leader = cluster.leader().await?;
    cluster.members[leader].kill();
    let request = SetNodeMaintenanceRequest {
        node: name(0),
        maintenance: true,
        ..SetNodeMaintenanceRequest::default()
    };
    timed("leader failover", async {
        Ok(cluster.client.set_node_maintenance(request).await.map(drop)?)
    })
    .await?;
    cluster.members[leader].restart()?;
    first_read(&cluster.client_of(&[leader as u64 + 1])?, 0).await?;
    cluster.ready(conductors).await
}

/// The time from a conductor's death until another has carried out a power request for one of its nodes.
async fn take_over(cluster: &mut Cluster) -> anyhow::Result<()> {
    let node = name(1);
    let owner = cluster.node(&node).await?.status.unwrap_or_default().conductor;
    cluster.conductors[owner.trim_start_matches('c').parse::<usize>()?].kill();
    timed("conductor takeover", async {
        let target = PowerTarget::Off.into();
        cluster
            .client
            .set_node_power(SetNodePowerRequest {
                node: node.clone(),
                target,
                ..SetNodePowerRequest::default()
            })
            .await?;
        wait_for("the power request", TIMEOUT, async || {
            let status = cluster
                .node(&node)
                .await
                .map_err(|error| error.to_string())?
                .status
                .unwrap_or_default();
            status.waiting_on.map_or(Ok(()), |waiting| Err(waiting.what))
        })
        .await
    })
    .await
}
