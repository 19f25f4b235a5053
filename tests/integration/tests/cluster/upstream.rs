//! A request returns the error of a server that is silent, refusing or slow.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use bessemer_client::Error;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::node_service_client::NodeServiceClient;
use bessemer_proto::{message, v1};
use bessemer_testkit::{Cluster, Options};
use futures::future::join_all;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use crate::access::{alone, bessemer};
use crate::images::LARGE_DISK_BYTES;

const BEHAVIOURS: [&str; 4] = ["silent", "refusing", "slow head", "slow body"];

const MANAGER_PORT: u16 = 6384;

/// Returns the URL of a web server.
async fn server(behaviour: &'static str) -> String {
    serve(behaviour, TcpListener::bind("127.0.0.1:0").await.unwrap())
}

fn serve(behaviour: &'static str, listener: TcpListener) -> String {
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

async fn preview(cluster: &Cluster, image: v1::ImageSpec) -> Result<v1::OrderPreview, Error> {
    let deployment = Some(message!(v1::DeploymentSpec { image: Some(image) }));
    let action = Action::Deploy(message!(v1::DeployNodeRequest { node: "n".into(), deployment }));
    cluster.client.preview_order(v1::NodeOrder::new(action, &[])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_names_the_image_server() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    cluster.available_node("n", LARGE_DISK_BYTES).await.unwrap();
    join_all(BEHAVIOURS.map(async |behaviour| {
        let url = server(behaviour).await;
        let image = message!(v1::ImageSpec {
            source: format!("{url}/a.qcow2"),
            checksum: format!("{url}/SHA256SUMS")
        });
        let error = preview(&cluster, image).await.unwrap_err();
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

#[tokio::test(flavor = "multi_thread")]
async fn preview_names_the_registry() {
    let hosts = join_all(BEHAVIOURS.map(server)).await;
    let hosts: Vec<_> = hosts.iter().map(|url| url.trim_start_matches("http://")).collect();
    let cache_config = format!("[http]\ninsecure_registries = {hosts:?}\n");
    let cluster = Cluster::start(&Options { cache_config, ..Options::site() }).await.unwrap();
    cluster.available_node("n", LARGE_DISK_BYTES).await.unwrap();
    join_all(BEHAVIOURS.iter().zip(hosts).map(async |(behaviour, host)| {
        let image = message!(v1::ImageSpec { source: format!("oci://{host}/system:1") });
        let notes = preview(&cluster, image).await.unwrap().notes;
        let note = notes.iter().find(|it| it.contains("registry could not be asked"));
        assert!(note.is_some_and(|it| it.contains(host)), "{behaviour}: {notes:?}");
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_names_glance() {
    const SOURCE: &str = "glance://e31f568c-bb50-4f1a-add1-6d1005abfbbe";
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&password, "secret").unwrap();
    // A login needs no body.
    join_all(BEHAVIOURS[..3].iter().map(async |behaviour| {
        let cache_config = format!(
            "[glance]\nauth_url = {:?}\nusername = \"ironic\"\npassword_file = {:?}\n\
             project_name = \"service\"\n",
            server(behaviour).await,
            password.path(),
        );
        let cluster = Cluster::start(&Options { cache_config, ..Options::site() }).await.unwrap();
        cluster.enrol("n", LARGE_DISK_BYTES).await.unwrap();
        let image = message!(v1::ImageSpec { source: SOURCE.into() });
        let error = preview(&cluster, image).await.unwrap_err();
        assert_eq!(error.reason(), Some("IMAGE_SOURCE_UNREACHABLE"), "{behaviour}: {error}");
        assert!(error.to_string().contains(SOURCE), "{behaviour}: {error}");
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attachment_names_neutron() {
    let cluster = Cluster::start(&Options::site()).await.unwrap();
    let run = |line: &str| {
        let output = cluster.bessemer(&[1], &Vec::from_iter(line.split(' '))).unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    };
    cluster.available_node("n", LARGE_DISK_BYTES).await.unwrap();
    let transport = cluster.pki.as_ref().unwrap().transport("admin", "tester").unwrap();
    let channel = transport.channel(&transport.endpoint(&cluster.api_urls()[0]).unwrap());
    for behaviour in BEHAVIOURS {
        run(&format!("cluster settings neutron.url={}", server(behaviour).await));
        run("node set n --network-interface neutron");
        let vif = "7c0e1e0a-3b0c-4a51-9f0e-0d6f1c1f5a11".to_owned();
        let request = message!(v1::AttachVifRequest { node: "n".into(), vif });
        let request = bessemer_runtime::deadline::request(request, Duration::from_secs(4));
        let status = NodeServiceClient::new(channel.clone()).attach_vif(request).await.unwrap_err();
        let error = Error::from(status);
        assert_eq!(error.cause(), Some("WOULD_FAIL"), "{behaviour}: {error}");
        assert!(error.to_string().contains("checked: Neutron "), "{behaviour}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn login_names_the_identity_provider() {
    let token = format!("{}.e30.e30", BASE64.encode(r#"{"alg": "ES256", "kid": "a"}"#));
    for behaviour in BEHAVIOURS {
        let url = server(behaviour).await;
        let member_config = format!(
            "[oidc]\nissuer = {url:?}\naudience = \"metal\"\nroles = {{ admins = \"admin\" }}\n"
        );
        let cluster = Cluster::start(&Options { member_config, ..alone() }).await.unwrap();
        let output = bessemer(&cluster, &token, &["node", "list"]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(&format!("{url} did not return its signing keys")), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn list_of_hosts_has_the_error_of_a_manager() {
    // The port is fixed, so each process and manager has a loopback address of its own.
    let [_, _, high, low] = std::process::id().to_be_bytes();
    for (network, behaviour) in (200..).zip(&BEHAVIOURS[..3]) {
        let address = std::net::Ipv4Addr::new(127, network, high, low);
        serve(behaviour, TcpListener::bind((address, MANAGER_PORT)).await.unwrap());
        let cluster = Cluster::start(&alone()).await.unwrap();
        let report = message!(v1::SyncHostRequest { id: 1, address: address.to_string() });
        cluster.client.sync_host(report).await.unwrap();
        let hosts = cluster.client.list_hosts(v1::ListHostsRequest::default()).await.unwrap().hosts;
        assert!(hosts[0].status.is_none() && !hosts[0].message.is_empty(), "{hosts:?}");
    }
}
