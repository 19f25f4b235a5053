//! `…/validate`: each interface's validation result, in Ironic's format.

use axum::extract::Path;
use axum::response::Response;
use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::node::Node;
use bessemer_wire::redact;
use serde_json::{Map, Value, json};

use super::interfaces::KINDS;
use super::reference;
use crate::handlers::api::Freshness;
use crate::handlers::instance_info::{deploy_interface, described_deployment};
use crate::handlers::validation::Obstacles;
use crate::rest::asked::RequestContext;
use crate::rest::fault::Fault;
use crate::rest::{Shared, answer};

/// `GET /v1/nodes/{node}/validate`
pub(in crate::rest) async fn validate(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    let node = reference(&node)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = node.find(&state)?;
    let mut told: Map<_, _> = KINDS.iter().map(|(field, _)| without_work(node, field)).collect();
    let fake = (deploy_interface(node) == DeployInterface::Fake)
        .then(|| described_deployment(rest.api.keys.as_ref(), node).ok())
        .flatten();
    for (interface, verdict) in
        rest.api.verdicts(&asked.requester(), &state, node, fake.map(Ok)).await
    {
        let is_shown = told.get(interface).is_none_or(|verdict| verdict["result"] == true);
        if is_shown {
            told.insert(
                interface.to_owned(),
                match verdict.or_else(Obstacles::of_settings) {
                    Ok(()) => json!({ "result": true }),
                    Err(reason) => {
                        json!({ "result": false, "reason": redact::text(&reason.to_string()) })
                    }
                },
            );
        }
    }
    Ok(answer::ok(&told))
}

/// The result for an interface that has nothing to validate.
fn without_work(node: &Node, field: &str) -> (String, Value) {
    let interface = field.trim_end_matches("_interface").to_owned();
    if node.spec.interface(&interface).starts_with("no-") {
        return (interface, json!({ "result": null, "reason": "not supported" }));
    }
    if interface == "raid"
        && node.spec.target_raid_config.is_some()
        && let Err(problem) = bessemer_domain::order::queries::readiness::check_raid(node, true)
    {
        return (interface, json!({ "result": false, "reason": problem.message }));
    }
    (interface, json!({ "result": true }))
}
