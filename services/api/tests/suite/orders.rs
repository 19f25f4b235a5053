//! The way of a scheduler: allocate, order, and follow the operation.

use bessemer_client::Error;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};
use futures::StreamExt;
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
    api.client.submit_order(deploy_for("", "b")).await.unwrap();
    assert_eq!(
        why(api.client.submit_order(deploy_for("", "b")).await),
        "ILLEGAL_TRANSITION/NODE_IN_USE"
    );
    assert_eq!(
        why(api.client.submit_order(deploy_for("job", "lost")).await),
        "NODE_NOT_FOUND/ALLOCATION_MISMATCH"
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

fn named(operation: &str) -> v1::GetOperationRequest {
    message!(v1::GetOperationRequest { operation: operation.into() })
}

async fn start(api: &Running, order: v1::NodeOrder) -> String {
    api.client.submit_order(order).await.unwrap().status.unwrap().operation.unwrap().id
}

#[tokio::test]
async fn cancellation_ends_the_wait_and_spares_a_later_order() {
    let (api, _dir) = site().await;
    let first = start(&api, deploy("a")).await;
    let (waited, cancelled) = tokio::join!(
        api.client.wait_for_operation(&first),
        api.client.cancel_operation(named(&first))
    );
    assert_eq!([waited.unwrap().state, cancelled.unwrap().state], ["aborted"; 2]);

    let second = start(&api, deploy("a")).await;
    assert_eq!(api.client.cancel_operation(named(&first)).await.unwrap().state, "aborted");
    assert_eq!(api.client.get_operation(named(&second)).await.unwrap().state, "running");

    let target = v1::PowerTarget::On.into();
    let power = Action::Power(message!(v1::SetNodePowerRequest { node: "b".into(), target }));
    let power = start(&api, v1::NodeOrder::new(power, &[])).await;
    assert_eq!(
        why(api.client.cancel_operation(named(&power)).await),
        "INVALID_FIELD/NOT_CANCELLABLE"
    );
    assert_eq!(why(api.client.wait_for_operation(&command_id()).await), "RESOURCE_NOT_FOUND/");
}

#[tokio::test]
async fn watch_of_running_operations_reports_their_ends_only_on_request() {
    let (api, _dir) = site().await;
    let id = start(&api, deploy("a")).await;
    let first_response = async |after_revision, report_removed| {
        let filter = Some(message!(v1::OperationFilter { states: vec!["running".into()] }));
        let request =
            message!(v1::WatchOperationsRequest { after_revision, report_removed, filter });
        api.client.watch_operations(request).next().await.unwrap().unwrap()
    };
    let before = first_response(0, true).await;
    assert_eq!((before.operations.len(), before.removed.len()), (1, 0));
    api.client.cancel_operation(named(&id)).await.unwrap();
    assert_eq!(first_response(before.revision, false).await.removed, []);
    let removed = first_response(before.revision, true).await.removed;
    assert!(removed.iter().any(|it| it.id == id && it.state == "aborted"), "{removed:?}");
}

#[tokio::test]
async fn selection_skips_allocated_nodes_by_action_and_selector() {
    let (api, _dir) = site().await;
    allocate(&api, "job", "a", "").await.unwrap();
    let select = async |action: &str, selector: &str| {
        let request =
            message!(v1::SelectNodesRequest { action: action.into(), selector: selector.into() });
        api.client.select_nodes(request).await
    };
    for (action, selector, skips) in [
        ("deploy", "driver=fake", true),
        ("deploy", "driver=fake,allocated=any", false),
        ("undeploy", "state=available", true),
        ("undeploy", "driver=fake", false),
        ("power-on", "state=available", false),
    ] {
        let found = select(action, selector).await.unwrap();
        let causes: Vec<_> = found.nodes.iter().map(|it| it.skip_cause.as_str()).collect();
        assert_eq!(causes, [if skips { "NODE_ALLOCATED" } else { "" }, ""], "{action} {selector}");
        assert_eq!(found.unallocated, skips);
    }
    assert_eq!(why(select("deplyo", "driver=fake").await), "INVALID_FIELD/");
    assert_eq!(why(select("deploy", "").await), "INVALID_FIELD/");
}

#[tokio::test]
async fn command_id_of_an_earlier_rollout_starts_no_other() {
    let deployment = Some(message!(v1::DeploymentSpec { deploy_interface: "fake".into() }));
    let spec = Some(message!(v1::RolloutSpec { verb: "deploy".into(), deployment }));
    let request = message!(v1::CreateRolloutRequest {
        command_id: command_id(),
        nodes: vec!["a".into()],
        spec
    });
    let (first, _first_dir) = site().await;
    let id = first.client.create_rollout(request.clone()).await.unwrap().metadata.unwrap().id;
    let by_command = message!(v1::GetRolloutRequest { rollout: request.command_id.clone() });
    assert_eq!(first.client.get_rollout(by_command).await.unwrap().metadata.unwrap().id, id);
    let others = v1::CreateRolloutRequest { nodes: vec!["b".into()], ..request.clone() };
    let refused = first.client.create_rollout(others).await;
    assert!(refused.as_ref().is_err_and(|it| it.to_string().contains(&id)), "{refused:?}");
    assert_eq!(why(refused), "COMMAND_ID_REUSED/ID_USED");
    // This site has that rollout without its outcome, as the first one has after ten minutes.
    let (later, _later_dir) = site().await;
    let same = v1::CreateRolloutRequest {
        command_id: command_id(),
        id,
        nodes: vec!["b".into()],
        ..request.clone()
    };
    later.client.create_rollout(same).await.unwrap();
    assert_eq!(why(later.client.create_rollout(request).await), "ALREADY_EXISTS/ID_USED");
}
