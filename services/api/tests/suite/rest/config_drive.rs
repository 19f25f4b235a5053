//! Config drives that a request names by their URL.

use std::io::Write;

use axum::Router;
use axum::response::Redirect;
use axum::routing::get;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bessemer_configdrive::ConfigDrive;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use tokio::net::TcpListener;

use super::Ironic;
use crate::member::Running;

/// A web server with one config drive in both of its forms, inside a directory and beside it.
async fn server() -> String {
    let drive = ConfigDrive { user_data: b"#cloud-config\n".to_vec(), ..ConfigDrive::default() };
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&drive.build().unwrap()).unwrap();
    let zipped = encoder.finish().unwrap();
    let router = Router::new()
        .route("/drives/base64", get(STANDARD.encode(&zipped)))
        .route("/drives/gzip", get(zipped.clone()))
        .route("/drives/moved", get(Redirect::to("/private")))
        .route("/private", get(zipped));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    url
}

#[tokio::test]
async fn fetches_config_drive_only_from_allowed_urls() {
    let (url, directory) = (server().await, tempfile::tempdir().unwrap());
    let allowed = vec![format!("{url}/drives/")];
    let running =
        Running::start_by(directory.path(), |it| it.rest_configdrive_urls = allowed).await;
    running.register().await;
    let ironic = Ironic::of(running, directory);
    for form in ["base64", "gzip"] {
        let node = json!({
            "name": form, "driver": "fake-hardware", "automated_clean": false,
            "instance_info": {"image_source": "http://images/a.qcow2", "image_checksum": "a".repeat(64)},
        });
        ironic.post("/v1/nodes", node).await.expect(201);
        ironic.running.make_available(form).await;
        let path = format!("/v1/nodes/{form}/states/provision");
        let deploy = |place: &str| {
            ironic.put(
                &path,
                json!({"target": "active", "configdrive": format!("{url}/{place}?sig=hunter2")}),
            )
        };
        let refused =
            [("private", "rest_configdrive_urls"), ("drives/moved", "303"), ("drives/none", "404")];
        for (place, reason) in refused {
            let message = deploy(place).await.expect(400).message();
            assert!(message.contains(reason) && !message.contains("hunter2"), "{message}");
        }
        deploy(&format!("drives/{form}")).await.expect(202);
        let deployment = ironic.running.get(form).await.status.unwrap().deployment.unwrap();
        assert!(deployment.spec.unwrap().config_drive.is_some());
    }
}

#[tokio::test]
async fn user_data_without_effect_is_a_warning_until_it_is_replaced() {
    let ironic = Ironic::start().await;
    let running = &ironic.running;
    running.create("n").await;
    running.make_available("n").await;
    let info = json!({"image_source": "http://a/b", "image_checksum": "a".repeat(64)});
    ironic
        .patch("/v1/nodes/n", json!([{"op": "add", "path": "/instance_info", "value": info}]))
        .await
        .expect(200);
    for (request, count) in [
        (json!({"target": "active", "configdrive": {"user_data": "packages: [a]"}}), 1),
        (json!({"target": "rebuild"}), 1),
        (json!({"target": "rebuild", "configdrive": {"user_data": "#cloud-config"}}), 0),
    ] {
        ironic.put("/v1/nodes/n/states/provision", request).await.expect(202);
        assert_eq!(running.get("n").await.status.unwrap().warnings.len(), count);
        running.client.abort_node(crate::member::verb("n")).await.unwrap();
    }
    let history = ironic.get("/v1/nodes/n/history").await.body.to_string();
    assert!(history.contains("the user data will have no effect"), "{history}");
}
