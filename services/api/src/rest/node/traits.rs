//! `…/traits`: a node's traits.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::node::Trait;
use bessemer_proto::v1;
use serde_json::{Value, json};

use super::{fields, reference, set_field};
use crate::handlers::api::Freshness;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::{Shared, answer};

const SINCE: u16 = 37;

/// `GET /v1/nodes/{node}/traits`
pub(in crate::rest) async fn list(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    check(&asked)?;
    let state = rest.api.state(Freshness::Latest).await?;
    Ok(answer::ok(&json!({ "traits": fields::traits(reference(&node)?.find(&state)?) })))
}

/// `PUT /v1/nodes/{node}/traits`
pub(in crate::rest) async fn replace(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.require("traits", SINCE)?;
    let wrong = || Fault::bad_request("traits is required: a list of strings");
    let Some(Value::Array(traits)) = body.object()?.remove("traits") else { return Err(wrong()) };
    let traits = traits.into_iter().map(|it| it.as_str().map(str::to_owned).ok_or_else(wrong));
    set(&rest, &asked, &node, &body, "spec.traits".to_owned(), traits.collect::<Result<_, _>>()?)
        .await
}

/// `DELETE /v1/nodes/{node}/traits`
pub(in crate::rest) async fn clear(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("traits", SINCE)?;
    set(&rest, &asked, &node, &body, "spec.traits".to_owned(), Vec::new()).await
}

/// `PUT /v1/nodes/{node}/traits/{trait}`
pub(in crate::rest) async fn add(
    rest: Shared,
    asked: RequestContext,
    Path((node, word)): Path<(String, String)>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.require("traits", SINCE)?;
    let word: Trait = word.parse()?;
    set(&rest, &asked, &node, &body, format!("spec.traits.{word}"), vec![word.to_string()]).await
}

/// `DELETE /v1/nodes/{node}/traits/{trait}`
pub(in crate::rest) async fn remove(
    rest: Shared,
    asked: RequestContext,
    Path((node, word)): Path<(String, String)>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("traits", SINCE)?;
    let found = reference(&node)?;
    let is_there = |state: &State| {
        let is_repeat = asked.first_outcome(state, &body.0, "")?.is_some();
        let traits = &found.find(state)?.spec.traits;
        Ok::<_, Fault>(is_repeat || traits.iter().any(|it| it.as_str() == word))
    };
    if !rest.api.look(Freshness::Latest, is_there).await?? {
        return Err(Fault::not_found(format!("node `{node}` does not have the trait `{word}`")));
    }
    set(&rest, &asked, &node, &body, format!("spec.traits.{word}"), Vec::new()).await
}

async fn set(
    rest: &Shared,
    asked: &RequestContext,
    node: &str,
    body: &Body,
    path: String,
    traits: Vec<String>,
) -> Result<StatusCode, Fault> {
    let spec = v1::NodeSpec { traits, ..v1::NodeSpec::default() };
    set_field(rest, asked, node, body, &[&path], spec).await
}

fn check(asked: &RequestContext) -> Result<(), Fault> {
    if asked.version.0 < SINCE { Err(Fault::since("traits", SINCE)) } else { Ok(()) }
}
