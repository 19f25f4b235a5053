//! `/v1/nodes`: create, list, show, update and delete.

pub(super) mod boot_device;
mod config_drive;
pub(super) mod console;
mod fields;
mod filter;
pub(super) mod firmware;
pub(super) mod history;
mod instance;
pub(super) mod interfaces;
pub(super) mod inventory;
pub(super) mod management;
mod patch;
pub(super) mod raid;
mod settings;
pub(super) mod states;
pub(super) mod traits;
pub(super) mod validate;
pub(super) mod vendor;
pub(super) mod vif;

use std::borrow::Cow;
use std::sync::Arc;

use axum::extract::{Path, Query as Pairs};
use axum::http::header::{ETAG, LOCATION, WARNING};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{HardwareType, Node};
use bessemer_domain::{CommandBody, ErrorCode, State, Subject};
use bessemer_proto::v1;
use prost_types::FieldMask;
use serde_json::{Value, json};

use self::fields::NODE;
use self::filter::Filter;
use self::instance::Association;
use self::settings::{Draft, setting};
use super::asked::RequestContext;
use super::body::Body;
use super::fault::Fault;
use super::patch::Patch;
use super::query::Query;
use super::resource::{Columns, Context};
use super::version::Microversion;
use super::{Shared, answer};
use crate::handlers::api::Freshness;
use crate::handlers::project::{is_seen, view};
use crate::handlers::reference::NodeReference;

/// The microversion that introduced child nodes.
const CHILDREN_SINCE: u16 = 83;

/// Below this version, a new node is `available`.
const ENROLL_SINCE: u16 = 11;

const RESET_INTERFACES_SINCE: u16 = 45;

/// The node that a path or a parameter names.
pub(super) fn reference(text: &str) -> Result<NodeReference, Fault> {
    Ok(text.parse()?)
}

/// Sets the fields at `paths` of the node to what they are in `spec`, for a request with this body.
async fn set_field(
    rest: &Shared,
    asked: &RequestContext,
    node: &str,
    body: &Body,
    paths: &[&str],
    spec: v1::NodeSpec,
) -> Result<StatusCode, Fault> {
    let message = v1::UpdateNodeRequest {
        command_id: asked.command_id(&body.0, ""),
        node: reference(node)?.to_string(),
        version: asked.expected_version(),
        name: String::new(),
        spec: Some(spec),
        update_mask: Some(FieldMask {
            paths: paths.iter().map(|path| (*path).to_owned()).collect(),
        }),
    };
    rest.api.update_node(&asked.requester(), message).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `GET /v1/nodes`
pub(super) async fn list(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    page(&rest, &asked, "nodes", pairs, None).await
}

/// `GET /v1/nodes/detail`
pub(super) async fn detail(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    page(&rest, &asked, "nodes/detail", pairs, None).await
}

/// `GET /v1/chassis/{chassis}/nodes`
pub(super) async fn of_chassis(
    rest: Shared,
    asked: RequestContext,
    Path(chassis): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let path = format!("chassis/{chassis}/nodes");
    page(&rest, &asked, &path, pairs, Some(("chassis_uuid".to_owned(), chassis))).await
}

async fn page(
    rest: &Shared,
    asked: &RequestContext,
    path: &str,
    pairs: Vec<(String, String)>,
    within: Option<(String, String)>,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs.iter().cloned().chain(within).collect());
    let listing = NODE.listing(&mut query, asked, path.ends_with("/detail"))?;
    let [instance, parent] =
        ["instance_uuid", "parent_node"].map(|name| query.peek(name).map(str::to_owned));
    let filter = Filter::try_new(&mut query, asked.version.0)?;
    query.finish()?;
    let state = rest.api.state(Freshness::Latest).await?;
    let context = Context { state: &state, asked };
    // The filter decides; these only spare it the other nodes.
    let candidates: Box<dyn Iterator<Item = &Arc<Node>>> = if let Some(instance) = instance {
        let allocation = instance.parse().ok().and_then(|id| state.allocation(id));
        Box::new(allocation.and_then(|it| state.shared_node(it.outcome.node()?)).into_iter())
    } else if let Some(parent) = parent {
        let children = parent.parse().into_iter().flat_map(|id| state.children_of(id));
        Box::new(children.filter_map(|child| state.shared_node(child.id)))
    } else {
        Box::new(state.nodes_of(asked.project(), listing.after().map(NodeId::new)))
    };
    let seen = candidates.filter(|node| is_seen(asked.project(), node)).map(|node| {
        match view(asked.project(), &state, node) {
            Cow::Borrowed(_) => Arc::clone(node),
            Cow::Owned(node) => Arc::new(node),
        }
    });
    let nodes = seen.filter(|node| filter.matches(node, &context));
    Ok(listing.page(nodes, &context, path, &pairs)?.answer(&rest.api.ledger))
}

