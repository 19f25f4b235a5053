//! `/v1/allocations`

use axum::extract::{Path, Query as Pairs};
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::Response;
use bessemer_domain::allocation::{Allocation, AllocationOutcome};
use bessemer_domain::{ErrorCode, State};
use bessemer_proto::v1;
use bessemer_wire::json as wire_json;
use serde_json::{Map, Value, json};

use super::asked::RequestContext;
use super::body::Body;
use super::fault::Fault;
use super::node::reference;
use super::patch::{Patch, retry_on_conflict};
use super::query::Query;
use super::resource::{Columns, Context, Field, Resource};
use super::shown::{FieldValue, optional, text, texts};
use super::value::{self, Fields};
use super::{Shared, answer};
use crate::handlers::allocation::find;
use crate::handlers::api::Freshness;
use crate::handlers::project::sees_allocation;

const SINCE: u16 = 52;
const UPDATE_SINCE: u16 = 57;
const BACKFILL_SINCE: u16 = 58;

const ALLOCATION: Resource<Allocation> =
    Resource::new("allocations", FIELDS, |allocation| allocation.id.to_string());

type F = Field<Allocation>;

const FIELDS: &[F] = &[
    F::new("uuid", SINCE, |it, _| FieldValue::Name(&it.id)).summary(),
    F::new("name", SINCE, |it, _| optional(it.spec.name.as_ref())).summary(),
    F::new("resource_class", SINCE, |it, _| text(&it.spec.resource_class)).summary(),
    F::new("state", SINCE, |it, _| it.outcome.into_str().into()).summary(),
    F::new("node_uuid", SINCE, |it, _| match &it.outcome {
        AllocationOutcome::Active(node) => FieldValue::Name(node),
        AllocationOutcome::Error(_) => FieldValue::Nothing,
    })
    .summary(),
    F::new("last_error", SINCE, |it, _| match &it.outcome {
        AllocationOutcome::Active(_) => FieldValue::Nothing,
        AllocationOutcome::Error(reason) => FieldValue::Text(reason),
    }),
    F::new("traits", SINCE, |it, _| texts(&it.spec.traits)).unsortable(),
    F::new("candidate_nodes", SINCE, |it, _| texts(&it.spec.candidate_nodes)).unsortable(),
    F::new("owner", 60, |it, _| text(&it.spec.owner)),
    F::new("extra", SINCE, |it, _| FieldValue::Object(&it.spec.extra)).unsortable(),
    F::new("created_at", SINCE, |it, _| FieldValue::At(it.created_at)),
    F::new("updated_at", SINCE, |it, _| (it.version > 1).then_some(it.updated_at).into()),
];

fn check(asked: &RequestContext) -> Result<(), Fault> {
    asked.require("allocations", SINCE)
}

/// `GET /v1/allocations`
pub(super) async fn list(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    check(&asked)?;
    let mut query = Query::new(pairs.clone());
    let is_detailed = pairs.iter().all(|(name, _)| name != "fields");
    let listing = ALLOCATION.listing(&mut query, &asked, is_detailed)?;
    let (class, wanted) = (query.take("resource_class"), query.take("state"));
    let (owner, node) = (query.take("owner"), query.take("node"));
    query.finish()?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = node.map(|node| Ok::<_, Fault>(reference(&node)?.find(&state)?.id)).transpose()?;
    let is_wanted = |it: &&Allocation| {
        sees_allocation(asked.project(), &state, it)
            && class.as_ref().is_none_or(|class| it.spec.resource_class == *class)
            && owner.as_ref().is_none_or(|owner| it.spec.owner == *owner)
            && wanted.as_ref().is_none_or(|wanted| it.outcome.into_str() == wanted)
    };
    let context = Context { state: &state, asked: &asked };
    let after = listing.after().map(Into::into);
    let allocations = state.listed_allocations(after, node, None).filter(is_wanted).cloned();
    let page = listing.page(allocations, &context, "allocations", &pairs)?;
    Ok(page.answer(&rest.api.ledger))
}

