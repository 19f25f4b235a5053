//! Glance as an image source. The server answers as Keystone 30 and Glance 33 do in
//! `tests/peers/ironic/test_glance.py`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bessemer_testkit::{Cluster, Options, root_file_system, with_partition_table};
use serde_json::{Value, json};
use sha2::{Digest, Sha512};

use crate::baremetal::{baremetal, refused};
use crate::images::partitions;

const DISK: &str = "e31f568c-bb50-4f1a-add1-6d1005abfbbe";
const PARTITION: &str = "fbcab1ca-c86b-4ebd-b784-cd21fb7f67af";
const QUEUED: &str = "c1fa2f31-a475-4a41-802e-8590e4df5fe8";
const CORRUPT: &str = "eb45a0c5-d35a-4f93-a665-ef38e0e5d293";
const UNKNOWN: &str = "478682b7-fc27-4eec-9ed1-1e63c1a3c826";

static DISK_IMAGE: LazyLock<Vec<u8>> = LazyLock::new(|| with_partition_table(vec![7; 4 << 20]));

#[derive(Default)]
struct OpenStack {
    url: String,
    partition_image: Vec<u8>,
    /// The number of the only valid token.
    token: AtomicUsize,
    logins: AtomicUsize,
    glance_downloads: AtomicUsize,
    swift_downloads: AtomicUsize,
}

type Server = State<Arc<OpenStack>>;

impl OpenStack {
    fn content(&self, id: &str) -> &[u8] {
        if id == PARTITION { &self.partition_image } else { &DISK_IMAGE }
    }

    fn accepts(&self, headers: &HeaderMap) -> bool {
        headers
            .get("x-auth-token")
            .is_some_and(|it| *it == *format!("token-{}", self.token.load(Ordering::SeqCst)))
    }
}

