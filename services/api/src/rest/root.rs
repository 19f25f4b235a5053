//! The discovery documents `/` and `/v1`.

use axum::response::Response;
use serde_json::{Value, json};

use super::answer;
use super::asked::RequestContext;
use super::shown::Links;
use super::version::Microversion;

/// The resources that `/v1` links to, each with its first microversion.
const RESOURCES: &[(&str, u16)] = &[
    ("allocations", 52),
    ("chassis", 1),
    ("conductors", 49),
    ("continue_inspection", 84),
    ("deploy_templates", 55),
    ("drivers", 1),
    ("events", 54),
    ("heartbeat", 22),
    ("inspection_rules", 96),
    ("lookup", 22),
    ("nodes", 1),
    ("portgroups", 23),
    ("ports", 1),
    ("runbooks", 92),
    ("shards", 82),
    ("volume", 32),
];

/// `GET /`
pub(super) async fn index(asked: RequestContext) -> Response {
    answer::ok(&json!({
        "name": "OpenStack Ironic API",
        "description": "Bessemer provisions bare metal; this is Ironic's API to it.",
        "default_version": version(&asked),
        "versions": [version(&asked)],
    }))
}

/// `GET /v1`
pub(super) async fn v1(asked: RequestContext) -> Response {
    let mut document = json!({
        "id": "v1",
        "links": [{ "href": format!("{}/v1/", asked.base), "rel": "self" }],
        "media_types": {
            "base": "application/json",
            "type": "application/vnd.openstack.ironic.v1+json",
        },
        "version": version(&asked),
    });
    for (name, _) in RESOURCES.iter().filter(|(_, since)| *since <= asked.version.0) {
        document[*name] = json!(Links { asked: &asked, path: format!("{name}/") });
    }
    answer::ok(&document)
}

fn version(asked: &RequestContext) -> Value {
    json!({
        "id": "v1",
        "links": [{ "href": format!("{}/v1/", asked.base), "rel": "self" }],
        "status": "CURRENT",
        "min_version": Microversion::MIN.to_string(),
        "version": Microversion::MAX.to_string(),
    })
}
