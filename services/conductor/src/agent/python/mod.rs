//! The adapter for ironic-python-agent. Members relay its heartbeats here. For each agent the
//! adapter holds an ordinary agent session within this process, and turns its tasks into calls of
//! the agent's HTTP API.
//!
//! Nothing is stored. After a takeover, the agent's next heartbeat reaches the new conductor.

mod commands;
mod session;
mod work;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_proto::v1::python_agent_relay_service_server::PythonAgentRelayService;
use bessemer_proto::v1::{RelayHeartbeatRequest, RelayInventoryRequest, RelayResponse};
use bessemer_wire::to_status;
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status};

use self::commands::Commands;
use self::session::Host;
use super::sessions::Sessions;
use crate::http::config_drives::DriveSettings;

/// How long an inventory may take to be recorded; the agent gives up after 30 s.
const RECORD_TIMEOUT: Duration = Duration::from_secs(20);

/// An agent's last heartbeat, and the task that holds its session.
type Adapter = (RelayHeartbeatRequest, AbortOnDropHandle<()>);

pub(crate) struct PythonAgents {
    host: Arc<Host>,
    by_node: Mutex<HashMap<NodeId, Adapter>>,
}

impl PythonAgents {
    pub(crate) fn new(sessions: Sessions, drives: DriveSettings) -> Self {
        Self { host: Arc::new(Host { sessions, drives }), by_node: Mutex::default() }
    }
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl PythonAgentRelayService for PythonAgents {
    async fn relay_heartbeat(
        &self,
        request: Request<RelayHeartbeatRequest>,
    ) -> Result<Response<RelayResponse>, Status> {
        let heartbeat = request.into_inner();
        let node: NodeId = heartbeat.node_id.parse().map_err(to_status)?;
        let mut by_node = self.by_node.lock();
        by_node.retain(|_, (_, task)| !task.is_finished());
        if by_node.get(&node).is_none_or(|(last, _)| *last != heartbeat) {
            let commands = Commands::new(&heartbeat).map_err(to_status)?;
            let task =
                session::run(Arc::clone(&self.host), node, heartbeat.agent_token.clone(), commands);
            // This stops the adapter of an agent from an earlier boot.
            by_node.insert(node, (heartbeat, AbortOnDropHandle::new(tokio::spawn(task))));
        }
        Ok(Response::new(RelayResponse {}))
    }

    async fn relay_inventory(
        &self,
        request: Request<RelayInventoryRequest>,
    ) -> Result<Response<RelayResponse>, Status> {
        let RelayInventoryRequest { node_id, agent_token, inventory } = request.into_inner();
        let node: NodeId = node_id.parse().map_err(to_status)?;
        let report = session::report_inventory(
            Arc::clone(&self.host),
            node,
            agent_token,
            inventory.unwrap_or_default(),
        );
        // The response waits, or the agent's first heartbeat would open a session without the
        // inventory.
        tokio::time::timeout(RECORD_TIMEOUT, tokio::spawn(report)).await.ok();
        Ok(Response::new(RelayResponse {}))
    }
}
