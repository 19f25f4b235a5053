//! Confirms that a BMC still reports the node's machine, and that the node holds it.

use std::time::Duration;

use bessemer_domain::identity::rules::{completed_identity, describe_change, describe_unknown};
use bessemer_domain::identity::{Likeness, SystemIdentity, likeness};
use bessemer_domain::model::Topic;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::observation::Observation;
use bessemer_hardware::{Bmc, HardwareError, SystemInfo};
use futures::future::BoxFuture;

use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;

const REREADS: usize = 3;
const REREAD_DELAY: Duration = Duration::from_secs(1);

/// Why a BMC request was not sent, or failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BmcError {
    #[error(transparent)]
    Hardware(#[from] HardwareError),
    #[error("{0}")]
    MachineChanged(String),
    /// The BMC reports none of the recorded values.
    #[error("{0}")]
    Unidentified(String),
    /// As `Unidentified`, after the plan has confirmed the machine. A BMC that restarts does so.
    #[error("{0}")]
    IdentityLost(String),
    /// Another node holds the machine.
    #[error("{0}")]
    Duplicate(String),
    #[error("{0}")]
    WrongNetwork(String),
    #[error(transparent)]
    ObserveOnly(bessemer_domain::RequestError),
    #[error("the BMC is writing firmware: {0}")]
    Flashing(String),
    #[error("the BMC reports the machine as off, but its agent still answers")]
    StillRunning,
}

/// The time for which a replaced request that has timed out still holds up its successor.
const LATE_CHANGE_TIME: Duration = Duration::from_secs(20);

impl BmcError {
    /// Gives the BMC time to finish a change whose answer has timed out.
    pub(super) async fn await_late_change(&self) {
        if matches!(self, Self::Hardware(error) if error.is_unanswered()) {
            tokio::time::sleep(LATE_CHANGE_TIME).await;
        }
    }

    pub(crate) fn is_retryable(&self) -> bool {
        matches!(self, Self::Hardware(error) if error.is_retryable())
            || matches!(self, Self::Flashing(_) | Self::StillRunning)
    }
}

/// The treatment of a machine whose BMC reports no identity. Some do so while the host is off.
#[derive(Debug, Clone, Copy)]
pub(super) enum Unidentified {
    Refused,
    /// Such a machine has nothing that the call could stop.
    AcceptedIfOff,
    Accepted,
}

impl Unidentified {
    async fn accepts(self, bmc: &dyn Bmc) -> Result<bool, HardwareError> {
        match self {
            Self::Refused => Ok(false),
            Self::AcceptedIfOff => Ok(!bmc.is_on().await?),
            Self::Accepted => Ok(true),
        }
    }
}

/// The right to change a machine that was just confirmed. Every changing driver call takes one.
pub(super) struct Permit<'a> {
    cluster: &'a Cluster,
    node: NodeId,
    epoch: Epoch,
    is_confirmed: bool,
}

impl<'a> Permit<'a> {
    pub(super) async fn new(
        cluster: &'a Cluster,
        node: NodeId,
        epoch: Epoch,
        bmc: &dyn Bmc,
        unidentified: Unidentified,
    ) -> Result<Self, BmcError> {
        cluster.check_controlled(node).map_err(BmcError::ObserveOnly)?;
        cluster.entitled(node, epoch).await;
        let is_confirmed = match confirm_holder(cluster, node, epoch, bmc).await {
            Err(BmcError::Unidentified(_)) if unidentified.accepts(bmc).await? => false,
            confirmed => confirmed.map(|()| true)?,
        };
        Ok(Self { cluster, node, epoch, is_confirmed })
    }

    /// False if the BMC has reported no identity.
    pub(super) const fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Awaited before each request of the call.
    pub(super) fn entitled(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.cluster.entitled(self.node, self.epoch))
    }
}

pub(crate) fn identity_in(info: &SystemInfo) -> SystemIdentity {
    SystemIdentity::new(&info.uuid, &info.serials)
}

/// [`confirm`] comes first, because an identity that it records can make the node a duplicate.
pub(super) async fn confirm_holder(
    cluster: &Cluster,
    node: NodeId,
    epoch: Epoch,
    bmc: &dyn Bmc,
) -> Result<(), BmcError> {
    let confirmed = confirm(cluster, node, epoch, bmc).await;
    // The ledger refuses the steps of every duplicate.
    let duplicate = cluster.replica.look(|state| state.blocking_duplicate(node).cloned());
    duplicate.map_or(confirmed, |it| Err(BmcError::Duplicate(it.message)))
}

pub(super) async fn confirm(
    cluster: &Cluster,
    node: NodeId,
    epoch: Epoch,
    bmc: &dyn Bmc,
) -> Result<(), BmcError> {
    let recorded = cluster.replica.look(|state| Some(state.node(node)?.machine.identity.clone()));
    let recorded = recorded.unwrap_or_default();
    let mut seen = match bmc.identity().await {
        Ok(info) => identity_in(&info),
        Err(_) if recorded == SystemIdentity::default() => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    // Over IPMI, a value that could not be read looks as if the BMC had none.
    for _ in 0..REREADS {
        if seen != recorded && seen == SystemIdentity::default() {
            tokio::time::sleep(REREAD_DELAY).await;
            seen = identity_in(&bmc.identity().await?);
        }
    }
    compare(cluster, node, epoch, seen).await
}

/// Fails if `seen` is another machine. Records the difference, its end, or a first identity.
pub(crate) async fn compare(
    cluster: &Cluster,
    id: NodeId,
    epoch: Epoch,
    seen: SystemIdentity,
) -> Result<(), BmcError> {
    let state = cluster.replica.state();
    let Some(node) = state.node(id) else { return Ok(()) };
    let recorded = &node.machine.identity;
    let warning = || cluster.replica.look(|state| state.warnings(id).get(&Topic::Machine).cloned());
    let likeness = likeness(recorded, &seen);
    if likeness == Likeness::Unknown {
        return Err(BmcError::Unidentified(describe_unknown(node, &seen)));
    }
    let is_other = likeness != Likeness::Same;
    let is_new = completed_identity(recorded, seen.clone()) != *recorded;
    if is_other || is_new || warning().is_some() {
        // A conductor that has lost its claim sends no request anyway.
        cluster.observe(id, epoch, Observation::BmcIdentity(seen.clone())).await.ok();
    }
    if !is_other {
        return Ok(());
    }
    // The ledger's text can name a node outside of this conductor's share.
    let message =
        warning().unwrap_or_else(|| describe_change(&state, node, "BMC", recorded, &seen));
    Err(BmcError::MachineChanged(message))
}