async fn log_in(State(server): Server, body: String) -> Response {
    let auth = &serde_json::from_str::<Value>(&body).unwrap()["auth"];
    if auth["identity"]["password"]["user"]["password"] != "secret"
        || auth["scope"]["project"]["name"] != "service"
    {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    server.logins.fetch_add(1, Ordering::SeqCst);
    let endpoint = |interface, url: &str| json!({"interface": interface, "region_id": "RegionOne", "url": url});
    let image = json!({"type": "image", "endpoints": [endpoint("public", "http://127.0.0.1:9"), endpoint("internal", &server.url)]});
    let token = json!({"token": {"project": {"id": "p1", "name": "service"}, "catalog": [image]}});
    let header = [("x-subject-token", format!("token-{}", server.token.load(Ordering::SeqCst)))];
    (StatusCode::CREATED, header, token.to_string()).into_response()
}

async fn record(State(server): Server, Path(id): Path<String>, headers: HeaderMap) -> Response {
    if !server.accepts(&headers) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let digest = hex::encode(Sha512::digest(server.content(&id)));
    let mut record = json!({
        "id": id, "status": "active", "visibility": "public", "owner": "p2", "disk_format": "raw", "container_format": "bare",
        "checksum": "0".repeat(32), "os_hash_algo": "sha512", "os_hash_value": digest, "virtual_size": null, "tags": [],
    });
    match id.as_str() {
        DISK => {}
        PARTITION => (record["kernel_id"], record["ramdisk_id"]) = (json!(UNKNOWN), json!(UNKNOWN)),
        QUEUED => {
            (record["status"], record["os_hash_value"], record["disk_format"]) =
                (json!("queued"), Value::Null, Value::Null)
        }
        CORRUPT => record["os_hash_value"] = json!("1".repeat(128)),
        _ => return (StatusCode::NOT_FOUND, "<html>404 Not Found</html>").into_response(),
    }
    record.to_string().into_response()
}

async fn file(State(server): Server, Path(id): Path<String>, headers: HeaderMap) -> Response {
    if !server.accepts(&headers) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    server.glance_downloads.fetch_add(1, Ordering::SeqCst);
    server.content(&id).to_vec().into_response()
}

async fn object(
    State(server): Server,
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let (signature, expires) =
        query.trim_start_matches("temp_url_sig=").split_once("&temp_url_expires=").unwrap();
    let (key, signed) = (
        ring::hmac::Key::new(ring::hmac::HMAC_SHA256, b"secret"),
        format!("GET\n{expires}\n/v1/AUTH_p1/glance/{id}"),
    );
    if ring::hmac::verify(&key, signed.as_bytes(), &hex::decode(signature).unwrap()).is_err() {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    server.swift_downloads.fetch_add(1, Ordering::SeqCst);
    server.content(&id).to_vec().into_response()
}

async fn start(directory: &std::path::Path) -> (Cluster, Arc<OpenStack>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let partition_image = std::fs::read(root_file_system(directory, UNKNOWN).unwrap()).unwrap();
    let server = Arc::new(OpenStack { url: url.clone(), partition_image, ..OpenStack::default() });
    let router = Router::new()
        .route("/v3/auth/tokens", post(log_in))
        .route("/v2/images/{id}", get(record))
        .route("/v2/images/{id}/file", get(file))
        .route("/v1/AUTH_p1/glance/{id}", get(object))
        .with_state(Arc::clone(&server));
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    let secret = directory.join("secret");
    std::fs::write(&secret, "secret\n").unwrap();
    let cache_config = format!(
        "[glance]\nauth_url = \"{url}\"\nusername = \"ironic\"\npassword_file = {secret:?}\nproject_name = \"service\"\n\
         [glance.swift]\nendpoint_url = \"{url}\"\ntemp_url_key_file = {secret:?}\n"
    );
    let options = Options { cache_config, ..Options::site() };
    (Cluster::start(&options).await.unwrap(), server)
}

/// Deploys to a new node with the sizes that Nova sends, and returns the number of partitions on
/// its disk.
async fn deploy(cluster: &Cluster, name: &str, source: &str, more: &str) -> usize {
    cluster.available_node(name, 3 << 30).await.unwrap();
    let set = format!(
        "node set {name} --instance-info image_source={source} --instance-info root_gb=1 --instance-info swap_mb=0 {more}"
    );
    baremetal(cluster, &[&set, &format!("node deploy {name}")]).await;
    partitions(&cluster.disk(&cluster.until_state(name, "active").await.unwrap())).len()
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_takes_checksum_and_type_from_glance() {
    let directory = tempfile::tempdir().unwrap();
    let (cluster, server) = start(directory.path()).await;
    let count = |counter: &AtomicUsize| counter.load(Ordering::SeqCst);
    assert_eq!(deploy(&cluster, "disk", DISK, "").await, 1);
    assert_eq!(
        deploy(
            &cluster,
            "cached",
            &format!("glance://{DISK}"),
            "--instance-info image_download_source=http"
        )
        .await,
        1
    );
    assert_eq!((count(&server.glance_downloads), count(&server.logins)), (1, 1));

    server.token.fetch_add(1, Ordering::SeqCst);
    assert_eq!(
        deploy(&cluster, "partition", PARTITION, "--instance-info swap_mb=16").await,
        3,
        "ESP, swap and root"
    );
    assert_eq!(count(&server.logins), 2, "a revoked token is replaced");

    assert_eq!(
        deploy(&cluster, "swift", DISK, "--driver-info image_download_source=swift").await,
        1
    );
    assert_eq!((count(&server.glance_downloads), count(&server.swift_downloads)), (2, 1));
    let events = cluster.events("swift").await.unwrap();
    assert!(
        events.iter().all(|event| !String::from_utf8_lossy(&event.record).contains("temp_url_sig"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_refuses_glance_images_that_cannot_be_written() {
    let directory = tempfile::tempdir().unwrap();
    let (cluster, _) = start(directory.path()).await;
    cluster.available_node("n", 1 << 30).await.unwrap();
    for (settings, reason) in [
        (format!("image_source={UNKNOWN}"), "no such image"),
        (format!("image_source={QUEUED}"), "`queued`"),
        (format!("image_source={DISK} --instance-info ephemeral_gb=2"), "ephemeral_gb"),
    ] {
        let validated = baremetal(
            &cluster,
            &[&format!("node set n --instance-info {settings}"), "node validate n -f value"],
        )
        .await;
        assert!(validated.contains("deploy False") && validated.contains(reason), "{validated}");
        refused(&cluster, &["node deploy n"], &[reason, "400"]).await;
    }
    let corrupt =
        format!("node set n --instance-info image_source={CORRUPT} --instance-info ephemeral_gb=0");
    refused(&cluster, &[&corrupt, "node deploy n --wait"], &["sha512", "expected 1111"]).await;
}
