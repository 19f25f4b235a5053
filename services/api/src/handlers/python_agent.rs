//! Relays the requests of ironic-python-agent to the conductor of its node. A member keeps nothing
//! about an agent, so any member can take any request.

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{ErrorKind, RequestError};
use bessemer_proto::v1;
use bessemer_wire::python_agent::awaits_inventory;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::lookup::{conductor_address, digest};
use crate::upstream::conductors;

impl Api {
    /// The URL of this member's REST API, for the agent's `ipa-api-url`.
    pub(crate) fn rest_url(&self) -> Option<String> {
        let listen = self.config.rest_listen?;
        if let Some(url) = &self.config.rest_public_endpoint {
            return Some(url.trim_end_matches('/').to_owned());
        }
        let scheme = self.transport.scheme();
        if !listen.ip().is_unspecified() {
            return Some(format!("{scheme}://{listen}"));
        }
        let own = self.config.members.iter().find(|it| it.id == self.config.member_id)?;
        Some(format!("{scheme}://{}:{}", own.address.rsplit_once(':')?.0, listen.port()))
    }

    /// Takes the inventory that an agent sends at every boot. If its node is being inspected, the
    /// agent becomes the node's. Returns the node and the agent's token.
    pub(crate) async fn relay_inventory(
        &self,
        machine: &v1::LookupRequest,
        inventory: v1::Inventory,
    ) -> Result<(NodeId, String), RequestError> {
        let (state, node) = self.node_of_machine(machine).await?;
        // For other work the agent's lookup follows, which a bound token would refuse.
        if !awaits_inventory(&node) {
            let (node, state) = (node.id.to_string(), node.provision.state);
            return Err(ErrorKind::AgentNotExpected { node, state }.into());
        }
        let address = conductor_address(&state, &node)?;
        let token = self.bind(&state, &node, "").await.map_err(without_name)?;
        let request = v1::RelayInventoryRequest {
            node_id: node.id.to_string(),
            agent_token: token.clone(),
            inventory: Some(inventory),
        };
        conductors::relay_inventory(&self.transport, &address, request).await?;
        Ok((node.id, token))
    }

    pub(crate) async fn relay_heartbeat(
        &self,
        heartbeat: v1::RelayHeartbeatRequest,
    ) -> Result<(), RequestError> {
        let id: NodeId = heartbeat.node_id.parse()?;
        let address = self.look(Freshness::Latest, |state| {
            let node =
                state.node(id).ok_or_else(|| RequestError::not_found("node", &id.to_string()))?;
            if node
                .agent
                .as_ref()
                .is_none_or(|agent| agent.token_digest != digest(&heartbeat.agent_token))
            {
                return Err(ErrorKind::SessionNotAdmitted { node: node.id.to_string() }.into());
            }
            conductor_address(state, node)
        });
        let address = address.await??;
        conductors::relay_heartbeat(&self.transport, &address, heartbeat).await
    }
}

/// The agent's REST routes need no login, so their errors must not name a node.
pub(crate) fn without_name(error: RequestError) -> RequestError {
    let node = "of this machine".to_owned();
    match error.kind() {
        &ErrorKind::AgentNotExpected { state, .. } => {
            ErrorKind::AgentNotExpected { node, state }.into()
        }
        ErrorKind::AgentAlreadyBound { .. } => ErrorKind::AgentAlreadyBound { node }.into(),
        _ => error,
    }
}
