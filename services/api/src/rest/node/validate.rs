//! `…/validate`: what a node lacks, interface by interface, in Ironic's shape.

use axum::extract::Path;
use axum::response::Response;
use bessemer_domain::node::Node;
use bessemer_wire::redact;
use serde_json::{Map, Value, json};

use super::interfaces::{KINDS, implementation};
use super::reference;
use crate::operations::api::Freshness;
use crate::rest::Shared;
use crate::rest::answer;
use crate::rest::asked::Asked;
use crate::rest::fault::Fault;

/// `GET /v1/nodes/{node}/validate`
pub(in crate::rest) async fn validate(
    rest: Shared,
    asked: Asked,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    let node = reference(&node)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = node.find(&state)?;
    let shown = KINDS.iter().filter(|(_, since)| *since <= asked.version.0);
    let mut told: Map<_, _> = shown.map(|(field, _)| without_work(node, field)).collect();
    for (interface, verdict) in rest.api.verdicts(asked.who.project(), &state, node, None).await {
        let is_shown = ["boot", "deploy"].contains(&interface) || told.contains_key(interface);
        if is_shown {
            told.insert(
                interface.to_owned(),
                match verdict {
                    Ok(()) => json!({ "result": true }),
                    Err(reason) => json!({ "result": false, "reason": redact::text(&reason) }),
                },
            );
        }
    }
    Ok(answer::ok(&told))
}

/// What is said of an interface that has nothing to do.
fn without_work(node: &Node, field: &str) -> (String, Value) {
    let interface = field.trim_end_matches("_interface").to_owned();
    if implementation(&node.spec.driver, field).starts_with("no-") {
        return (interface, json!({ "result": null, "reason": "not supported" }));
    }
    (interface, json!({ "result": true }))
}
