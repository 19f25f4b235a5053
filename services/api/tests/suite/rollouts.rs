//! Rollouts over gRPC: planning, idempotent creation, control, listing and validation.

use bessemer_domain::plan::StepResult;
use bessemer_proto::v1;
use bessemer_proto::v1::health_check::{CallBack, Kind};

use crate::member::{Running, command_id, refusal};

pub(crate) fn request(name: &str, nodes: &[&str]) -> v1::CreateRolloutRequest {
    let deployment = v1::DeploymentSpec { deploy_interface: "noop".into(), ..Default::default() };
    v1::CreateRolloutRequest {
        command_id: command_id(),
        name: name.into(),
        nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
        spec: Some(v1::RolloutSpec { deployment: Some(deployment), ..Default::default() }),
        ..Default::default()
    }
}

fn steer(rollout: &str) -> v1::SteerRolloutRequest {
    v1::SteerRolloutRequest { command_id: command_id(), rollout: rollout.into() }
}

fn get(rollout: &str) -> v1::GetRolloutRequest {
    v1::GetRolloutRequest { rollout: rollout.into(), stale_ok: false }
}

fn states(rollout: &v1::Rollout) -> Vec<(&str, &str)> {
    let nodes = &rollout.status.as_ref().unwrap().nodes;
    nodes.iter().map(|node| (node.name.as_str(), node.state.as_str())).collect()
}

#[tokio::test]
async fn plans_starts_controls_and_ends_rollout() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    for name in ["m1", "m2", "new"] {
        api.create(name).await;
    }
    for name in ["m1", "m2"] {
        api.make_available(name).await;
    }
    let before = api.revision().await;
    let asked = request("weekly", &["new", "m1", "m2"]);
    let plan = api.client.plan_rollout(asked.clone()).await.unwrap();
    assert_eq!(states(&plan), [("m1", "pending"), ("m2", "pending"), ("new", "skipped")]);
    let status = plan.status.unwrap();
    assert!(status.nodes[2].reason.contains("is `enroll`, which does not allow `deploy`"));
    assert_eq!((status.failed_max, status.state.as_str()), (2, ""));
    assert_eq!(api.revision().await, before, "a plan changes nothing");

    let begun = api.client.create_rollout(asked.clone()).await.unwrap();
    assert_eq!(states(&begun)[..2], [("m1", "deploying"), ("m2", "pending")]);
    let again = api.client.create_rollout(asked).await.unwrap();
    assert_eq!(again, begun, "a repeat begins nothing");
    let status = begun.status.unwrap();
    assert_eq!((status.state.as_str(), status.created_by.as_str()), ("running", "tester"));
    assert!(status.waiting_on.unwrap().what.starts_with("node m1, which waits for conductor"));

    let paused = api.client.pause_rollout(steer("weekly")).await.unwrap();
    assert_eq!(paused.status.unwrap().state, "paused");
    api.run_step("m1", StepResult::Done).await;
    let held = api.client.get_rollout(get("weekly")).await.unwrap();
    assert_eq!(states(&held)[..2], [("m1", "succeeded"), ("m2", "pending")]);
    api.client.resume_rollout(steer("weekly")).await.unwrap();
    let aborted = api.client.abort_rollout(steer("weekly")).await.unwrap();
    assert_eq!(states(&aborted)[1], ("m2", "deploying"), "it is left to end");
    api.run_step("m2", StepResult::Done).await;
    let list = api.client.list_rollouts(v1::ListRolloutsRequest::default()).await.unwrap();
    let status = list.rollouts[0].status.clone().unwrap();
    assert_eq!((status.state.as_str(), status.succeeded_count), ("aborted", 2));
    assert_eq!((status.waiting_on, status.nodes.len()), (None, 0));
    api.stop().await;
}

fn by(kind: &Kind) -> v1::HealthCheck {
    v1::HealthCheck { kind: Some(kind.clone()), limit_seconds: 0 }
}

