//! Generic list, show, create, patch and delete handlers for spec-only resources.

use axum::extract::{Path, Query as Pairs};
use axum::http::header::LOCATION;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{NodeId, NodeName};
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::resource::{Edit, Resource as StoredResource, Spec};
use bessemer_domain::{CommandBody, ErrorCode, RequestError, State};
use bessemer_secrets::KeyRing;
use uuid::Uuid;

use super::asked::RequestContext;
use super::body::Body;
use super::fault::Fault;
use super::node::reference;
use super::patch::{Patch, retry_on_conflict};
use super::query::Query;
use super::resource::{Columns, Context, Resource, Settable};
use super::value::Fields;
use super::{Rest, Shared, answer};
use crate::handlers::api::Freshness;
use crate::handlers::project::{View, is_seen};
use crate::handlers::reference::new_id;
use crate::handlers::resource::{Kind, find};

/// The version from which ports can be listed by their group.
pub(super) const PORTS_OF_GROUP_SINCE: u16 = 24;

/// Transforms the writable fields.
pub(super) type Change<'a> = &'a (dyn Fn(JsonMap) -> Result<JsonMap, Fault> + Sync);

pub(super) type Item<C> = StoredResource<<C as Collection>::Spec>;

/// A list filter.
pub(super) type Test<C> = Box<dyn Fn(&<C as Collection>::Spec) -> bool>;

/// A collection's fields and their mapping to the domain.
pub(super) trait Collection: Sized + 'static {
    type Spec: Spec<Id: Send> + Send + 'static;
    type Message: 'static;
    const KIND: &'static Kind<Self::Spec, Self::Message>;
    const RESOURCE: &'static Resource<Item<Self>>;
    /// The microversion that introduced the collection.
    const SINCE: u16;

    /// Below that version, writes are refused with 405 and not with 404.
    const WRITES_ARE_405: bool = false;
    /// Whether a path can reference an item by name as well as by UUID.
    const HAS_NAMES: bool = true;

    /// Whether a project that has the item's node sees the item too.
    fn is_shown(_view: View<'_, '_>, _item: &Item<Self>) -> bool {
        true
    }

    /// Restores to a patched spec what was hidden from the caller.
    fn keep_hidden(_view: View<'_, '_>, _found: &Item<Self>, _patched: &mut Self::Spec) {}

    /// Opens the sealed values that a patch may send back, because a request cannot bring them sealed.
    fn open(_keys: Option<&KeyRing>, _stored: &mut Self::Spec) {}

    /// The command for a write that counts although it changes no value.
    fn repeated_write(_patch: &Patch, _item: &Item<Self>) -> Option<CommandBody> {
        None
    }

    /// Validates a new item against the request's microversion.
    fn check_new(_fields: &Fields, _asked: &RequestContext) -> Result<(), Fault> {
        Ok(())
    }

    /// Refuses an `update` or a `deletion` by the state of its node.
    fn check_change(_state: &State, _spec: &Self::Spec, _change: &str) -> Result<(), Fault> {
        Ok(())
    }

    /// Builds the spec from a client's fields. `found` is the current spec, in an update.
    fn spec(
        fields: &Fields,
        state: &State,
        found: Option<&Self::Spec>,
    ) -> Result<Self::Spec, Fault>;

    /// Finds the item that a path references.
    fn find<'a>(state: &'a State, reference: &str) -> Result<&'a Item<Self>, RequestError> {
        find((Self::KIND.all)(state), reference)
    }

    /// Builds the list filter from the collection's own query parameters.
    fn test(query: &mut Query, state: &State) -> Result<Test<Self>, Fault> {
        Ok(Box::new(of_node::<Self::Spec>(query, state)?))
    }
}

/// The node of an existing item, or the `node_uuid` of a new one.
pub(super) fn node_of<S: Spec>(
    fields: &Fields,
    state: &State,
    found: Option<&S>,
) -> Result<NodeId, Fault> {
    match found.and_then(Spec::node) {
        Some(node) => Ok(node),
        None => {
            let node = reference(&fields.text("node_uuid")?)?.find(state);
            Ok(node
                .map_err(|failure| {
                    Fault::from(failure)
                        .with_status(ErrorCode::NodeNotFound, StatusCode::BAD_REQUEST)
                })?
                .id)
        }
    }
}

