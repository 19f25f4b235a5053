//! Random requests: none may cause an internal error, and a rejected one must change nothing.

use bessemer_api::rest_routes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use reqwest::Method;
use serde_json::{Map, Value};

use super::Ironic;

/// Requests per run. The seed is fixed, so failures are reproducible.
const REQUESTS: usize = 4000;

/// Valid keywords, so that requests get past the first check.
const WORDS: &[&str] = &[
    "",
    "n1",
    "n2",
    "nobody",
    "detail",
    "validate",
    "true",
    "False",
    "0",
    "-1",
    "1",
    "1000",
    "enroll",
    "manageable",
    "available",
    "manage",
    "provide",
    "active",
    "rebuild",
    "deleted",
    "clean",
    "adopt",
    "inspect",
    "rescue",
    "unrescue",
    "service",
    "unhold",
    "CUSTOM_GPU",
    "abort",
    "power on",
    "power off",
    "rebooting",
    "asc",
    "desc",
    "uuid",
    "name",
    "driver",
    "extra",
    "fake-hardware",
    "fake",
    "redfish",
    "direct",
    "ramdisk",
    "add",
    "remove",
    "replace",
    "move",
    "copy",
    "test",
    "/extra/a",
    "/driver_info",
    "/name",
    "/",
    "/instance_info/image_source",
    "/maintenance",
    "deploy",
    "erase_devices",
    "http://a/b",
    "******",
    "é",
    "\u{0}",
    "52:54:00:00:00:01",
    "0192f1a6-0000-7000-8000-000000000001",
    "aGVsbG8=",
    "cdrom",
    "led@system",
    "%",
    "../..",
];

const FIELDS: &[&str] = &[
    "uuid",
    "name",
    "driver",
    "driver_info",
    "instance_info",
    "properties",
    "extra",
    "owner",
    "description",
    "resource_class",
    "conductor_group",
    "deploy_interface",
    "boot_interface",
    "automated_clean",
    "maintenance",
    "protected",
    "retired_reason",
    "parent_node",
    "lessee",
    "target",
    "configdrive",
    "clean_steps",
    "deploy_steps",
    "service_steps",
    "rescue_password",
    "runbook",
    "traits",
    "candidate_nodes",
    "timeout",
    "reason",
    "op",
    "path",
    "value",
    "from",
    "interface",
    "step",
    "args",
    "priority",
    "meta_data",
    "user_data",
    "node_uuid",
    "address",
    "pxe_enabled",
    "portgroup_uuid",
    "connector_id",
    "conditions",
    "actions",
    "phase",
    "loop",
    "boot_index",
    "volume_id",
    "local_link_connection",
    "mode",
    "physical_network",
    "image_source",
    "image_checksum",
    "root_gb",
    "root_device",
    "inventory",
    "interfaces",
    "state",
    "enabled",
    "device_type",
    "image_url",
    "colour",
];

/// All routes, and some unknown ones. `{}` stands for a name.
fn paths() -> Vec<String> {
    let named = |part: &'static str| if part.starts_with('{') { "{}" } else { part };
    let served = rest_routes().iter().map(|(_, route, _)| *route);
    let routes = served.chain(["/v1/nodes/", "/v1/nodes/{}/{}", "/{}"]);
    routes.map(|route| route.split('/').map(named).collect::<Vec<_>>().join("/")).collect()
}

const PARAMETERS: &[&str] = &[
    "fields",
    "detail",
    "limit",
    "marker",
    "sort_key",
    "sort_dir",
    "maintenance",
    "associated",
    "provision_state",
    "driver",
    "owner",
    "conductor",
    "description_contains",
    "include_children",
    "node",
    "address",
    "type",
    "after_revision",
    "device_types",
    "colour",
];

const HEADERS: &[&str] = &["if-match", "x-request-id", "x-openstack-ironic-api-version"];

const VERSIONS: &[&str] = &["1.1", "1.8", "1.31", "1.60", "1.115", "latest", "1.999", "x"];

fn word() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => proptest::sample::select(WORDS).prop_map(str::to_owned),
        1 => ".{0,12}",
    ]
}

fn json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        word().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        let field = proptest::sample::select(FIELDS).prop_map(str::to_owned);
        prop_oneof![
            1 => proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            3 => proptest::collection::vec((field, inner), 0..5)
                .prop_map(|pairs| Value::Object(Map::from_iter(pairs))),
        ]
    })
}

#[derive(Debug)]
struct FuzzRequest {
    method: Method,
    path: String,
    headers: Vec<(String, String)>,
    body: Option<Vec<u8>>,
}

fn shots() -> impl Strategy<Value = FuzzRequest> {
    let method = proptest::sample::select(
        &[Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE][..],
    );
    let path = (
        proptest::sample::select(paths()),
        word(),
        proptest::collection::vec((proptest::sample::select(PARAMETERS), word()), 0..3),
    );
    let path = path.prop_map(|(path, name, query)| {
        let escaped =
            |text: &str| -> String { text.bytes().map(|byte| format!("%{byte:02x}")).collect() };
        let query: Vec<_> =
            query.iter().map(|(name, value)| format!("{name}={}", escaped(value))).collect();
        let path = path.replace("{}", &escaped(&name));
        if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) }
    });
    let header = (proptest::sample::select(HEADERS), proptest::sample::select(VERSIONS))
        .prop_map(|(name, value)| (name.to_owned(), value.to_owned()));
    let body = prop_oneof![
        2 => Just(None),
        6 => json().prop_map(|body| Some(body.to_string().into_bytes())),
        1 => proptest::collection::vec(any::<u8>(), 0..40).prop_map(Some),
    ];
    (method, path, proptest::collection::vec(header, 0..2), body)
        .prop_map(|(method, path, headers, body)| FuzzRequest { method, path, headers, body })
}

#[tokio::test]
async fn random_requests_cause_no_internal_error_and_rejected_ones_store_nothing() {
    let ironic = Ironic::start().await;
    ironic.create("n1").await;
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[7; 32]);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let (shots, mut refused) = (shots(), 0);
    let mut revision = ironic.running.revision().await;
    for _ in 0..REQUESTS {
        let shot = shots.new_tree(&mut runner).unwrap().current();
        let url = format!("{}{}", ironic.running.rest, shot.path);
        let mut request = ironic.http.request(shot.method.clone(), url);
        // Without a version header, most of the API is unavailable.
        if !shot.headers.iter().any(|(name, _)| name.ends_with("version")) {
            request = request.header("x-openstack-ironic-api-version", "latest");
        }
        for (name, value) in &shot.headers {
            request = request.header(name, value);
        }
        if let Some(body) = &shot.body {
            request = request.body(body.clone());
        }
        let response = request.send().await.unwrap();
        let status = response.status();
        let text = response.text().await.unwrap();
        assert!(!status.is_server_error(), "{status} {text}: {shot:?}");
        let now = ironic.running.revision().await;
        if status.is_client_error() {
            refused += 1;
            assert_eq!(now, revision, "{status} {text}: {shot:?}");
            let error: Value = serde_json::from_str(&text).unwrap();
            assert!(error["error_message"].is_string(), "{status} {text}: {shot:?}");
        }
        revision = now;
    }
    assert!(refused > REQUESTS / 4 && refused < REQUESTS, "{refused} of {REQUESTS} were refused");
}
