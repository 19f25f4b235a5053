//! HTTP requests to a cluster, as an admin.

use bessemer_testkit::Cluster;
use reqwest::{Client, Method, Response};
use serde_json::Value;

pub(crate) fn client(cluster: &Cluster) -> Client {
    let tls = cluster.transport().http_client().unwrap();
    Client::builder().tls_backend_preconfigured(tls).build().unwrap()
}

/// Sends a request to the first member's REST API. `path` follows `/v1/`.
pub(crate) async fn rest(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Response {
    client(cluster)
        .request(method, format!("{}/v1/{path}", cluster.rest_url(1).unwrap()))
        .header("x-openstack-ironic-api-version", "1.110")
        .header("content-type", "application/json")
        .body(body.to_string())
        .send()
        .await
        .unwrap()
}
