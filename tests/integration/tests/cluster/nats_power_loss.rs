//! A NATS server that loses power can lose the end of its stream, and keep its consumers'
//! positions. They must still get every event.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull};
use bessemer_proto::v1::{CreateNodeRequest, NodeSpec};
use bessemer_testkit::{Cluster, Options, assert_stream_complete};
use futures::TryStreamExt;

const STREAM: &str = "BESSEMER_EVENTS";

async fn create_nodes(cluster: &Cluster) {
    for _ in 0..6 {
        let spec = Some(NodeSpec { driver: "fake".into(), ..NodeSpec::default() });
        cluster.client.create_node(CreateNodeRequest { spec, ..Default::default() }).await.unwrap();
    }
}

/// Adds the revisions that the durable consumer gets, and returns those of the whole history.
async fn consume(cluster: &Cluster, seen: &mut BTreeSet<u64>) -> BTreeSet<u64> {
    let history = assert_stream_complete(cluster).await.unwrap();
    let client = cluster.nats.as_ref().unwrap().connect().await.unwrap();
    let stream = async_nats::jetstream::new(client).get_stream(STREAM).await.unwrap();
    let config = pull::Config { durable_name: Some("audit".into()), ..Default::default() };
    let consumer: PullConsumer = stream.get_or_create_consumer("audit", config).await.unwrap();
    let mut messages = consumer.fetch().max_messages(1000).messages().await.unwrap();
    while let Some(message) = messages.try_next().await.unwrap() {
        let revision = message.headers.as_ref().unwrap().get("Bessemer-Revision").unwrap();
        seen.insert(revision.as_str().parse().unwrap());
        message.double_ack().await.unwrap();
    }
    history.iter().map(|event| event.revision).collect()
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-rT").args([from, to]).status().unwrap().success());
}

async fn consumer_gets_every_event(keeps_start: bool) {
    let mut cluster = Cluster::start(&Options::replicated_site()).await.unwrap();
    let messages = cluster.nats.as_ref().unwrap().messages_directory(STREAM);
    let synced = cluster.home().join("synced");
    let mut seen = BTreeSet::new();
    create_nodes(&cluster).await;
    consume(&cluster, &mut seen).await;
    copy(&messages, &synced);
    create_nodes(&cluster).await;
    consume(&cluster, &mut seen).await;
    // The server writes a consumer's position in the background.
    tokio::time::sleep(Duration::from_secs(2)).await;

    cluster.nats.as_mut().unwrap().process.kill();
    std::fs::remove_dir_all(&messages).unwrap();
    std::fs::create_dir(&messages).unwrap();
    if keeps_start {
        copy(&synced, &messages);
    }
    create_nodes(&cluster).await;
    cluster.nats.as_mut().unwrap().process.restart().unwrap();

    let all = consume(&cluster, &mut seen).await;
    assert!(seen.is_superset(&all), "missed {:?}", all.difference(&seen));
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_gets_every_event_after_the_stream_has_lost_its_end() {
    Box::pin(consumer_gets_every_event(true)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_gets_every_event_after_the_stream_has_lost_all_messages() {
    Box::pin(consumer_gets_every_event(false)).await;
}
