//! Forgotten allocations stay in the stream of events.

use bessemer_proto::{message, v1};
use bessemer_testkit::{Cluster, Options, assert_stream_complete};
use uuid::Uuid;

#[tokio::test(flavor = "multi_thread")]
async fn lost_stream_gets_forgotten_and_reused_allocations_back() {
    let mut cluster = Cluster::start(&Options::replicated_site()).await.unwrap();
    let client = &cluster.client;
    for number in (1..=70).chain([1]) {
        let id = Uuid::from_u128(number).to_string();
        let spec = Some(message!(v1::AllocationSpec { resource_class: "gold".into() }));
        client
            .create_allocation(message!(v1::CreateAllocationRequest { id: id.clone(), spec }))
            .await
            .unwrap();
        client
            .delete_allocation(message!(v1::DeleteAllocationRequest { allocation: id }))
            .await
            .unwrap();
    }
    let filter =
        Some(message!(v1::EventFilter { types: vec!["cluster.allocations_forgotten".into()] }));
    let forgotten = client.list_events(message!(v1::ListEventsRequest { filter })).await.unwrap();
    assert_eq!(forgotten.events.len(), 1);
    assert_stream_complete(&cluster).await.unwrap();
    cluster.nats.as_mut().unwrap().lose_everything().unwrap();
    assert_stream_complete(&cluster).await.unwrap();
}
