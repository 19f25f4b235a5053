//! `…/states/console`, answered as Ironic does for a node without a console port.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_proto::v1;
use serde_json::json;

use super::{reference, set_field};
use crate::handlers::api::Freshness;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::value::Fields;
use crate::rest::{Shared, answer};

/// `GET /v1/nodes/{node}/states/console`
pub(in crate::rest) async fn console(
    rest: Shared,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    let enabled =
        reference(&node)?.find(&rest.api.state(Freshness::Latest).await?)?.spec.console_enabled;
    Ok(answer::ok(
        &json!({ "console_enabled": enabled, "console_info": enabled.then(|| json!({})) }),
    ))
}

/// `PUT /v1/nodes/{node}/states/console`
pub(in crate::rest) async fn set_console(
    rest: Shared,
    Path(node): Path<String>,
    asked: RequestContext,
    body: Body,
) -> Result<StatusCode, Fault> {
    let is_fake = reference(&node)?
        .find(&rest.api.state(Freshness::Latest).await?)?
        .spec
        .interface("console")
        == "fake";
    let console_enabled = Fields(body.object()?)
        .flag("enabled")?
        .ok_or_else(|| Fault::bad_request("enabled is required, and is true or false"))?;
    if console_enabled && !is_fake {
        return Err(Fault::bad_request(format!(
            "no console port is opened, because anyone could connect to it; use `bessemer node console {node}`"
        )));
    }
    let spec = v1::NodeSpec { console_enabled, ..v1::NodeSpec::default() };
    if is_fake {
        set_field(&rest, &asked, &node, &body, &["spec.console_enabled"], spec).await?;
    }
    Ok(StatusCode::ACCEPTED)
}