/// Filters by the `node` or `node_uuid` parameter.
pub(super) fn of_node<S: Spec + 'static>(
    query: &mut Query,
    state: &State,
) -> Result<impl Fn(&S) -> bool + use<S>, Fault> {
    let by_uuid = query.take("node_uuid");
    let node = query.take("node").or(by_uuid);
    let node = node.map(|node| Ok::<_, Fault>(reference(&node)?.find(state)?.id)).transpose()?;
    Ok(move |spec: &S| node.is_none() || spec.node() == node)
}

/// A project-scoped caller sees only items that belong to the project's nodes.
fn is_seen_with_node<C: Collection>(asked: &RequestContext, state: &State, item: &Item<C>) -> bool {
    let Some(project) = asked.project() else { return true };
    let node = item.spec.node().and_then(|node| state.node(node));
    node.is_some_and(|node| {
        is_seen(Some(project), node) && C::is_shown(View::new(Some(project), state, node), item)
    })
}

fn find_seen<'a, C: Collection>(
    asked: &RequestContext,
    state: &'a State,
    reference: &str,
) -> Result<&'a Item<C>, RequestError> {
    let item =
        Some(C::find(state, reference)?).filter(|it| is_seen_with_node::<C>(asked, state, it));
    item.ok_or_else(|| RequestError::not_found(C::Spec::KIND, reference))
}

fn check_version<C: Collection>(asked: &RequestContext) -> Result<(), Fault> {
    if C::WRITES_ARE_405 {
        asked.require(C::RESOURCE.name, C::SINCE)
    } else {
        asked.version.has(C::RESOURCE.name, C::SINCE)
    }
}

/// Checks the microversion and the syntax of the reference.
fn check_path<C: Collection>(asked: &RequestContext, reference: &str) -> Result<(), Fault> {
    check_version::<C>(asked)?;
    let is_name = NodeName::try_new(reference).is_ok() || reference.parse::<MacAddress>().is_ok();
    if Uuid::parse_str(reference).is_ok() || (C::HAS_NAMES && is_name) {
        return Ok(());
    }
    Err(Fault::bad_request(format!(
        "`{reference}` is not a UUID{}",
        if C::HAS_NAMES { " or a name" } else { "" }
    )))
}

/// Ironic's clients recognize a duplicate by these words.
fn refused<C: Collection>(failure: RequestError) -> Fault {
    let is_duplicate = failure.is(ErrorCode::AlreadyExists);
    let fault = Fault::from(failure);
    if is_duplicate {
        fault.after(&format!("A {} like this already exists", C::Spec::KIND))
    } else {
        fault
    }
}

/// Rejects a field that clients cannot set.
fn check_settable<C: Collection>(
    asked: &RequestContext,
    name: &str,
    is_new: bool,
) -> Result<(), Fault> {
    let known = C::RESOURCE.fields.iter().find(|field| field.name == name);
    let may = |set: Settable| set == Settable::Always || (is_new && set == Settable::AtCreation);
    let Some(known) = known.filter(|field| may(field.set)) else {
        let message = format!("`{name}` is not a writable field of {}", C::RESOURCE.name);
        return Err(Fault::bad_request(message));
    };
    if known.since > asked.version.0 {
        return Err(Fault::since(&format!("field `{name}`"), known.since));
    }
    Ok(())
}

pub(super) async fn list<C: Collection>(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    page::<C>(&rest, &asked, C::RESOURCE.name, pairs, None).await
}

/// The list whose path ends in `detail`.
pub(super) async fn detail<C: Collection>(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    page::<C>(&rest, &asked, &format!("{}/detail", C::RESOURCE.name), pairs, None).await
}

/// The list under a node's path.
pub(super) async fn list_of_node<C: Collection>(
    rest: Shared,
    asked: RequestContext,
    uri: Uri,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let path = format!(
        "nodes/{node}/{}{}",
        C::RESOURCE.name,
        if uri.path().ends_with("/detail") { "/detail" } else { "" }
    );
    // The lists under a node came one version after port groups.
    asked.version.has(C::RESOURCE.name, C::SINCE + u16::from(C::RESOURCE.name == "portgroups"))?;
    page::<C>(&rest, &asked, &path, pairs, Some(("node", node))).await
}

