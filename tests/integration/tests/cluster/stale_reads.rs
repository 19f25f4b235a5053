//! Reads with `stale_ok` at a member that has lost the others.

use std::time::Duration;

use bessemer_client::Error;
use bessemer_proto::v1::{GetNodeRequest, Node};
use bessemer_testkit::{Cluster, Options};

/// Longer than a member waits for a leader.
const PATIENCE: Duration = Duration::from_secs(8);

async fn read_without_majority(member_config: &str) -> Result<Node, Error> {
    let member_config = member_config.to_owned();
    let options = Options { members: 3, member_config, ..Options::site() };
    let mut cluster = Cluster::start(&options).await.unwrap();
    cluster.enrol("m1", 1 << 20).await.unwrap();
    let client = cluster.client_of(&[1]).unwrap();
    let get = |stale_ok| GetNodeRequest { node: "m1".to_owned(), stale_ok, at_revision: 0 };
    client.get_node(get(false)).await.unwrap();
    client.get_node(get(true)).await.unwrap();
    for other in &mut cluster.members[1..] {
        other.kill();
    }
    client.with_deadline(PATIENCE).get_node(get(true)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_reads_are_answered_within_their_bound_only() {
    read_without_majority("").await.unwrap();
    read_without_majority("staleness_max_milliseconds = 3600000\n").await.unwrap();
    read_without_majority("staleness_max_milliseconds = 0\n").await.unwrap_err();
}
