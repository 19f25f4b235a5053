//! The summaries of events on NATS.

use std::time::Duration;

use bessemer_proto::v1::ConfigDrive;
use bessemer_testkit::{Cluster, Options};
use futures::StreamExt;
use serde_json::Value;

use crate::images::{LARGE_DISK_BYTES, deployment};

#[tokio::test(flavor = "multi_thread")]
async fn summaries_of_a_deployment_have_its_states_and_no_user_data() {
    let cluster = Cluster::start(&Options { nats: true, ..Options::site() }).await.unwrap();
    let nats = cluster.nats.as_ref().unwrap().connect().await.unwrap();
    let mut messages = nats.subscribe("bessemer.*.node.>").await.unwrap();
    cluster.available_node("m", LARGE_DISK_BYTES).await.unwrap();
    let mut spec = deployment(&cluster);
    spec.config_drive = Some(ConfigDrive { user_data: b"hunter".to_vec(), ..Default::default() });
    let id = cluster.deploy("m", spec).await.unwrap().status.unwrap().deployment.unwrap().id;

    let mut records = String::new();
    let mut summaries = String::new();
    loop {
        let message =
            tokio::time::timeout(Duration::from_secs(120), messages.next()).await.unwrap().unwrap();
        let payload: Value = serde_json::from_slice(&message.payload).unwrap();
        if message.subject.starts_with("bessemer.events") {
            records += &payload.to_string();
            continue;
        }
        summaries += &payload.to_string();
        assert_eq!(payload["node_name"], "m");
        if payload["event"]["data"]["to"] == "active" {
            break;
        }
    }
    assert!(summaries.contains("node.deployment_requested") && !summaries.contains("hunter"));
    for secret in ["sealed:v1:", &id, "token_digest", "driver_info"] {
        assert!(records.contains(secret) && !summaries.contains(secret), "{secret}: {summaries}");
    }
}
