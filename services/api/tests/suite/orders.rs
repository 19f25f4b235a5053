//! The way of a scheduler: allocate, order, and follow the operation.

use bessemer_client::Error;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};
use tempfile::TempDir;

use crate::member::{Running, command_id, verb};

/// A member with the available nodes `a` and `b`.
pub(crate) async fn site() -> (Running, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    for name in ["a", "b"] {
        api.create(name).await;
        api.make_available(name).await;
    }
    (api, dir)
}

fn deploy(node: &str) -> v1::NodeOrder {
    let deployment = Some(message!(v1::DeploymentSpec { deploy_interface: "fake".into() }));
    let request = message!(v1::DeployNodeRequest { node: node.into(), deployment });
    message!(v1::NodeOrder { action: Some(Action::Deploy(request)), command_id: command_id() })
}

fn deploy_for(allocation: &str, node: &str) -> v1::NodeOrder {
    let mut order = deploy(node);
    order.allocation = allocation.into();
    order.unallocated = allocation.is_empty();
    order
}

async fn allocate(
    api: &Running,
    name: &str,
    node: &str,
    class: &str,
) -> Result<v1::Allocation, Error> {
    let spec = Some(message!(v1::AllocationSpec { resource_class: class.into() }));
    api.client
        .create_allocation(message!(v1::CreateAllocationRequest {
            name: name.into(),
            node: node.into(),
            spec
        }))
        .await
}

/// `REASON/CAUSE`.
pub(crate) fn why<T>(result: Result<T, Error>) -> String {
    let error = result.map(drop).unwrap_err();
    format!(
        "{}/{}",
        error.reason().unwrap_or(&error.to_string()),
        error.cause().unwrap_or_default()
    )
}

#[tokio::test]
async fn each_lost_race_has_its_cause_and_keeps_its_reason() {
    let (api, _dir) = site().await;
    allocate(&api, "job", "a", "").await.unwrap();
    for (order, expected) in [
        (deploy_for("", "a"), "INVALID_FIELD/NODE_ALLOCATED"),
        (deploy_for("job", "b"), "INVALID_FIELD/ALLOCATION_MISMATCH"),
        (deploy_for("gone", "b"), "INVALID_FIELD/ALLOCATION_ENDED"),
        (deploy_for("", "not a/name"), "INVALID_FIELD/"),
    ] {
        assert_eq!(why(api.client.preview_order(order.clone()).await), expected);
        for _attempt in 0..2 {
            assert_eq!(why(api.client.submit_order(order.clone()).await), expected);
        }
    }
    assert_eq!(why(allocate(&api, "x", "a", "").await), "INVALID_FIELD/NODE_ALLOCATED");
    assert_eq!(why(allocate(&api, "x", "b", "gold").await), "INVALID_FIELD/NODE_NOT_ALLOCATABLE");
    let spec = Some(message!(v1::AllocationSpec { resource_class: "gold".into() }));
    let group = api.client.allocate_nodes(message!(v1::AllocateNodesRequest { spec })).await;
    assert_eq!(why(group), "NOT_ENOUGH_NODES/NOT_ENOUGH_NODES");

    api.client.submit_order(deploy_for("job", "a")).await.unwrap();
    assert_eq!(
        why(api.client.submit_order(deploy_for("", "a")).await),
        "ILLEGAL_TRANSITION/NODE_ALLOCATED"
    );
}

#[tokio::test]
async fn stale_preview_has_its_cause() {
    let (api, _dir) = site().await;
    let facts = api.client.preview_order(deploy("a")).await.unwrap().facts;
    let bound = async |node| {
        let mut order = deploy(node);
        order.expected_facts = vec![facts.clone()];
        why(api.client.submit_order(order).await)
    };
    allocate(&api, "job", "a", "").await.unwrap();
    assert_eq!(bound("a").await, "INVALID_FIELD/PREVIEW_OUTDATED");
    assert_eq!(bound("b").await, "INVALID_FIELD/PREVIEW_OUTDATED");
    api.client.manage_node(verb("a")).await.unwrap();
    assert_eq!(bound("a").await, "ILLEGAL_TRANSITION/PREVIEW_OUTDATED");
}

#[tokio::test]
async fn id_of_a_kept_operation_without_an_outcome_has_no_effect() {
    let (api, _dir) = site().await;
    // A rollout's turn has no outcome, as an order has none after ten minutes.
    let deployment = Some(message!(v1::DeploymentSpec { deploy_interface: "fake".into() }));
    let spec = Some(message!(v1::RolloutSpec { verb: "deploy".into(), deployment }));
    api.client
        .create_rollout(message!(v1::CreateRolloutRequest { nodes: vec!["a".into()], spec }))
        .await
        .unwrap();
    let id = api.get("a").await.status.unwrap().running_operations.remove(0);
    let revision = api.revision().await;

    let expected = "OUTCOME_FORGOTTEN/OPERATION_EXISTS";
    for node in ["a", "b", "deleted"] {
        let mut order = deploy(node);
        order.command_id.clone_from(&id);
        assert_eq!(why(api.client.submit_order(order).await), expected);
    }
    let abort = v1::NodeVerbRequest { command_id: id, ..verb("a") };
    assert_eq!(why(api.client.abort_node(abort).await), expected);
    assert_eq!(api.revision().await, revision);
}