/// A page of a list. `within` is the parameter that the path stands for.
pub(super) async fn page<C: Collection>(
    rest: &Rest,
    asked: &RequestContext,
    path: &str,
    pairs: Vec<(String, String)>,
    within: Option<(&str, String)>,
) -> Result<Response, Fault> {
    check_version::<C>(asked)?;
    let given = within.map(|(name, value)| (name.to_owned(), value));
    let mut query = Query::new(pairs.iter().cloned().chain(given).collect());
    if asked.version.0 < PORTS_OF_GROUP_SINCE && pairs.iter().any(|(name, _)| name == "portgroup") {
        return Err(Fault::since("parameter `portgroup`", PORTS_OF_GROUP_SINCE));
    }
    let listing = C::RESOURCE.listing(&mut query, asked, path.ends_with("/detail"))?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = only_node::<C>(&query, &state);
    let test = C::test(&mut query, &state)?;
    query.finish()?;
    let context = Context { state: &state, asked };
    let is_wanted = |it: &&Item<C>| test(&it.spec) && is_seen_with_node::<C>(asked, &state, it);
    let listed = (C::KIND.all)(&state).listed(node, listing.after().map(Into::into));
    Ok(listing
        .page(listed.filter(is_wanted).cloned(), &context, path, &pairs)?
        .answer(&rest.api.ledger))
}

/// The only node whose items can pass the query's filters, which check their own values. It is the nil
/// id if there is no such node.
fn only_node<C: Collection>(query: &Query, state: &State) -> Option<NodeId> {
    let node = if let Some(node) = query.peek("node").or_else(|| query.peek("node_uuid")) {
        reference(node).ok().and_then(|node| Some(node.find(state).ok()?.id))
    } else if let Some(group) = query.peek("portgroup") {
        find(state.portgroups(), group).ok().map(|group| group.spec.node)
    } else {
        let address = query.peek("address")?.parse::<MacAddress>().ok()?;
        let key = C::Spec::named(&address.to_string())?;
        (C::KIND.all)(state).find(&key).and_then(|item| item.spec.node())
    };
    Some(node.unwrap_or(NodeId::new(Uuid::nil())))
}

pub(super) async fn show<C: Collection>(
    rest: Shared,
    asked: RequestContext,
    Path(reference): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    check_path::<C>(&asked, &reference)?;
    let mut query = Query::new(pairs);
    let columns = C::RESOURCE.columns(&mut query, &asked)?;
    query.finish()?;
    let state = rest.api.state(Freshness::Latest).await?;
    shown::<C>(&asked, &state, &reference, &columns, StatusCode::OK)
}

pub(super) async fn create<C: Collection>(
    rest: Shared,
    asked: RequestContext,
    body: Body,
) -> Result<Response, Fault> {
    check_version::<C>(&asked)?;
    let mut fields = Fields(body.object()?);
    fields.0.keys().try_for_each(|field| check_settable::<C>(&asked, field, true))?;
    let id = new_id(&fields.text("uuid")?)?;
    fields.0.insert("uuid".to_owned(), id.to_string().into());
    C::check_new(&fields, &asked)?;
    let state = rest.api.state(Freshness::Latest).await?;
    if asked.project().is_some() {
        reference(&fields.text("node_uuid")?)?.find_for(asked.project(), &state)?;
    }
    let spec = C::spec(&fields, &state, None)?;
    let create = |_: &State| Ok(Edit::Create { id: id.into(), spec: Box::new(spec) });
    let id = C::KIND
        .edit(&rest.api, asked.caller(&body.0, "")?, create)
        .await
        .map_err(refused::<C>)?
        .to_string();
    let mut response = committed::<C>(&rest, &asked, &id, StatusCode::CREATED)?;
    answer::set(&mut response, LOCATION, &asked.link(&format!("{}/{id}", C::RESOURCE.name)));
    Ok(response)
}