/// `GET /v1/nodes/{node}`
pub(super) async fn show(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let columns = NODE.columns(&mut query, &asked)?;
    query.finish()?;
    let node = reference(&node)?;
    let look = |state: &State| {
        let context = Context { state, asked: &asked };
        Ok(shown(StatusCode::OK, node.find_for(asked.project(), state)?, &columns, &context))
    };
    rest.api.look(Freshness::Latest, look).await?
}

/// `GET /v1/nodes/{node}/children`
pub(super) async fn children(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    asked.version.has("children", CHILDREN_SINCE)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let parent = reference(&node)?.find(&state)?.id;
    let seen = state.children_of(parent).filter(|child| is_seen(asked.project(), child));
    let children: Vec<_> = seen.map(|child| child.id).collect();
    let href = asked.link(&format!("nodes?parent_node={parent}"));
    Ok(answer::ok(&json!({ "children": children, "links": { "href": href, "rel": "children" } })))
}

/// `POST /v1/nodes`
pub(super) async fn create(
    rest: Shared,
    asked: RequestContext,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Fault> {
    let mut fields = body.object()?;
    let id = match fields.remove("uuid") {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(id)) => id,
        Some(other) => return Err(Fault::bad_request(format!("uuid `{other}` is not a UUID"))),
    };
    let mut draft = Draft::default();
    // Null is the same as leaving a field out, in every version.
    for (field, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
        draft.set(field, setting(field, asked.version)?, value)?;
    }
    // A client that merely forgot the version header must not skip the cleaning of a real machine.
    let skips_enroll = asked.version.0 < ENROLL_SINCE
        && asked.project().is_none()
        && (draft.spec.driver == HardwareType::Fake.into_str()
            || Microversion::named(&headers).is_some());
    let instance =
        Association::between(&Value::Null, fields.get("instance_uuid").unwrap_or(&Value::Null))?;
    if let Some(instance) = &instance {
        rest.api
            .look(Freshness::Latest, |state| instance.check_unused(state, &asked, &body))
            .await??;
    }
    let message = v1::CreateNodeRequest {
        command_id: asked.command_id(&body.0, ""),
        id,
        name: draft.name,
        spec: Some(draft.spec),
        port_addresses: Vec::new(),
        has_system: false,
    };
    let created = rest.api.create_node(&asked.requester(), message).await?;
    let warnings = created.status.unwrap_or_default().order_warnings;
    let created = created.metadata.unwrap_or_default().id;
    let node: NodeId = created.parse()?;
    if skips_enroll {
        rest.api
            .submit(asked.caller(&body.0, "available")?, CommandBody::MakeAvailable { node })
            .await?;
    }
    if let Some(instance) = instance {
        instance.apply(&rest, &asked, &body, node).await?;
    }
    let location = asked.link(&format!("nodes/{created}"));
    let mut response = committed(&rest, &asked, &created, StatusCode::CREATED)?;
    answer::set(&mut response, LOCATION, &location);
    Ok(with_warnings(response, &warnings))
}

/// `PATCH /v1/nodes/{node}`
pub(super) async fn update(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
    body: Body,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let resets = query.take_flag("reset_interfaces")? == Some(true);
    query.finish()?;
    let (node, mut patch) = (reference(&node)?, Patch::read(body.json()?)?);
    let look = |state: &State| {
        let first = asked.first_outcome(state, &body.0, "")?;
        // The first attempt may have changed its name.
        let node = match first.as_ref().and_then(|first| first.subject.as_ref()) {
            Some(Subject::Node(id)) => NodeReference::Id(*id).find(state)?,
            Some(_) | None => node.find(state)?,
        };
        let before = patch::patchable(node, &Context { state, asked: &asked });
        // A partly applied first attempt has changed the node's version.
        let is_new = |part: &&str| matches!(asked.first_outcome(state, &body.0, part), Ok(None));
        let is_new = first.is_none() && patch::APART.iter().all(is_new);
        let expected = if is_new { asked.expected_version() } else { 0 };
        Ok::<_, Fault>((node.id, before, first.is_some(), expected))
    };
    let (id, before, is_begun, mut expected) = rest.api.look(Freshness::Latest, look).await??;
    if is_begun {
        patch = patch.of_fields(patch::APART);
    }
    let driver =
        interfaces::driver(before.get("driver").and_then(Value::as_str).unwrap_or_default())
            .to_owned();
    let was_fake = driver == HardwareType::Fake.into_str();
    let mut change = patch::apply(before, &patch, asked.version)?;
    if change.changes("spec.driver") && resets {
        change.reset_interfaces(&patch);
    } else if change.changes("spec.driver") && was_fake && asked.version.0 >= RESET_INTERFACES_SINCE
    {
        return Err(Fault::bad_request(
            "the node's `fake` interfaces do not fit another driver; add reset_interfaces=true",
        ));
    }
    rest.api.ledger.look(|state| change.precheck(state, &asked, &body, id, expected))?;
    let is_freed = change.is_freed();
    let mut warnings = Vec::new();
    if !change.mask.paths.is_empty() {
        let message = v1::UpdateNodeRequest {
            command_id: asked.command_id(&body.0, ""),
            node: id.to_string(),
            version: asked.expected_version(),
            name: change.name,
            spec: Some(change.spec),
            update_mask: Some(change.mask),
        };
        let updated = rest.api.update_node(&asked.requester(), message).await?;
        warnings = updated.status.unwrap_or_default().order_warnings;
        expected = 0;
    }
    if let Some(association) = change.association.take_if(|_| !is_freed) {
        association.apply(&rest, &asked, &body, id).await?;
        expected = 0;
    }
    if let Some(maintenance) = change.maintenance {
        let message = v1::SetNodeMaintenanceRequest {
            command_id: asked.command_id(&body.0, "maintenance"),
            node: id.to_string(),
            version: expected,
            maintenance,
            reason: String::new(),
        };
        rest.api.set_node_maintenance(&asked.requester(), message).await?;
    }
    if let Some(association) = change.association {
        association.apply(&rest, &asked, &body, id).await?;
    }
    Ok(with_warnings(committed(&rest, &asked, &id.to_string(), StatusCode::OK)?, &warnings))
}

