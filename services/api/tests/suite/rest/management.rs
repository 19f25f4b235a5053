//! A node's subresources: indicator, virtual media, children, and unsupported ones.

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::{ManagementChange, ManagementRequest};
use serde_json::{Value, json};

use super::Ironic;
use crate::member::id_of;

const ISO: &str = "http://images/data.iso";

/// Ends the newest request about node `n1`, as its conductor would.
async fn report(ironic: &Ironic, change: ManagementChange, failure: Option<&str>) {
    let events = ironic.get("/v1/events?type=node.management_requested").await.expect(200).body;
    let asked = events["events"].as_array().unwrap().last().unwrap();
    let time = |value: &Value| serde_json::from_value(value.clone()).unwrap();
    let (since, until) = (time(&asked["at"]), time(&asked["event"]["data"]["until"]));
    let (node, request) = (
        id_of(&ironic.running.get("n1").await),
        Box::new(ManagementRequest { change, since, until }),
    );
    let failure = failure.map(str::to_owned);
    ironic
        .running
        .command(CommandBody::ReportManagement { node, epoch: 0, request, failure })
        .await
        .unwrap();
}

/// Checks the fields by which Metal3 follows a `DataImage`.
#[tokio::test]
async fn attaching_media_reserves_node_until_success_or_error() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    let path = "/v1/nodes/n1/vmedia";
    let attach =
        async || ironic.post(path, json!({"device_type": "cdrom", "image_url": ISO})).await;
    let node = async || ironic.get("/v1/nodes/n1").await.body;
    let change = ManagementChange::VirtualMedia(Some(ISO.to_owned()));
    attach().await.expect(204);
    assert!(node().await["reservation"].is_string());
    report(&ironic, change.clone(), Some("could not attach virtual media")).await;
    assert_eq!(node().await["last_error"], "could not attach virtual media");
    assert_eq!(ironic.get(path).await.expect(200).body[0]["inserted"], false);
    attach().await.expect(204);
    report(&ironic, change, None).await;
    let shown = node().await;
    assert!(shown["reservation"].is_null() && shown["last_error"].is_null(), "{shown}");
    assert_eq!(ironic.get(path).await.body[0]["image"], ISO);

    let revision = ironic.running.revision().await;
    ironic.delete(&format!("{path}?device_types=floppy")).await.expect(204);
    ironic.delete(&format!("{path}?device_types=tape")).await.expect(400);
    ironic.get_in("1.92", path).await.expect(404);
    for wrong in [
        json!({"device_type": "floppy", "image_url": ISO}),
        json!({"device_type": "cdrom"}),
        json!({"device_type": "cdrom", "image_url": "nfs://a/b"}),
        json!({"device_type": "cdrom", "image_url": ISO, "password": "x"}),
    ] {
        ironic.post(path, wrong).await.expect(400);
    }
    assert_eq!(ironic.running.revision().await, revision);
    ironic.delete(&format!("{path}?device_types=disk,cdrom")).await.expect(204);
    report(&ironic, ManagementChange::VirtualMedia(None), None).await;
    assert_eq!(ironic.get(path).await.body[0]["inserted"], false);
}

#[tokio::test]
async fn indicator_shows_last_requested_state() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    let all = "/v1/nodes/n1/management/indicators";
    let listed = ironic.get(all).await.expect(200).body["indicators"][0].clone();
    let path = format!("{all}/{}", listed["name"].as_str().unwrap());
    assert_eq!(ironic.get(&path).await.expect(200).body["state"], "unknown");
    for state in listed["states"].as_array().unwrap() {
        ironic.put(&path, json!({"state": state})).await.expect(204);
        assert_eq!(ironic.get(&path).await.body["state"], *state);
    }
    assert!(
        ironic.put(&path, json!({"state": "red"})).await.expect(400).message().contains("blinking")
    );
    ironic.get(&format!("{all}/led@disk")).await.expect(400);
    ironic.get("/v1/nodes/nobody/management/indicators").await.expect(404);
}

#[tokio::test]
async fn children_are_listed() {
    let ironic = Ironic::start().await;
    let parent = ironic.create("n1").await;
    let child = json!({"driver": "fake-hardware", "parent_node": parent});
    let child = ironic.post("/v1/nodes", child).await.expect(201).body["uuid"].clone();
    assert_eq!(
        ironic.get("/v1/nodes/n1/children").await.expect(200).body["children"],
        json!([child])
    );
    ironic.get_in("1.82", "/v1/nodes/n1/children").await.expect(404);
}

#[tokio::test]
async fn unsupported_feature_error_names_the_alternative() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    ironic
        .patch(
            "/v1/nodes/n1",
            json!([{"op": "add", "path": "/console_interface", "value": "no-console"}]),
        )
        .await
        .expect(200);
    let refused = ironic.put("/v1/nodes/n1/states/console", json!({"enabled": true})).await;
    assert!(refused.expect(400).message().contains("bessemer node console n1"));
    let refused = ironic.put("/v1/nodes/n1/states/boot_mode", json!({"target": "legacy"})).await;
    assert!(refused.expect(400).message().contains("uefi"));
    for of in ["nodes/n1", "drivers/fake-hardware"] {
        let path = format!("/v1/{of}/vendor_passthru");
        assert_eq!(ironic.get(&format!("{path}/methods")).await.expect(200).body, json!({}));
        ironic.post(&format!("{path}?method=x"), json!({})).await.expect(400);
        ironic.post(&path.replace("/vendor", "x/vendor"), json!({})).await.expect(404);
    }
}

#[tokio::test]
async fn boot_mode_is_requested_from_the_bmc() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    ironic.put("/v1/nodes/n1/states/boot_mode", json!({"target": "bios"})).await.expect(202);
    let waiting = ironic.running.get("n1").await.status.unwrap().waiting_on;
    assert!(waiting.is_some(), "the request is pending");
}
