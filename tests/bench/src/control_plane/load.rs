//! The client workload and its measurements.

use std::time::Duration;

use anyhow::ensure;
use futures::{StreamExt, TryStreamExt, stream};
use reqwest::Method;
use serde_json::json;
use tokio::time::Instant;

use super::server::Server;

/// A node's lifecycle: each verb, and the state that it leads to.
const LIFECYCLE: [(&str, &str); 4] = [
    ("manage", "manageable"),
    ("provide", "available"),
    ("deploy", "active"),
    ("undeploy", "available"),
];

/// The number of list requests, unless there are more clients.
const LISTS: usize = 20;

/// Nodes in a page of a list, at most.
const PAGE_NODES_MAX: usize = 1_000;

/// Nodes for an unmeasured warm-up, in which the server loads its code.
const WARM_UP_NODES: usize = 10;

/// How long a node may take from one state to the next.
const STATE_LIMIT: Duration = Duration::from_secs(300);

/// How long to busy-poll a node's state, because timers have millisecond resolution.
const EAGER: Duration = Duration::from_millis(5);

/// The initial and maximum intervals of the exponential backoff that follows.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The throughput and latency of one request type.
pub(super) struct Cost {
    pub(super) per_second: f64,
    pub(super) p99_milliseconds: f64,
}

/// The results of a whole workload.
pub(super) struct Measured {
    /// By kind of requests.
    pub(super) costs: [(&'static str, Cost); 5],
    /// The server's peak memory.
    pub(super) memory_bytes: u64,
    /// The part of the peak caused by the load.
    pub(super) growth_bytes: u64,
    /// The number of 409 and 503 responses.
    pub(super) refused: usize,
    /// Connections that the server dropped.
    pub(super) dropped: usize,
}

/// Runs the whole workload on a fresh server.
pub(super) async fn measure(
    server: Server,
    nodes: usize,
    clients: usize,
) -> anyhow::Result<Measured> {
    costs(&server, WARM_UP_NODES, 1).await?;
    for number in 0..WARM_UP_NODES {
        server.ask(Method::DELETE, &path(number), None).await?;
    }
    let empty_bytes = server.memory_bytes()?;
    let costs = costs(&server, nodes, clients).await?;
    let memory_bytes = server.memory_bytes()?;
    let growth_bytes = memory_bytes.saturating_sub(empty_bytes);
    Ok(Measured {
        costs,
        memory_bytes,
        growth_bytes,
        refused: server.refused.get(),
        dropped: server.dropped.get(),
    })
}

async fn costs(
    server: &Server,
    nodes: usize,
    clients: usize,
) -> anyhow::Result<[(&'static str, Cost); 5]> {
    let create = async |number| {
        let node = json!({
            "name": format!("node-{number}"), "driver": "fake-hardware", "automated_clean": false,
            "deploy_interface": server.deploy_interface,
            "driver_info": {"address": "10.0.0.1"}, "properties": {"cpus": 8, "memory_mb": 65536},
        });
        server.ask(Method::POST, "/v1/nodes", Some(&node)).await
    };
    let show = async |number| server.ask(Method::GET, &path(number), None).await;
    let patch = async |number| {
        let patch = json!([{"op": "add", "path": "/extra/rack", "value": number}]);
        server.ask(Method::PATCH, &path(number), Some(&patch)).await
    };
    let lifecycle = async |number| {
        for (verb, state) in LIFECYCLE {
            provision(server, &path(number), verb, state).await?;
        }
        Ok(())
    };
    Ok([
        ("create", timed(nodes, clients, create).await?),
        ("show", timed(nodes, clients, show).await?),
        ("patch", timed(nodes, clients, patch).await?),
        ("lifecycle", timed(nodes, clients, lifecycle).await?),
        ("list", lists(server, nodes, clients).await?),
    ])
}

fn path(number: usize) -> String {
    format!("/v1/nodes/node-{number}")
}

/// Requests a provision verb and waits for `state`.
async fn provision(server: &Server, path: &str, verb: &str, state: &str) -> anyhow::Result<()> {
    let body = json!({ "target": verb });
    server.ask(Method::PUT, &format!("{path}/states/provision"), Some(&body)).await?;
    let (begun, mut pause) = (Instant::now(), FIRST_PAUSE);
    loop {
        let node = server.get(&format!("{path}?fields=provision_state")).await?;
        if node["provision_state"] == state {
            return Ok(());
        }
        ensure!(begun.elapsed() < STATE_LIMIT, "{path} is {node} and not {state}");
        if begun.elapsed() > EAGER {
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(LOOK_INTERVAL);
        }
    }
}

/// Requests detailed lists. Counts the nodes of the first, and checks that the others have a
/// similar size.
async fn lists(server: &Server, nodes: usize, clients: usize) -> anyhow::Result<Cost> {
    let path = "/v1/nodes/detail";
    let first = server.get(path).await?;
    let count = first["nodes"].as_array().map_or(0, Vec::len);
    ensure!(count == nodes.min(PAGE_NODES_MAX), "{count} of {nodes} nodes are listed");
    let least_bytes = first.to_string().len() * 99 / 100;
    timed(LISTS.max(clients), clients, async |_| {
        let length_bytes = server.ask(Method::GET, path, None).await?;
        ensure!(length_bytes >= least_bytes, "a list has only {length_bytes} bytes");
        Ok(())
    })
    .await
}

/// Runs `call` a total of `times`, with `clients` concurrent callers.
async fn timed<T>(
    times: usize,
    clients: usize,
    call: impl AsyncFn(usize) -> anyhow::Result<T>,
) -> anyhow::Result<Cost> {
    let begun = Instant::now();
    let one = |number| {
        let call = call(number);
        async move {
            let begun = Instant::now();
            call.await?;
            Ok::<_, anyhow::Error>(begun.elapsed().as_secs_f64() * 1e3)
        }
    };
    let mut took: Vec<f64> =
        stream::iter((0..times).map(one)).buffer_unordered(clients).try_collect().await?;
    let seconds = begun.elapsed().as_secs_f64();
    took.sort_by(f64::total_cmp);
    let p99 = took.get((took.len() * 99 / 100).min(took.len().saturating_sub(1)));
    Ok(Cost {
        per_second: times as f64 / seconds,
        p99_milliseconds: p99.copied().unwrap_or(f64::NAN),
    })
}
