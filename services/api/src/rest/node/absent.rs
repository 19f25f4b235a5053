//! Paths of what no node has here, answered as Ironic does for a node without it: a console on a port of its own, and vendors'
//! methods.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use serde_json::json;

use super::reference;
use crate::operations::api::Freshness;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::value::Fields;
use crate::rest::{Shared, answer};

async fn check_known(rest: &Shared, node: &str) -> Result<(), Fault> {
    let node = reference(node)?;
    Ok(rest.api.look(Freshness::Latest, |state: &State| node.find(state).map(drop)).await??)
}

/// `GET /v1/nodes/{node}/states/console`
pub(in crate::rest) async fn console(
    rest: Shared,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    check_known(&rest, &node).await?;
    Ok(answer::ok(&json!({ "console_enabled": false, "console_info": null })))
}

/// `PUT /v1/nodes/{node}/states/console`
pub(in crate::rest) async fn set_console(
    rest: Shared,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    check_known(&rest, &node).await?;
    match Fields(body.object()?).flag("enabled")? {
        Some(false) => Ok(StatusCode::ACCEPTED),
        Some(true) => Err(Fault::bad_request(format!(
            "console_interface is `no-console`: no port is opened for everybody who reaches it; `bessemer node console {node}` \
             opens the serial console"
        ))),
        None => Err(Fault::bad_request("enabled is required, and is true or false")),
    }
}

/// `GET /v1/nodes/{node}/vendor_passthru/methods`
pub(in crate::rest) async fn vendor_methods(
    rest: Shared,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    check_known(&rest, &node).await?;
    Ok(answer::ok(&json!({})))
}

/// `/v1/nodes/{node}/vendor_passthru`, by any method.
pub(in crate::rest) async fn vendor_passthru(rest: Shared, Path(node): Path<String>) -> Fault {
    check_known(&rest, &node).await.err().unwrap_or_else(Fault::no_vendor)
}
