//! Requests to servers outside the cluster, which only an HTTP proxy can reach.

use std::io::Write;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, Uri};
use bessemer_testkit::{Cluster, Options, with_partition_table};
use parking_lot::Mutex;
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::net::TcpListener;

use crate::redfish_site::said;

/// No server listens here, so a request succeeds only if the proxy answers it.
const ORIGIN: &str = "http://127.0.0.1:1";

/// An HTTP server that answers all requests itself. It serves as a proxy or as an origin.
struct Server {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    async fn start(respond: fn(&str) -> Vec<u8>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let recorded = Arc::clone(&requests);
        let router = Router::new().fallback(async move |uri: Uri, headers: HeaderMap| {
            let login = headers.get("authorization").map(|it| format!(" {}", it.to_str().unwrap()));
            recorded.lock().push(format!("{uri}{}", login.unwrap_or_default()));
            respond(uri.path())
        });
        tokio::spawn(async { axum::serve(listener, router).await.unwrap() });
        Self { url, requests }
    }

    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock())
    }
}

fn image(_path: &str) -> Vec<u8> {
    with_partition_table(vec![7; 1 << 20])
}

#[tokio::test(flavor = "multi_thread")]
async fn services_use_their_proxy_setting_only_for_outside_servers() {
    let proxy = Server::start(image).await;
    let variables = ["BESSEMER__PROXY", "BESSEMER_AGENT_PROXY"];
    let options = Options {
        member_config: format!("proxy = {:?}\nrest_configdrive_urls = ['{ORIGIN}/']\n", proxy.url),
        conductor_environment: variables.map(|it| (it.to_owned(), proxy.url.clone())).into(),
        ..Options::site()
    };
    let cluster = Cluster::start(&options).await.unwrap();
    let run = |line: &str| {
        let output = cluster.bessemer(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
        assert!(output.status.success(), "{line}: {}", said(&output));
    };
    cluster.available_node("m", 64 << 20).await.unwrap();

    let checksum = hex::encode(Sha256::digest(image("")));
    run(&format!(
        "rollout apply m --image {ORIGIN}/disk.raw --checksum {checksum} --disk-format raw \
         --image-download-source http --health-url {ORIGIN}/health --wait --timeout 5m"
    ));
    let mut requests = proxy.take_requests();
    requests.dedup();
    assert_eq!(requests, [format!("{ORIGIN}/disk.raw"), format!("{ORIGIN}/health")]);

    let cached = cluster.home().join("cached.raw");
    std::fs::write(&cached, image("")).unwrap();
    run(&format!(
        "node rebuild m --image {} --image-download-source local --wait",
        cached.display()
    ));
    assert_eq!(proxy.take_requests(), [""; 0]);

    let body = json!({"target": "rebuild", "configdrive": format!("{ORIGIN}/drive")});
    crate::http::client(&cluster)
        .put(format!("{}/v1/nodes/m/states/provision", cluster.rest_url(1).unwrap()))
        .header("x-openstack-ironic-api-version", "latest")
        .header("content-type", "application/json")
        .body(body.to_string())
        .send()
        .await
        .unwrap();
    assert_eq!(proxy.take_requests(), [format!("{ORIGIN}/drive")]);
}

/// An Ironic of the first microversion, without resources.
fn empty_ironic(_path: &str) -> Vec<u8> {
    let response = json!({
        "default_version": {"version": "1.1"}, "nodes": [], "ports": [], "chassis": [],
    });
    response.to_string().into_bytes()
}

#[tokio::test(flavor = "multi_thread")]
async fn import_obeys_proxy_variables_and_falls_back_to_a_direct_connection() {
    let proxy = Server::start(empty_ironic).await;
    let ironic = Server::start(empty_ironic).await;
    let options = Options::site();
    let cluster = Cluster::start(&options).await.unwrap();
    let import = |proxy: &str, exceptions: &str| {
        let arguments = ["import", "ironic", "--url", &ironic.url, "--dry-run"];
        let mut command = cluster.command(&[1], &arguments).unwrap();
        let (password, mut pipe) = std::io::pipe().unwrap();
        pipe.write_all(b"word").unwrap();
        drop(pipe);
        command.args(["--username", "me", "--password-file", "-"]).stdin(password);
        let output = command.env("HTTP_PROXY", proxy).env("NO_PROXY", exceptions).output().unwrap();
        assert!(output.status.success(), "{}", said(&output));
        said(&output)
    };

    import(&proxy.url, "");
    assert!(!proxy.take_requests().is_empty() && ironic.take_requests().is_empty());

    import(&proxy.url, "127.0.0.1");
    assert!(proxy.take_requests().is_empty() && !ironic.take_requests().is_empty());

    assert!(import(ORIGIN, "").contains("trying a direct connection"));
    assert_eq!(ironic.take_requests()[0], "/ Basic bWU6d29yZA==");
}
