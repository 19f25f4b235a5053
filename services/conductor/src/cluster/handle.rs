//! The cluster as the rest of the conductor sees it: the state, the lease, and a way to propose.

use std::sync::Arc;

use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::process::lease::OwnLease;
use bessemer_domain::{CommandBody, Outcome, RequestError, Timestamp};
use tokio::sync::watch;
use tokio::time::Instant;

use super::epoch::Epoch;
use super::replica::Replica;

/// This conductor's name, and the id of this run of it.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) id: ConductorId,
    pub(crate) incarnation: Incarnation,
}

/// Appends commands to the ledger.
#[tonic::async_trait]
pub(crate) trait Proposer: Send + Sync {
    /// Returns the command's outcome. Retries for as long as the cluster is unreachable.
    async fn propose(&self, body: CommandBody) -> Outcome;

    /// The clock that timestamps commands.
    fn now(&self) -> Timestamp {
        bessemer_runtime::clock::now().into()
    }
}

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) own: Arc<Identity>,
    pub(crate) replica: Replica,
    pub(crate) lease: watch::Receiver<OwnLease>,
    pub(crate) proposer: Arc<dyn Proposer>,
}

impl Cluster {
    /// Proposes a command, and waits until the replica has its events.
    pub(crate) async fn propose(&self, body: CommandBody) -> Result<(), RequestError> {
        let accepted = self.proposer.propose(body).await?;
        self.replica.reached(accepted.revision).await;
        Ok(())
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.proposer.now()
    }

    /// The end of a request's time on the monotonic clock. Neither a step of the clock nor a ledger
    /// whose time is ahead changes how long the request may take.
    pub(crate) fn deadline(&self, since: Timestamp, until: Timestamp) -> Instant {
        Instant::now() + until.since(self.now().max(since))
    }

    /// Without the lease, other conductors may be working on this one's nodes.
    pub(crate) fn has_lease(&self) -> bool {
        self.lease.borrow().is_held(Instant::now().into_std())
    }

    /// Fails for a node with `observe_only`. Every change to a BMC or a switch passes this check.
    pub(crate) fn check_controlled(
        &self,
        node: NodeId,
    ) -> Result<(), bessemer_domain::RequestError> {
        self.replica.look(|state| state.node(node).map_or(Ok(()), |it| state.check_controlled(it)))
    }

    /// Waits for the lease, and never returns if the claim with `epoch` has ended. Call it right
    /// before each request that changes the machine.
    pub(crate) async fn entitled(&self, node: NodeId, epoch: Epoch) {
        // The sender lives as long as the conductor.
        self.lease.clone().wait_for(|lease| lease.is_held(Instant::now().into_std())).await.ok();
        let Identity { id, incarnation } = &*self.own;
        let is_held = self.replica.look(|state| {
            let claim = state.node(node).and_then(|node| node.claim.as_ref());
            claim.is_some_and(|it| Epoch(it.epoch) == epoch && it.is_held_by(id, *incarnation))
        });
        if !is_held {
            std::future::pending::<()>().await;
        }
    }

    /// Records an observation.
    pub(crate) async fn observe(
        &self,
        node: NodeId,
        epoch: Epoch,
        observation: Observation,
    ) -> Result<(), RequestError> {
        let body =
            CommandBody::Observe { node, epoch: epoch.0, observation: Box::new(observation) };
        self.propose(body).await
    }
}
