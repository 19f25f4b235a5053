//! Our members, each a `bessemer-api` process, and writes to the leader through the public `UpdateNode`.

use anyhow::Context;
use bessemer_proto::v1::node_service_client::NodeServiceClient;
use bessemer_proto::v1::{CreateNodeRequest, NodeSpec, UpdateNodeRequest};
use bessemer_testkit::{Cluster, Options};
use tonic::transport::Channel;
use uuid::Uuid;

use super::{SUBJECTS, load};
use crate::fleet::for_all;

/// Starts a cluster and creates the nodes that are written to. Also returns connections to its leader.
pub(super) async fn cluster(members: usize) -> anyhow::Result<(Cluster, Vec<Channel>)> {
    let options =
        Options { members: members as u64, conductors: 1, nats: false, ..Options::default() };
    let mut cluster = Cluster::start(&options).await?;
    for_all(usize::try_from(SUBJECTS)?, async |number| {
        let spec = Some(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() });
        let request =
            CreateNodeRequest { id: node_id(number as u64), spec, ..CreateNodeRequest::default() };
        cluster.client.create_node(request).await?;
        Ok(())
    })
    .await?;
    // Nodes can be created only while a conductor is online, but it has no part in a write.
    cluster.conductors[0].stop()?;
    let leader = load::connect(&cluster.member_address(cluster.leader().await? as u64 + 1)).await?;
    Ok((cluster, leader))
}

/// Sets a node's description, to a random text: our members compress what they write, and etcd's do not.
pub(super) async fn write(channel: Channel, number: u64) -> anyhow::Result<()> {
    let description = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
    let request = UpdateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: node_id(number),
        spec: Some(NodeSpec { description, ..NodeSpec::default() }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["spec.description".to_owned()] }),
        ..UpdateNodeRequest::default()
    };
    NodeServiceClient::new(channel).update_node(request).await.context("UpdateNode")?;
    Ok(())
}

fn node_id(number: u64) -> String {
    Uuid::from_u128(u128::from(number % SUBJECTS) + 1).to_string()
}