/// `GET /v1/allocations/{allocation}`
pub(super) async fn show(
    rest: Shared,
    asked: RequestContext,
    Path(allocation): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    check(&asked)?;
    let mut query = Query::new(pairs);
    let columns = ALLOCATION.columns(&mut query, &asked)?;
    query.finish()?;
    let state = rest.api.state(Freshness::Latest).await?;
    Ok(shown(StatusCode::OK, find(asked.project(), &state, &allocation)?, &columns, &state, &asked))
}

/// `GET /v1/nodes/{node}/allocation`
pub(super) async fn of_node(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    check(&asked)?;
    let columns = ALLOCATION.columns(&mut Query::new(pairs), &asked)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let found = reference(&node)?.find(&state).map_err(|failure| {
        Fault::from(failure)
            .with_status(ErrorCode::NodeNotFound, StatusCode::BAD_REQUEST)
            .after(&format!("Node {node} could not be found"))
    });
    let held = found?.allocation;
    let is_seen = |it: &&Allocation| sees_allocation(asked.project(), &state, it);
    let Some(allocation) = held.and_then(|id| state.allocation(id)).filter(is_seen) else {
        return Err(Fault::not_found(format!("node `{node}` has no allocation")));
    };
    Ok(shown(StatusCode::OK, allocation, &columns, &state, &asked))
}

/// `POST /v1/allocations`
pub(super) async fn create(
    rest: Shared,
    asked: RequestContext,
    body: Body,
) -> Result<Response, Fault> {
    check(&asked)?;
    let mut message = described(&asked, &body)?;
    if let Some(spec) = message
        .spec
        .as_mut()
        .filter(|spec| spec.resource_class.is_empty() && !message.node.is_empty())
    {
        let node = reference(&message.node)?;
        let class = |state: &State| {
            node.find_for(asked.project(), state).map(|node| node.spec.resource_class.clone())
        };
        spec.resource_class = rest.api.look(Freshness::Latest, class).await?.unwrap_or_default();
    }
    let created = rest.api.create_allocation(&asked.requester(), message).await?;
    let id = created.metadata.unwrap_or_default().id;
    let mut response = committed(&rest, &asked, &id, StatusCode::CREATED)?;
    answer::set(&mut response, LOCATION, &asked.link(&format!("allocations/{id}")));
    Ok(response)
}

/// `PATCH /v1/allocations/{allocation}`
pub(super) async fn update(
    rest: Shared,
    asked: RequestContext,
    Path(allocation): Path<String>,
    body: Body,
) -> Result<Response, Fault> {
    asked.require("changes of allocations", UPDATE_SINCE)?;
    let patch = Patch::read(body.json()?)?;
    if let Some(field) = patch.fields().find(|field| field != "name" && field != "extra") {
        let message =
            format!("`{field}` of an allocation cannot be changed; available: name, extra");
        return Err(Fault::bad_request(message));
    }
    let attempt = |part| update_once(&rest, &asked, &allocation, &patch, (&body.0, part));
    committed(&rest, &asked, &retry_on_conflict(attempt).await?, StatusCode::OK)
}

/// Patches the current allocation, unless this is a retry, and returns its id. The command id is
/// derived from `command`.
async fn update_once(
    rest: &Shared,
    asked: &RequestContext,
    allocation: &str,
    patch: &Patch,
    command: (&[u8], String),
) -> Result<String, Fault> {
    let (body, part) = command;
    let first = |state: &State| asked.first_outcome(state, body, &part);
    let first = rest.api.look(Freshness::Latest, first).await??;
    if let Some(id) = first.and_then(|first| first.subject?.uuid()) {
        return Ok(id.to_string());
    }
    let found = rest.api.ledger.look(|state| find(asked.project(), state, allocation).cloned())?;
    let before = [("name", json!(found.spec.name)), ("extra", found.spec.extra.into())];
    let after =
        Fields(patch.apply(Map::from_iter(before.map(|(it, value)| (it.to_owned(), value))))?);
    let message = v1::UpdateAllocationRequest {
        command_id: asked.command_id(body, &part),
        allocation: found.id.to_string(),
        version: found.version,
        name: after.text("name")?,
        extra: after.object("extra")?,
    };
    rest.api.update_allocation(&asked.requester(), message).await?;
    Ok(found.id.to_string())
}

