//! The endpoints for ironic-python-agent: lookup, heartbeat and inspection data.

use axum::extract::{Path, Query as Pairs};
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::ErrorCode;
use bessemer_domain::disk::queries::for_python_agent;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::plan::Step;
use bessemer_proto::v1;
use bessemer_wire::python_agent::node_json;
use serde_json::{Value, json};

use super::asked::RequestContext;
use super::body::Body;
use super::fault::Fault;
use super::node::inventory;
use super::query::Query;
use super::value::Fields;
use super::{Shared, answer};
use crate::handlers::python_agent::without_name;

/// The agent's heartbeat timeout. It bounds how long a new conductor waits for the agent after a
/// takeover.
const HEARTBEAT_SECONDS: u32 = 30;

/// Tells the agent to keep the token that it has.
const MASKED_TOKEN: &str = "******";

const HEARTBEAT_SINCE: u16 = 22;

/// The microversion from which an inventory gets the same response as a lookup.
const WELCOME_AFTER_INSPECTION_SINCE: u16 = 84;

/// `GET /v1/lookup`: returns the machine's node and the agent's token.
pub(super) async fn lookup(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let addresses = query.take("addresses").unwrap_or_default();
    let node_uuid = query.take("node_uuid");
    query.finish()?;
    let named: Option<NodeId> = node_uuid.as_deref().map(str::parse).transpose()?;
    let machine = machine(&rest, addresses.split(',').map(str::to_owned).collect(), node_uuid)?;
    let found = rest.api.lookup(&asked.requester(), machine).await;
    // An agent without root device hints repeats its lookup before it writes, without its token,
    // and retries a refused one for ten minutes.
    if found.as_ref().is_err_and(|it| it.is(ErrorCode::AgentAlreadyBound))
        && let Some(node) = named.filter(|node| is_writing_image(&rest, *node))
    {
        return Ok(answer::ok(&welcome(&rest, node, MASKED_TOKEN)));
    }
    let found = found.map_err(without_name)?;
    Ok(answer::ok(&welcome(&rest, found.node_id.parse()?, &found.token)))
}

fn is_writing_image(rest: &Shared, node: NodeId) -> bool {
    rest.api.ledger.look(|state| {
        let current = state.node(node).and_then(Node::current_step);
        current.is_some_and(|(_, _, planned)| planned.step == Step::WriteImage)
    })
}

/// Builds a lookup from the agent's MAC addresses and the node on its kernel command line.
fn machine(
    rest: &Shared,
    mut mac_addresses: Vec<String>,
    node_uuid: Option<String>,
) -> Result<v1::LookupRequest, Fault> {
    if let Some(id) = node_uuid {
        // Any of the node's ports will do.
        let id: NodeId = id.parse()?;
        rest.api.ledger.look(|state| {
            mac_addresses.extend(state.ports().of(id).map(|port| port.spec.address.to_string()));
        });
    }
    Ok(v1::LookupRequest { mac_addresses, ..v1::LookupRequest::default() })
}

/// The body of a lookup response.
fn welcome(rest: &Shared, node: NodeId, token: &str) -> Value {
    let config = json!({
        "heartbeat_timeout": HEARTBEAT_SECONDS,
        "agent_token": token,
        "agent_token_required": true,
    });
    let node = rest
        .api
        .ledger
        .look(|state| state.node(node).map(|it| node_json(&for_python_agent(state, it))));
    json!({ "node": node, "config": config })
}

/// `POST /v1/continue_inspection`. ironic-python-agent names no version, and is answered as
/// ironic-inspector did.
pub(super) async fn continue_inspection(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
    body: Body,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let node_uuid = query.take("node_uuid");
    query.finish()?;
    let Some(sent @ Value::Object(_)) = body.object()?.remove("inventory") else {
        return Err(Fault::bad_request(
            "inventory is required: enable the agent's collector `default`",
        ));
    };
    let inventory = inventory::read(&sent)?;
    let addresses = inventory.interfaces.iter().map(|it| it.mac_address.clone());
    let mut machine = machine(&rest, addresses.collect(), node_uuid)?;
    machine.serial_numbers.push(inventory.system_serial.clone());
    sent["system_vendor"]["system_uuid"]
        .as_str()
        .unwrap_or_default()
        .clone_into(&mut machine.system_uuid);
    let (node, token) = rest.api.relay_inventory(&machine, inventory).await?;
    let is_welcomed = asked.version.0 >= WELCOME_AFTER_INSPECTION_SINCE;
    let said = if is_welcomed { welcome(&rest, node, &token) } else { json!({ "uuid": node }) };
    Ok(answer::with(StatusCode::ACCEPTED, &said))
}

/// `POST /v1/heartbeat`, with the node in `node_ident`.
pub(super) async fn heartbeat_in_body(
    rest: Shared,
    asked: RequestContext,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("heartbeats", HEARTBEAT_SINCE)?;
    let node = Fields(body.object()?).text("node_ident")?;
    heartbeat(rest, Path(node), body).await
}

/// `POST /v1/heartbeat/{node}`
pub(super) async fn heartbeat(
    rest: Shared,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    let mut said = body.object()?;
    let mut text = |field: &str| match said.remove(field) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        // The value may be a secret.
        Some(_) => Err(Fault::bad_request(format!("{field} is not a string"))),
    };
    let heartbeat = v1::RelayHeartbeatRequest {
        node_id: node,
        callback_url: text("callback_url")?.unwrap_or_default(),
        agent_token: text("agent_token")?.unwrap_or_default(),
        agent_verify_ca: text("agent_verify_ca")?,
    };
    rest.api.relay_heartbeat(heartbeat).await?;
    Ok(StatusCode::ACCEPTED)
}
