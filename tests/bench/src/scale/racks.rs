//! The racks of the fleet: each has a switch and a VLAN, and one node at a time in a rollout.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::ensure;
use bessemer_client::Client;
use bessemer_proto::message;
use bessemer_proto::v1::{
    CreateNodeRequest, CreatePortRequest, CreateRolloutRequest, KeyLimit, NodeSpec, PortSpec,
    RolloutSpec,
};
use bessemer_testkit::{Cluster, prost_struct};
use bessemer_wire::json::to_proto;
use serde_json::json;
use tokio::net::TcpListener;

use crate::fleet::name;

const RACK_NODES: usize = 40;

/// The most nodes of one rollout.
const ROLLOUT_NODES: usize = 10_000;

const RUNBOOK: &str = "CUSTOM_PAUSE";

/// The requests that the switch service has answered.
pub(super) static SWITCH_REQUESTS: AtomicUsize = AtomicUsize::new(0);

/// Runs the command `bessemer`, and returns its output.
pub(super) async fn command(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    let output = tokio::process::Command::from(cluster.command(&[1], arguments)?).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Starts a switch service that accepts every request, and creates the runbook.
pub(super) async fn configure(cluster: &Cluster) -> anyhow::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("ironic_networking.url=http://{}", listener.local_addr()?);
    let accept = async || {
        SWITCH_REQUESTS.fetch_add(1, Ordering::Relaxed);
        r#"{"result": {"switch": {}}}"#
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(accept)).into_future());
    let idle = "ironic_networking.idle_network=access/native_vlan=99";
    let provisioning = "ironic_networking.provisioning_network=access/native_vlan=10";
    command(cluster, &["cluster", "settings", &url, idle, provisioning]).await?;
    let steps = r#"[{"step": "wait", "args": {"seconds": 1}}]"#;
    command(cluster, &["runbook", "create", RUNBOOK, "--steps", steps]).await.map(drop)
}

/// Enrolls a node with one port on its rack's switch.
pub(super) async fn enrol(client: &Client, number: usize) -> anyhow::Result<()> {
    let rack = number / RACK_NODES;
    let spec = NodeSpec {
        driver: "fake".to_owned(),
        interfaces: [("network".to_owned(), "ironic-networking".to_owned())].into(),
        automated_clean: Some(false),
        traits: vec![RUNBOOK.to_owned()],
        extra: Some(prost_struct([("rack", rack.to_string().as_str())])),
        ..NodeSpec::default()
    };
    let node = CreateNodeRequest { name: name(number), spec: Some(spec), ..Default::default() };
    client.create_node(node).await?;
    let ([.., a, b, c], [.., high, low]) = (number.to_be_bytes(), rack.to_be_bytes());
    let (switch, port) =
        (format!("02:00:00:00:{high:02x}:{low:02x}"), format!("Ethernet{}", number % RACK_NODES));
    let extra = json!({"switchport": {"mode": "access", "native_vlan": 100 + rack}});
    let spec = PortSpec {
        address: format!("52:54:00:{a:02x}:{b:02x}:{c:02x}"),
        local_link_connection: Some(prost_struct([("switch_id", &*switch), ("port_id", &port)])),
        extra: extra.as_object().map(to_proto),
        ..PortSpec::default()
    };
    let port = CreatePortRequest { node: name(number), spec: Some(spec), ..Default::default() };
    Ok(client.create_port(port).await.map(drop)?)
}

/// Starts a rollout that waits for the release of its canary. It leaves out the first rack, whose
/// nodes the benchmark changes.
pub(super) async fn start_rollout(client: &Client, nodes: usize) -> anyhow::Result<()> {
    let spec = message!(RolloutSpec {
        runbooks: vec![RUNBOOK.to_owned()],
        key_limits: vec![message!(KeyLimit { key: "extra.rack".to_owned(), max: 1 })],
        wait_for_release: true,
    });
    let nodes = Vec::from_iter((RACK_NODES..nodes).take(ROLLOUT_NODES).map(name));
    let count = nodes.len();
    let request = message!(CreateRolloutRequest { nodes, spec: Some(spec) });
    let status = client.create_rollout(request).await?.status.unwrap_or_default();
    let unfinished = (status.pending_count + status.in_flight_count) as usize;
    ensure!(unfinished == count, "the rollout has only {unfinished} of {count} nodes");
    Ok(())
}
