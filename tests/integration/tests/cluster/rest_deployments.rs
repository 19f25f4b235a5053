//! Deployments from `instance_info`, as Ironic's clients order them on a sealed cluster.

use bessemer_proto::v1::Node;
use bessemer_testkit::{Cluster, Options, digest_of_file};
use reqwest::{Method, Response};
use serde_json::{Value, json};

use crate::http::rest;
use crate::images::{LARGE_DISK_BYTES, assert_holds_image, placed, tool};
use crate::plugins::install;

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f ada";

async fn set(cluster: &Cluster, path: &str, value: Value) -> Response {
    let patch = json!([{"op": "add", "path": path, "value": value}]);
    rest(cluster, Method::PATCH, "nodes/n", &patch).await.error_for_status().unwrap()
}

async fn provision(cluster: &Cluster, request: Value, state: &str) {
    let response = rest(cluster, Method::PUT, "nodes/n/states/provision", &request).await;
    assert_eq!(response.status(), 202, "{:?}", response.text().await);
    cluster.until_state("n", state).await.unwrap();
}

async fn set_image(cluster: &Cluster) {
    let image = placed(cluster);
    let info = json!({
        "image_source": format!("file://{}", image.display()),
        "image_checksum": digest_of_file(&image).unwrap(),
    });
    set(cluster, "/instance_info", info).await;
}

async fn start() -> (Cluster, Node) {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    let node = cluster.available_node("n", LARGE_DISK_BYTES).await.unwrap();
    set_image(&cluster).await;
    (cluster, node)
}

#[tokio::test(flavor = "multi_thread")]
async fn active_retries_a_rebuild_that_failed_before_it_wrote() {
    let (cluster, node) = start().await;
    let drive =
        |name: &str| json!({"meta_data": {"hostname": name}, "user_data": "#cloud-config\n"});
    provision(&cluster, json!({"target": "active", "configdrive": drive("first")}), "active").await;
    set(&cluster, "/instance_info/image_checksum", "0".repeat(64).into()).await;
    provision(
        &cluster,
        json!({"target": "rebuild", "configdrive": drive("second")}),
        "deploy failed",
    )
    .await;
    assert!(cluster.node("n").await.unwrap().status.unwrap().can_revert);

    set_image(&cluster).await;
    let request = json!({"target": "active"});
    provision(&cluster, request.clone(), "active").await;
    assert_holds_image(&cluster, &node);
    crate::deploy::assert_config_drive(&cluster, &node, "second");

    let response = rest(&cluster, Method::PUT, "nodes/n/states/provision", &request).await;
    assert_eq!(response.status(), 400, "`active` does not rebuild an active node");
}

#[tokio::test(flavor = "multi_thread")]
async fn machine_and_plugin_get_sealed_values_as_they_were_given() {
    let (cluster, node) = start().await;
    let input = cluster.home().join("input.json");
    let plugin = format!(
        "#!/bin/sh\ncase $1 in\n\
         describe) echo '{{\"steps\": [{{\"name\": \"record\"}}]}}' ;;\n\
         run) cat >{input:?} ;;\nesac\n"
    );
    install(&cluster, "recording", &plugin);
    set(&cluster, "/driver_info/agent_license_key", "hunter2".into()).await;
    let meta_data = json!({"hostname": "n", "public_keys": {"ada": KEY}});
    let drive = json!({"meta_data": meta_data, "user_data": "#cloud-config\n"});
    set(&cluster, "/instance_info/configdrive", drive).await;
    let step = json!({"interface": "deploy", "step": "record", "args": {}, "priority": 50});
    provision(&cluster, json!({"target": "active", "deploy_steps": [step]}), "active").await;

    let input: Value = serde_json::from_slice(&std::fs::read(input).unwrap()).unwrap();
    assert_eq!(input["node"]["driver_info"], json!({"agent_license_key": "hunter2"}));
    crate::deploy::assert_config_drive(&cluster, &node, "n");
    let volume = cluster.disk(&node).with_file_name("config-drive.iso");
    let written = tool("isoinfo", &["-J", "-x", "/openstack/latest/meta_data.json", "-i"], &volume);
    assert!(written.contains(KEY), "{written}");
}

#[tokio::test(flavor = "multi_thread")]
async fn change_of_owner_warns_of_the_removed_image() {
    let (cluster, _) = start().await;
    assert_eq!(set(&cluster, "/owner", "red".into()).await.headers().get("warning"), None);
    let response = set(&cluster, "/owner", "blue".into()).await;
    assert!(response.headers()["warning"].to_str().unwrap().contains("instance_info.image_source"));

    set_image(&cluster).await;
    let warnings = crate::rebuild_warnings::warnings(&cluster, "node set n --owner green");
    assert!(warnings.contains("instance_info.image_source"), "{warnings}");
}
