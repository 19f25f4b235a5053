//! How an agent finds its node and the conductor that drives it.

use std::collections::BTreeSet;

use bessemer_domain::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::port::{LinkKey, MacAddress};
use bessemer_domain::{CommandBody, Invalid, Rejection, State};
use bessemer_proto::v1;
use bessemer_proto::v1::agent_lookup_service_server::AgentLookupService;
use bessemer_wire::Failure;
use sha2::{Digest, Sha256};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use crate::api::{Api, Freshness};
use crate::caller::Caller;

/// Most addresses of a machine that are looked at.
const ADDRESSES_MAX: usize = 256;

/// A token is 32 random bytes in hexadecimal.
const TOKEN_DIGITS: usize = 64;

#[tonic::async_trait]
impl AgentLookupService for Api {
    async fn lookup(
        &self,
        request: Request<v1::LookupRequest>,
    ) -> Result<Response<v1::LookupResponse>, Status> {
        let request = request.into_inner();
        let (state, node) = self.node_of_machine(&request).await?;
        let conductor_address = conductor_address(&state, &node)?;
        let token = self.bind(&state, &node, &request.token).await?;
        Ok(Response::new(v1::LookupResponse {
            node_id: node.id.to_string(),
            node_name: node.name.as_ref().map(ToString::to_string).unwrap_or_default(),
            token,
            conductor_address,
        }))
    }
}

impl Api {
    /// The node of a machine that calls, which is enrolled first where that is wanted, and the state that it was found in.
    pub(crate) async fn node_of_machine(
        &self,
        request: &v1::LookupRequest,
    ) -> Result<(State, Node), Failure> {
        let addresses = addresses(request);
        let mut state = self.state(Freshness::Latest).await?;
        let is_unknown = matches!(
            find(&state, request, &addresses),
            Err(Failure::Rejected(Rejection::NotFound { .. }))
        );
        if is_unknown && self.discover(request, &addresses).await? {
            state = self.state(Freshness::Latest).await?;
        }
        let node = find(&state, request, &addresses)?.clone();
        Ok((state, node))
    }

    /// The token with which the agent speaks for the node. A token that the agent presents becomes the one that is
    /// bound, so that a lookup whose answer was lost can be repeated; without one, it is drawn here.
    pub(crate) async fn bind(
        &self,
        state: &State,
        node: &Node,
        presented: &str,
    ) -> Result<String, Failure> {
        let held_digest = (!presented.is_empty()).then(|| digest(presented));
        let bound = node.agent.as_ref().map(|agent| &agent.token_digest);
        if bound.is_some() && bound == held_digest.as_ref() {
            return Ok(presented.to_owned());
        }
        let token = if is_token(presented) { presented.to_owned() } else { draw_token() };
        let body =
            CommandBody::BindAgent { node: node.id, token_digest: digest(&token), held_digest };
        let caller = Caller::once(format!("agent/{}", node.id));
        // Agents that are not wanted ask again for ever: what would be rejected stays out of the log.
        state.check(&caller.clone().command(body.clone()))?;
        self.propose(caller, body).await?;
        Ok(token)
    }
}

/// Those of the machine's Ethernet interfaces; others have addresses of other kinds.
fn addresses(request: &v1::LookupRequest) -> Vec<MacAddress> {
    let given = request.mac_addresses.iter().take(ADDRESSES_MAX);
    given.filter_map(|address| address.parse().ok()).collect()
}

/// The one node that has a port with one of the addresses, or else the system UUID.
fn find<'a>(
    state: &'a State,
    request: &v1::LookupRequest,
    addresses: &[MacAddress],
) -> Result<&'a Node, Failure> {
    if addresses.is_empty() && request.system_uuid.is_empty() {
        let given = request.mac_addresses.join(",");
        return Err(Invalid::new("mac_addresses", &given, "holds no MAC address").into());
    }
    let with = |address: &MacAddress| state.ports().find(&LinkKey::Address(*address));
    let ports = addresses.iter().filter_map(with);
    let mut nodes: BTreeSet<NodeId> = ports.map(|port| port.spec.node).collect();
    if nodes.is_empty() && !request.system_uuid.is_empty() {
        nodes.extend(state.nodes_by_system_uuid(&request.system_uuid).map(|node| node.id));
    }
    let mut found = nodes.iter().filter_map(|id| state.node(*id));
    match (found.next(), found.next()) {
        (Some(node), None) => Ok(node),
        (None, _) => Err(Failure::not_found("node", &described(addresses, request))),
        (Some(one), Some(other)) => {
            let reason = format!("belong to several nodes: {} and {}", one.label(), other.label());
            Err(Invalid::new("mac_addresses", &described(addresses, request), reason).into())
        }
    }
}

fn described(addresses: &[MacAddress], request: &v1::LookupRequest) -> String {
    let mut parts: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    if !request.system_uuid.is_empty() {
        parts.push(format!("system UUID {}", request.system_uuid));
    }
    parts.join(", ")
}

/// Where the conductor is reached that drives a node.
pub(crate) fn conductor_address(state: &State, node: &Node) -> Result<String, Failure> {
    state
        .owner(node)
        .and_then(|owner| state.conductor(owner))
        .map(|conductor| conductor.registration.address.clone())
        .ok_or_else(|| Failure::NoConductorOnline { node: node.label() })
}

/// Two random UUIDs: 244 random bits from the operating system.
fn draw_token() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

fn is_token(presented: &str) -> bool {
    presented.len() == TOKEN_DIGITS && presented.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}