/// The allocation after a command that this member has applied.
fn committed(
    rest: &Shared,
    asked: &RequestContext,
    id: &str,
    status: StatusCode,
) -> Result<Response, Fault> {
    let columns = ALLOCATION.all(asked.version);
    rest.api
        .ledger
        .look(|state| Ok(shown(status, find(asked.project(), state, id)?, &columns, state, asked)))
}

/// `DELETE /v1/allocations/{allocation}`
pub(super) async fn delete(
    rest: Shared,
    asked: RequestContext,
    Path(allocation): Path<String>,
) -> Result<StatusCode, Fault> {
    check(&asked)?;
    let command_id = asked.command_id(&[], "");
    let message = v1::DeleteAllocationRequest { command_id, allocation, group: String::new() };
    rest.api.delete_allocation(&asked.requester(), message).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `DELETE /v1/nodes/{node}/allocation`
pub(super) async fn delete_of_node(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<StatusCode, Fault> {
    asked.version.has("allocations", SINCE)?;
    let found = reference(&node)?;
    let look = |state: &State| {
        let first = asked.first_outcome(state, &[], "")?;
        Ok::<_, Fault>((first.is_some(), found.find(state)?.allocation))
    };
    let (is_repeat, held) = rest.api.look(Freshness::Latest, look).await??;
    if is_repeat {
        return Ok(StatusCode::NO_CONTENT);
    }
    let Some(allocation) = held else {
        return Err(Fault::not_found(format!("node `{node}` has no allocation")));
    };
    delete(rest, asked, Path(allocation.to_string())).await
}

/// The allocation that a body describes.
fn described(asked: &RequestContext, body: &Body) -> Result<v1::CreateAllocationRequest, Fault> {
    let mut message = v1::CreateAllocationRequest {
        command_id: asked.command_id(&body.0, ""),
        ..v1::CreateAllocationRequest::default()
    };
    let spec = message.spec.get_or_insert_default();
    for (field, value) in body.object()? {
        match (field.as_str(), value) {
            (_, Value::Null) => {}
            ("owner", _) if asked.version.0 < 60 => return Err(Fault::since("field `owner`", 60)),
            ("node", _) if asked.version.0 < BACKFILL_SINCE => {
                return Err(Fault::since("field `node`", BACKFILL_SINCE));
            }
            ("uuid", Value::String(id)) => message.id = id,
            ("name", Value::String(name)) => message.name = name,
            ("node", Value::String(node)) => message.node = node,
            ("resource_class", Value::String(class)) => spec.resource_class = class,
            ("owner", Value::String(owner)) => spec.owner = owner,
            ("extra", Value::Object(extra)) => spec.extra = Some(wire_json::to_proto(&extra)),
            ("traits", value) => spec.traits = value::texts("traits", &value)?,
            ("candidate_nodes", value) => {
                spec.candidate_nodes = value::texts("candidate_nodes", &value)?
            }
            (_, value) => {
                let message = format!("{field} `{value}` is not supported, or of another type");
                return Err(Fault::bad_request(message));
            }
        }
    }
    Ok(message)
}

fn shown(
    status: StatusCode,
    allocation: &Allocation,
    columns: &Columns<Allocation>,
    state: &State,
    asked: &RequestContext,
) -> Response {
    ALLOCATION.answer(status, allocation, columns, &Context { state, asked })
}
