//! A wait follows the operation that its request has started.

use bessemer_client::{Goal, WaitOptions};
use bessemer_proto::v1::{DeployNodeRequest, DeploymentSpec, ImageSpec, WatchOperationsRequest};
use futures::StreamExt;

use super::{image, site_with};

const ID: &str = "00000000-0000-4000-8000-000000000001";

#[tokio::test(flavor = "multi_thread")]
async fn repeated_order_reports_its_own_failure_after_a_revert() {
    let site = site_with(&["n"]).await;
    site.succeeds(&format!("node deploy n --image {} --wait", image(&site, "old"))).await;
    let rebuild = format!(
        "node rebuild n --image {} --checksum {} --command-id {ID} --wait",
        image(&site, "new"),
        "0".repeat(64)
    );
    site.fails(&rebuild, &["checksum"]).await;
    site.succeeds("node abort n --wait").await;
    site.fails(&rebuild, &["checksum"]).await;
    site.fails(&format!("operation show {ID} --wait"), &["IMAGE_CHECKSUM_MISMATCH"]).await;
    let failed = site.succeeds("operation list --node n --state failed -o name").await;
    assert_eq!(failed.trim(), ID);
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_is_not_satisfied_by_a_later_deployment_and_a_watch_has_both_results() {
    let site = site_with(&["n"]).await;
    let client = &site.cluster.client;
    let mut request = WatchOperationsRequest::default();
    let listed = client.list_operations(Default::default()).await.unwrap();
    request.after_revision = listed.revision;
    request.history_id = listed.history_id;

    let source = image(&site, "own");
    let spec = ImageSpec { source, checksum: "0".repeat(64), ..Default::default() };
    let deployment = Some(DeploymentSpec { image: Some(spec), ..Default::default() });
    let deploy = DeployNodeRequest { node: "n".into(), deployment, ..Default::default() };
    let response = client.deploy_node(deploy).await.unwrap();
    site.until("n", |status| status.provision_state == "deploy failed").await;
    site.succeeds(&format!("node deploy n --image {} --wait", image(&site, "theirs"))).await;
    let goal = Goal::State("active");
    let error = Box::pin(client.wait_for(response, &goal, WaitOptions::default(), |_| ()))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("checksum"), "{error}");

    let mut updates = client.watch_operations(request);
    let mut states = Vec::new();
    while states.len() < 2 {
        let operations = updates.next().await.unwrap().unwrap().operations;
        states.extend(operations.into_iter().map(|it| it.state));
    }
    assert_eq!(states, ["failed", "succeeded"]);
}
