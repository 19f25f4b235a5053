//! `/v1/runbooks/{runbook}/traits`: which nodes a runbook is for.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::model::JsonMap;
use serde_json::{Value, json};

use super::asked::RequestContext;
use super::body::Body;
use super::collection::{Collection, rewrite};
use super::fault::Fault;
use super::template::{RUNBOOK_TRAITS_SINCE, Runbooks};
use super::value::{Fields, texts};
use super::{Shared, answer};
use crate::handlers::api::Freshness;

const WHAT: &str = "traits of runbooks";

/// `GET /v1/runbooks/{runbook}/traits`
pub(super) async fn list(
    rest: Shared,
    asked: RequestContext,
    Path(runbook): Path<String>,
) -> Result<Response, Fault> {
    asked.version.has(WHAT, RUNBOOK_TRAITS_SINCE)?;
    let look = |state: &State| Runbooks::find(state, &runbook).map(|it| json!(it.spec.traits));
    Ok(answer::ok(&json!({ "traits": rest.api.look(Freshness::Latest, look).await?? })))
}

/// `PUT /v1/runbooks/{runbook}/traits`
pub(super) async fn replace(
    rest: Shared,
    asked: RequestContext,
    Path(runbook): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    let given = match Fields(body.object()?).get("traits") {
        Value::Null => return Err(Fault::bad_request("traits is required: a list of strings")),
        given => texts("traits", given)?,
    };
    change(&rest, &asked, &runbook, &body, |traits| traits.clone_from(&given)).await
}

/// `DELETE /v1/runbooks/{runbook}/traits`
pub(super) async fn clear(
    rest: Shared,
    asked: RequestContext,
    Path(runbook): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    change(&rest, &asked, &runbook, &body, Vec::clear).await
}

/// `PUT /v1/runbooks/{runbook}/traits/{trait}`
pub(super) async fn add(
    rest: Shared,
    asked: RequestContext,
    Path((runbook, word)): Path<(String, String)>,
    body: Body,
) -> Result<StatusCode, Fault> {
    change(&rest, &asked, &runbook, &body, |traits| traits.push(word.clone())).await
}

/// `DELETE /v1/runbooks/{runbook}/traits/{trait}`: succeeds for an absent trait, as in Ironic.
pub(super) async fn remove(
    rest: Shared,
    asked: RequestContext,
    Path((runbook, word)): Path<(String, String)>,
    body: Body,
) -> Result<StatusCode, Fault> {
    change(&rest, &asked, &runbook, &body, |traits| traits.retain(|it| *it != word)).await
}

async fn change(
    rest: &Shared,
    asked: &RequestContext,
    runbook: &str,
    body: &Body,
    edit: impl Fn(&mut Vec<String>) + Sync,
) -> Result<StatusCode, Fault> {
    asked.version.has(WHAT, RUNBOOK_TRAITS_SINCE)?;
    let edited = |mut fields: JsonMap| {
        let mut traits = texts("traits", &fields.remove("traits").unwrap_or_default())?;
        edit(&mut traits);
        fields.insert("traits".to_owned(), traits.into());
        Ok(fields)
    };
    rewrite::<Runbooks>(rest, asked, runbook, body, &edited).await?;
    Ok(StatusCode::NO_CONTENT)
}