pub(super) async fn update<C: Collection>(
    rest: Shared,
    asked: RequestContext,
    Path(reference): Path<String>,
    body: Body,
) -> Result<Response, Fault> {
    check_path::<C>(&asked, &reference)?;
    let patch = Patch::read(body.json()?)?;
    patch.fields().try_for_each(|field| check_settable::<C>(&asked, &field, false))?;
    let id = rewrite::<C>(&rest, &asked, &reference, &body, &|fields| patch.apply(fields)).await?;
    let repeated = rest.api.ledger.look(|state| {
        let item = (C::KIND.all)(state).get(id)?;
        C::repeated_write(&patch, item)
    });
    if let Some(write) = repeated {
        C::KIND.put(&rest.api, asked.caller(&body.0, "repeat")?, move |_| Ok((id, write))).await?;
    }
    committed::<C>(&rest, &asked, &id.to_string(), StatusCode::OK)
}

/// Applies `change` to a resource's fields, and retries on a concurrent update.
pub(super) async fn rewrite<C: Collection>(
    rest: &Rest,
    asked: &RequestContext,
    reference: &str,
    body: &Body,
    change: Change<'_>,
) -> Result<<C::Spec as Spec>::Id, Fault> {
    retry_on_conflict(|part| async move {
        rewrite_once::<C>(rest, asked, reference, change, (&body.0, &part)).await
    })
    .await
}

/// Changes the current resource, unless this is a retry. The command id is derived from `command`:
/// the body and the attempt.
async fn rewrite_once<C: Collection>(
    rest: &Rest,
    asked: &RequestContext,
    reference: &str,
    change: Change<'_>,
    command: (&[u8], &str),
) -> Result<<C::Spec as Spec>::Id, Fault> {
    let (body, part) = command;
    let first = |state: &State| asked.first_outcome(state, body, part);
    let first = rest.api.look(Freshness::Latest, first).await??;
    if let Some(id) = first.and_then(|first| first.subject?.uuid()) {
        return Ok(id.into());
    }
    let state = rest.api.state(Freshness::Any).await?;
    let found = &mut find_seen::<C>(asked, &state, reference)?.clone();
    C::open(asked.keys.as_ref(), &mut found.spec);
    C::check_change(&state, &found.spec, "update")?;
    let context = Context { state: &state, asked };
    // Include fields of later microversions, so that an older client preserves them.
    let settable = C::RESOURCE.fields.iter().filter(|field| field.set == Settable::Always);
    let before = settable.map(|it| (it.name.to_owned(), (it.show)(found, &context).into_value()));
    let mut spec = C::spec(&Fields(change(before.collect())?), &state, Some(&found.spec))?;
    if let Some(view) = spec.node().and_then(|it| context.view(it)) {
        C::keep_hidden(view, found, &mut spec);
    }
    if spec != found.spec {
        // Update only the version that the patch was applied to.
        let (id, expected_version) = (found.id, Some(found.version));
        let update = |_: &State| Ok(Edit::Update { id, expected_version, spec: Box::new(spec) });
        C::KIND.edit(&rest.api, asked.caller(body, part)?, update).await?;
    }
    Ok(found.id)
}

pub(super) async fn remove<C: Collection>(
    rest: Shared,
    asked: RequestContext,
    Path(reference): Path<String>,
) -> Result<StatusCode, Fault> {
    check_path::<C>(&asked, &reference)?;
    let check = |state: &State| {
        C::find(state, &reference)
            .map_or(Ok(()), |found| C::check_change(state, &found.spec, "deletion"))
    };
    rest.api.look(Freshness::Latest, check).await??;
    let delete = |state: &State| Ok(Edit::Delete { id: C::find(state, &reference)?.id });
    C::KIND.edit(&rest.api, asked.caller(&[], "")?, delete).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reads an item locally, after this member has applied a command.
fn committed<C: Collection>(
    rest: &Rest,
    asked: &RequestContext,
    id: &str,
    status: StatusCode,
) -> Result<Response, Fault> {
    let columns = C::RESOURCE.all(asked.version);
    rest.api.ledger.look(|state| shown::<C>(asked, state, id, &columns, status))
}

fn shown<C: Collection>(
    asked: &RequestContext,
    state: &State,
    reference: &str,
    columns: &Columns<Item<C>>,
    status: StatusCode,
) -> Result<Response, Fault> {
    let item = find_seen::<C>(asked, state, reference)?;
    let context = Context { state, asked };
    Ok(C::RESOURCE.answer(status, item, columns, &context))
}
