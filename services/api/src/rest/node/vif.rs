//! `/v1/nodes/{node}/vifs`: the tenant's Neutron ports.
//!
//! As in Ironic, a network interface without VIFs accepts every request and attaches nothing.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::network::{Backend, Vif};
use bessemer_proto::v1;
use serde_json::{Value, json};

use super::reference;
use crate::handlers::api::Freshness;
use crate::handlers::project::View;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::resource::Context;
use crate::rest::value::Fields;
use crate::rest::{Shared, answer};

const SINCE: u16 = 28;

/// The node's VIFs, or `None` if its network interface has none.
async fn attached(
    rest: &Shared,
    asked: &RequestContext,
    node: &str,
) -> Result<Option<Vec<Vif>>, Fault> {
    asked.version.has("VIFs", SINCE)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = reference(node)?.find_for(asked.project(), &state)?;
    let has_vifs = node.spec.network_backend().is_some_and(Backend::has_vifs);
    Ok(has_vifs.then(|| View::new(asked.project(), &state, node).attachment().vifs.clone()))
}

/// The `internal_info` of the port or port group whose VIF `is_own` selects.
pub(in crate::rest) fn internal_info(
    context: &Context<'_>,
    node: NodeId,
    is_own: impl Fn(&Vif) -> bool,
) -> Value {
    let attachment = context.view(node).map(View::attachment);
    let vif = attachment.iter().flat_map(|it| &it.vifs).find(|vif| is_own(vif));
    vif.map_or_else(|| json!({}), |vif| json!({ "tenant_vif_port_id": vif.id }))
}

/// `GET`
pub(in crate::rest) async fn list(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    let vifs = attached(&rest, &asked, &node).await?.unwrap_or_default();
    let vifs: Vec<_> = vifs.iter().map(|vif| json!({ "id": vif.id })).collect();
    Ok(answer::ok(&json!({ "vifs": vifs })))
}

/// `POST`
pub(in crate::rest) async fn attach(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    let has_vifs = attached(&rest, &asked, &node).await?.is_some();
    let fields = Fields(body.object()?);
    let mut message = v1::AttachVifRequest::default();
    message.vif = fields.text("id")?;
    if message.vif.is_empty() {
        return Err(Fault::bad_request("id is required: the VIF's id"));
    }
    if has_vifs {
        message.command_id = asked.command_id(&body.0, "");
        message.node = node;
        message.port = fields.text("port_uuid")?;
        message.portgroup = fields.text("portgroup_uuid")?;
        rest.api.attach_vif(&asked.requester(), message).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// `DELETE …/{vif}`
pub(in crate::rest) async fn detach(
    rest: Shared,
    asked: RequestContext,
    Path((node, vif)): Path<(String, String)>,
) -> Result<StatusCode, Fault> {
    if attached(&rest, &asked, &node).await?.is_some() {
        let mut message = v1::DetachVifRequest::default();
        message.command_id = asked.command_id(&[], "");
        message.node = node;
        message.vif = vif;
        rest.api.detach_vif(&asked.requester(), message).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
