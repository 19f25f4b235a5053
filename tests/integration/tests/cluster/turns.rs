//! Work beyond a conductor's concurrency limits is queued, and reported as such.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_testkit::{Cluster, Options, settled_history, wait_for};
use serde_json::Value;

use crate::images::{IMAGE_BYTES, assert_holds_image, deployment};

#[tokio::test(flavor = "multi_thread")]
async fn queues_deployments_and_completes_all() {
    let options = Options { deploys_at_once: 1, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    let names = ["first", "second", "third"];
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(cluster.available_node(name, IMAGE_BYTES).await.unwrap());
    }
    // The first deployment keeps its slot until the places have been seen.
    cluster.caches[0].process.pause().unwrap();
    for name in names {
        cluster.deploy(name, deployment(&cluster)).await.unwrap();
    }
    wait_for("a place in line", Duration::from_secs(60), async || {
        let third = cluster.node("third").await.map_err(|error| error.to_string())?;
        let waits_for = third.status.unwrap_or_default().waiting_on.unwrap_or_default().what;
        let place = "its turn, place 2 of 2 in line: conductor c0 does 1 deploys at once";
        if waits_for == place { Ok(()) } else { Err(waits_for) }
    })
    .await
    .unwrap();
    cluster.caches[0].process.resume().unwrap();
    for (name, node) in names.iter().zip(&nodes) {
        cluster.until_state(name, "active").await.unwrap();
        assert_holds_image(&cluster, node);
    }

    let mut deploying = BTreeSet::new();
    let mut deployed = 0;
    for event in settled_history(&cluster).await.unwrap() {
        let record: Value = serde_json::from_slice(&event.record).unwrap();
        let data = &record["event"]["data"];
        if event.r#type == "node.step_started" && data["step"] == "deploy.prepare_image" {
            deploying.insert(event.subject.clone());
        } else if data["to"] == "active" {
            deployed += usize::from(deploying.remove(&event.subject));
        }
        assert!(deploying.len() <= 1, "{deploying:?} at revision {}", event.revision);
    }
    assert_eq!(deployed, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_waits_for_its_boot_frees_its_slot() {
    let conductor_config = format!(
        "[http]\ninsecure = true\nlisten = \"127.0.0.1:{}\"\n",
        bessemer_testkit::free_port()
    );
    let options = Options { deploys_at_once: 1, conductor_config, ..Options::site() };
    let cluster = Cluster::start(&options).await.unwrap();
    for (name, boot_timeout_seconds) in [("silent", 3600), ("next", 0)] {
        cluster.available_node(name, crate::images::LARGE_DISK_BYTES).await.unwrap();
        let spec =
            bessemer_proto::v1::DeploymentSpec { boot_timeout_seconds, ..deployment(&cluster) };
        cluster.deploy(name, spec).await.unwrap();
    }
    cluster.until_state("next", "active").await.unwrap();
    assert_eq!(
        cluster.node("silent").await.unwrap().status.unwrap().target_provision_state,
        "active"
    );
}
