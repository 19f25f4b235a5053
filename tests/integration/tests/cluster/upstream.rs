//! A preview or probe returns the error of a server that is silent, refusing or slow.

use std::time::Duration;

use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};
use bessemer_testkit::{Cluster, Options};
use futures::future::join_all;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use crate::images::LARGE_DISK_BYTES;

const BEHAVIOURS: [&str; 4] = ["silent", "refusing", "slow head", "slow body"];

/// Returns the URL of a web server.
async fn server(behaviour: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut next = match behaviour {
                    "silent" => std::future::pending().await,
                    "refusing" => return,
                    "slow head" => "HTTP/1.1 200 OK\r\nserver: ",
                    _ => "HTTP/1.1 200 OK\r\ncontent-length: 60000\r\n\r\n",
                };
                loop {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    let Ok(()) = socket.write_all(next.as_bytes()).await else { return };
                    next = "a";
                }
            });
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_names_the_image_server() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    cluster.available_node("n", LARGE_DISK_BYTES).await.unwrap();
    join_all(BEHAVIOURS.map(async |behaviour| {
        let url = server(behaviour).await;
        let image = Some(message!(v1::ImageSpec {
            source: format!("{url}/a.qcow2"),
            checksum: format!("{url}/SHA256SUMS")
        }));
        let deployment = Some(message!(v1::DeploymentSpec { image }));
        let action =
            Action::Deploy(message!(v1::DeployNodeRequest { node: "n".into(), deployment }));
        let error =
            cluster.client.preview_order(v1::NodeOrder::new(action, &[])).await.unwrap_err();
        assert_eq!(error.reason(), Some("IMAGE_SOURCE_UNREACHABLE"), "{behaviour}: {error}");
        assert!(error.to_string().contains(&url), "{behaviour}: {error}");
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn probe_names_the_bmc() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    join_all(BEHAVIOURS[..3].iter().map(async |behaviour| {
        let mut url = server(behaviour).await;
        let mut info = serde_json::Map::new();
        if *behaviour == "silent" {
            url = url.replace("http:", "https:");
        } else {
            info.insert("redfish_request_timeout".into(), 2.into());
        }
        info.insert("redfish_address".into(), url.as_str().into());
        let driver_info = Some(bessemer_wire::json::to_proto(&info));
        let probed = cluster.client.probe_bmc(message!(v1::ProbeBmcRequest { driver_info })).await;
        let error = probed.unwrap().error;
        assert!(error.starts_with(&format!("BMC {url}: GET ")), "{behaviour}: {error}");
    }))
    .await;
}
