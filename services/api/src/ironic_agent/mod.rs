//! ironic-python-agent in the place of ours, so that deploy ramdisks that exist keep working. It calls in by Ironic's REST API and is
//! told what to do over its own; to the conductor this member speaks for it as any agent does, so that steps, claims and take-overs
//! know nothing of it.
//!
//! Nothing of it is stored. Should this member die, the agent's next heartbeat reaches another one, which speaks for it from then on.

mod commands;
mod speaker;
mod work;

pub(crate) use self::work::described;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_domain::ids::NodeId;
use bessemer_domain::{Invalid, Rejection};
use bessemer_proto::v1;
use bessemer_runtime::tls::Transport;
use bessemer_wire::Failure;
use sha2::{Digest, Sha256};
use tokio::task::AbortHandle;

use self::commands::{Commands, Unusable};
use crate::api::{Api, Freshness};

/// How long the answer to an inventory waits for the conductor to record it; the agent gives up after 30 s.
const RECORD_LIMIT: Duration = Duration::from_secs(20);

/// How an agent says that it lives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    /// Where it takes commands.
    pub(crate) callback_url: String,
    /// What it was given when it looked up its node.
    pub(crate) agent_token: String,
    /// Its own certificate, PEM; none when it takes commands in the clear.
    pub(crate) agent_verify_ca: Option<String>,
}

/// The agents that this member speaks for.
#[derive(Debug)]
pub(crate) struct IronicAgents {
    transport: Transport,
    by_node: Mutex<HashMap<NodeId, (Heartbeat, AbortHandle)>>,
}

impl IronicAgents {
    /// Speaks to conductors by `transport`.
    pub(crate) fn new(transport: Transport) -> Self {
        Self { transport, by_node: Mutex::default() }
    }
}

impl Api {
    /// An agent tells what its machine is made of, before anything else. If the machine is being inspected, it is the node's agent from
    /// now on, and the conductor is told. Gives the node, and the agent's token.
    ///
    /// # Errors
    /// [`Failure`] when no node is inspected for the machine, or another agent was first.
    pub(crate) async fn hear_inventory(
        self: &Arc<Self>,
        machine: &v1::LookupRequest,
        inventory: v1::Inventory,
    ) -> Result<(NodeId, String), Failure> {
        let (state, node) = self.node_of_machine(machine).await?;
        // It tells so at every boot. For other work it looks up its node next, and must not find itself there before it.
        if !speaker::awaits_inventory(&node) {
            let (node, state) = (node.label(), node.provision.state);
            return Err(Rejection::AgentNotExpected { node, state }.into());
        }
        let token = self.bind(&state, &node, "").await?;
        let telling = speaker::tell_inventory(Arc::clone(self), node.id, token.clone(), inventory);
        let telling = tokio::spawn(self.stopping.clone().run_until_cancelled_owned(telling));
        // An agent that has its answer goes on, and its heartbeat would open a session without the inventory.
        tokio::time::timeout(RECORD_LIMIT, telling).await.ok();
        Ok((node.id, token))
    }

    /// An agent says that it lives. It is spoken for until it is silent, or no longer the node's.
    ///
    /// # Errors
    /// [`Failure`] when its token is not that of the node's agent, or nobody could command it.
    pub(crate) async fn hear(
        self: &Arc<Self>,
        node: NodeId,
        heartbeat: Heartbeat,
    ) -> Result<(), Failure> {
        let state = self.state(Freshness::Latest).await?;
        let known =
            state.node(node).ok_or_else(|| Failure::not_found("node", &node.to_string()))?;
        let digest = hex::encode(Sha256::digest(&heartbeat.agent_token));
        if known.agent.as_ref().is_none_or(|agent| agent.token_digest != digest) {
            return Err(Failure::SessionNotAdmitted { node: known.label() });
        }
        let mut by_node = self.ironic_agents.by_node.lock().unwrap_or_else(PoisonError::into_inner);
        by_node.retain(|_, (_, speaker)| !speaker.is_finished());
        if by_node.get(&node).is_some_and(|(before, _)| *before == heartbeat) {
            return Ok(());
        }
        let commands = Commands::new(&heartbeat)
            .map_err(|Unusable { field, value, reason }| Invalid::new(field, &value, reason))?;
        let speaking =
            speaker::speak(Arc::clone(self), node, heartbeat.agent_token.clone(), commands);
        let stopping = self.stopping.clone();
        let speaker = tokio::spawn(async move { stopping.run_until_cancelled(speaking).await });
        // An agent that was booted anew takes the place of the one before it.
        if let Some((_, before)) = by_node.insert(node, (heartbeat, speaker.abort_handle())) {
            before.abort();
        }
        Ok(())
    }
}
