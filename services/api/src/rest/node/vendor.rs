//! `…/vendor_passthru`: Redfish event subscriptions, which Metal3 manages through it.

use axum::extract::{Path, Query as Pairs};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bessemer_domain::RequestError;
use bessemer_proto::{message, v1};
use serde::Deserialize;
use serde_json::{Value, json};

use super::reference;
use crate::handlers::api::Freshness;
use crate::handlers::project;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::query::Query;
use crate::rest::{Shared, answer};

/// Each method's name, HTTP method and description.
const METHODS: [(&str, &str, &str); 4] = [
    ("create_subscription", "POST", "Creates an event subscription. Requires Destination."),
    ("delete_subscription", "DELETE", "Deletes an event subscription. Requires id."),
    ("get_all_subscriptions", "GET", "Lists the event subscriptions."),
    ("get_subscription", "GET", "Shows an event subscription. Requires id."),
];

/// The method for `bessemer node accept-machine`, which every hardware type has.
const ACCEPT_MACHINE: &str = "accept_machine";

/// `GET /v1/nodes/{node}/vendor_passthru/methods`
pub(in crate::rest) async fn methods(
    rest: Shared,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    let has_methods = reference(&node)?
        .find(&rest.api.state(Freshness::Latest).await?)?
        .spec
        .interface("vendor")
        .ends_with("redfish");
    let described = METHODS.iter().filter(|_| has_methods).map(|(name, verb, description)| {
        (*name, json!({"http_methods": [verb], "async": false, "description": description, "attach": false, "require_exclusive_lock": false}))
    });
    Ok(answer::ok(&described.collect::<Value>()))
}

/// `/v1/nodes/{node}/vendor_passthru?method=NAME`
pub(in crate::rest) async fn call(
    rest: Shared,
    asked: RequestContext,
    verb: Method,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
    body: Body,
) -> Result<Response, Fault> {
    let reference = reference(&node)?;
    reference.find(&rest.api.state(Freshness::Latest).await?)?;
    let mut query = Query::new(pairs);
    let method = query.take("method").unwrap_or_default();
    if method == ACCEPT_MACHINE && verb == Method::POST {
        return accept_machine(&rest, &asked, node, body).await;
    }
    if !METHODS.iter().any(|(name, its_verb, _)| *name == method && *its_verb == verb) {
        return Err(Fault::bad_request(format!(
            "there is no vendor method `{method}` for {verb}; see vendor_passthru/methods"
        )));
    }
    let mut arguments = body.optional_object()?;
    arguments.extend(query.take("id").map(|id| ("id".to_owned(), id.into())));
    Ok(match rest.api.call_vendor_method(asked.project(), &reference, method, arguments).await? {
        Value::Null => StatusCode::NO_CONTENT.into_response(),
        result => answer::ok(&result),
    })
}

async fn accept_machine(
    rest: &Shared,
    asked: &RequestContext,
    node: String,
    body: Body,
) -> Result<Response, Fault> {
    #[derive(Default, Deserialize)]
    #[serde(deny_unknown_fields, default)]
    struct Arguments {
        force: bool,
        port_addresses: Vec<String>,
    }
    if asked.project().is_some() {
        let state = rest.api.state(Freshness::Latest).await?;
        let node = reference(&node)?.find_for(asked.project(), &state)?;
        let reason = "that requires access to all nodes";
        return Err(RequestError::from(project::denied(
            asked.project(),
            "accept a machine for",
            node,
            reason,
        ))
        .into());
    }
    let Arguments { force, port_addresses } =
        serde_json::from_value(body.optional_object()?.into())
            .map_err(|error| Fault::bad_request(format!("{ACCEPT_MACHINE}: {error}")))?;
    let request = message!(v1::AcceptMachineRequest { node, force, port_addresses });
    rest.api.accept_machine(&asked.requester(), request).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
