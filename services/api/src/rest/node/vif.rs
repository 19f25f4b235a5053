//! `/v1/nodes/{node}/vifs`: virtual interfaces, as Ironic's network interface `noop` has them, which is that of all nodes here: a machine
//! keeps the network that it is wired to, so that attaching one is agreed to, and none is ever attached.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::{Value, json};

use super::reference;
use crate::operations::api::Freshness;
use crate::rest::Shared;
use crate::rest::answer;
use crate::rest::asked::Asked;
use crate::rest::body::Body;
use crate::rest::fault::Fault;

const SINCE: u16 = 28;

async fn known(rest: &Shared, asked: &Asked, node: &str) -> Result<(), Fault> {
    asked.version.has("VIFs", SINCE)?;
    let state = rest.api.state(Freshness::Latest).await?;
    reference(node)?.find(&state)?;
    Ok(())
}

/// `GET`
pub(in crate::rest) async fn list(
    rest: Shared,
    asked: Asked,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    known(&rest, &asked, &node).await?;
    Ok(answer::ok(&json!({ "vifs": [] })))
}

/// `POST`
pub(in crate::rest) async fn attach(
    rest: Shared,
    asked: Asked,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    known(&rest, &asked, &node).await?;
    match body.object()?.get("id") {
        Some(Value::String(id)) if !id.is_empty() => Ok(StatusCode::NO_CONTENT),
        Some(other) => Err(Fault::bad_request(format!("id `{other}` does not name a VIF"))),
        None => Err(Fault::bad_request("id is required: that of the VIF")),
    }
}

/// `DELETE …/{vif}`
pub(in crate::rest) async fn detach(
    rest: Shared,
    asked: Asked,
    Path((node, _vif)): Path<(String, String)>,
) -> Result<StatusCode, Fault> {
    known(&rest, &asked, &node).await?;
    Ok(StatusCode::NO_CONTENT)
}