#[tokio::test]
async fn accepts_node_health_reports() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    api.create("m1").await;
    api.make_available("m1").await;
    let mut asked = request("weekly", &["m1"]);
    asked.spec.as_mut().unwrap().health_check = Some(by(&Kind::CallBack(CallBack {})));
    api.client.create_rollout(asked).await.unwrap();
    let say = |healthy: bool, reason: &str| v1::ReportHealthRequest {
        command_id: command_id(),
        rollout: "weekly".into(),
        node: "m1".into(),
        healthy,
        reason: reason.into(),
    };
    for unclear in [say(false, ""), say(true, "smoke")] {
        let refused = refusal(api.client.report_health(unclear)).await;
        assert!(refused.message.starts_with("reason "), "{refused:?}");
    }
    let early = say(true, "");
    let refused = refusal(api.client.report_health(early.clone())).await;
    assert_eq!(
        (refused.reason.as_str(), &*refused.metadata["state"]),
        ("NODE_NOT_CHECKING", "deploying")
    );
    api.run_step("m1", StepResult::Done).await;
    assert_eq!(refusal(api.client.report_health(early)).await, refused, "it has its outcome");
    let held = api.client.get_rollout(get("weekly")).await.unwrap();
    assert_eq!(states(&held), [("m1", "checking")]);
    let waits = held.status.unwrap().waiting_on.unwrap();
    assert!(waits.what.contains("`rollout report`"), "{waits:?}");
    let node = api.client.report_health(say(true, "")).await.unwrap();
    assert_eq!((node.name.as_str(), node.state.as_str()), ("m1", "succeeded"));
    let over = api.client.get_rollout(get("weekly")).await.unwrap();
    assert_eq!(over.status.unwrap().state, "completed");
    api.stop().await;
}

#[tokio::test]
async fn rejects_invalid_rollout_with_details() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    api.create("m1").await;
    let with = |change: &dyn Fn(&mut v1::RolloutSpec)| {
        let mut request = request("", &["m1"]);
        change(request.spec.as_mut().unwrap());
        request
    };
    let url = Kind::Url("ftp://x".into());
    let command = Kind::Command("../../bin/sh".into());
    let cases = [
        (with(&|spec| spec.deployment = None), "spec.deployment"),
        (with(&|spec| spec.verb = "undeploy".into()), "spec.verb"),
        (with(&|spec| spec.verb = "explode".into()), "spec.verb"),
        (with(&|spec| spec.max_in_flight = 1000), "spec.max_in_flight"),
        (with(&|spec| spec.max_failed_percent = Some(101)), "spec.max_failed_percent"),
        (with(&|spec| spec.health_check = Some(v1::HealthCheck::default())), "spec.health_check"),
        (with(&|spec| spec.health_check = Some(by(&url))), "spec.health_check.url"),
        (with(&|spec| spec.health_check = Some(by(&command))), "spec.health_check.command"),
        (with(&|_| {}), "nodes"),
    ];
    for (request, field) in cases {
        let refusal = Box::pin(refusal(api.client.create_rollout(request))).await;
        assert_eq!(refusal.reason, "INVALID_FIELD", "{refusal:?}");
        assert!(refusal.message.starts_with(&format!("{field} ")), "{field}: {refusal:?}");
    }
    let unknown =
        Box::pin(refusal(api.client.create_rollout(request("", &["m1", "nobody"])))).await;
    assert_eq!(unknown.reason, "NODE_NOT_FOUND");
    let unknown = refusal(api.client.get_rollout(get("weekly"))).await;
    assert_eq!(unknown.reason, "RESOURCE_NOT_FOUND");

    api.make_available("m1").await;
    api.client.create_rollout(request("weekly", &["m1"])).await.unwrap();
    api.run_step("m1", StepResult::Done).await;
    let over = refusal(api.client.pause_rollout(steer("weekly"))).await;
    assert_eq!(over.reason, "ROLLOUT_NOT_RUNNING");
    assert!(over.message.contains("is `completed`, which does not allow `pause`"), "{over:?}");
    api.stop().await;
}