/// Ironic's bodies have no field for warnings, so they go into headers, as those of Kubernetes do.
fn with_warnings(mut response: Response, warnings: &[String]) -> Response {
    // Proxies limit the size of headers.
    const CHARACTERS_MAX: usize = 1024;
    for warning in warnings {
        let is_plain = |it: &char| matches!(it, ' '..='~') && !"\"\\".contains(*it);
        let text: String = warning.chars().filter(is_plain).take(CHARACTERS_MAX).collect();
        if let Ok(value) = format!("299 - \"{text}\"").parse() {
            response.headers_mut().append(WARNING, value);
        }
    }
    response
}

/// `DELETE /v1/nodes/{node}`
pub(super) async fn delete(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<StatusCode, Fault> {
    let message = v1::DeleteNodeRequest {
        command_id: asked.command_id(&[], ""),
        node: reference(&node)?.to_string(),
        version: asked.expected_version(),
    };
    match rest.api.delete_node(&asked.requester(), message).await {
        Ok(_) => Ok(StatusCode::NO_CONTENT),
        Err(failure) => {
            let fault = Fault::from(failure);
            Err(fault.with_status(ErrorCode::IllegalTransition, StatusCode::CONFLICT))
        }
    }
}

/// `PUT /v1/nodes/{node}/maintenance`
pub(super) async fn set_maintenance(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    let reason = match body.optional_object()?.remove("reason") {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(reason)) => reason,
        Some(other) => return Err(Fault::bad_request(format!("reason `{other}` is not a string"))),
    };
    maintain(&rest, &asked, &node, &body, Some(reason)).await
}

/// `DELETE /v1/nodes/{node}/maintenance`
pub(super) async fn clear_maintenance(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    maintain(&rest, &asked, &node, &body, None).await
}

async fn maintain(
    rest: &Shared,
    asked: &RequestContext,
    node: &str,
    body: &Body,
    reason: Option<String>,
) -> Result<StatusCode, Fault> {
    let message = v1::SetNodeMaintenanceRequest {
        command_id: asked.command_id(&body.0, ""),
        node: reference(node)?.to_string(),
        version: asked.expected_version(),
        maintenance: reason.is_some(),
        reason: reason.unwrap_or_default(),
    };
    rest.api.set_node_maintenance(&asked.requester(), message).await?;
    Ok(StatusCode::ACCEPTED)
}

/// The node after a command that this member has applied.
fn committed(
    rest: &Shared,
    asked: &RequestContext,
    id: &str,
    status: StatusCode,
) -> Result<Response, Fault> {
    let columns = NODE.all(asked.version);
    let id: NodeId = id.parse()?;
    rest.api.ledger.look(|state: &State| {
        let node = NodeReference::Id(id).find(state)?;
        Ok(shown(status, node, &columns, &Context { state, asked }))
    })
}

fn shown(
    status: StatusCode,
    node: &Node,
    columns: &Columns<Node>,
    context: &Context<'_>,
) -> Response {
    let node = &*view(context.asked.project(), context.state, node);
    let mut response = NODE.answer(status, node, columns, context);
    answer::set(&mut response, ETAG, &format!("\"{}\"", node.version));
    response
}
