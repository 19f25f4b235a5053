//! Rollouts: a deployment or a runbook for many machines, canaries first, with limited concurrency.
//!
//! No process drives a rollout. Whenever a command affects the rollout or one of its machines, the
//! core decides the consequences in that same command: a machine is done, the next ones start, or
//! the rollout stops. So no process can lose track of the progress, and no machine is started
//! twice. Only health checks run outside the core: on the conductor that owns the node, or in a
//! client that calls back.

pub(crate) mod decide;
mod fold;
pub mod queries;
pub mod rules;
mod schedule;
mod spec;

use std::sync::Arc;

use imbl::{OrdSet, Vector};
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;
use uuid::Uuid;

use crate::model::ids::{NodeId, PlanId, RolloutId};
use crate::model::{Cause, Invalid, RequestError, Timestamp};

pub use self::schedule::{Group, KeyLimit, RolloutOptions, Schedule, Turns};
pub use self::spec::{
    HealthCheck, HealthCheckKind, IN_FLIGHT_MAX, Limits, NODES_MAX, RolloutSpec, RolloutWork,
    Selection,
};

/// The reason for skipping a node that needs nothing. The text is stored format.
pub(crate) const NO_DRIFT: &str = "has no drift";

/// The start of the reason for skipping a node at a client's request. The text is stored format.
pub const ON_REQUEST: &str = "on request";

/// A rollout and its progress.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    /// The rollout's id.
    pub id: RolloutId,
    /// The number of events of this rollout.
    pub version: u64,
    /// The request.
    pub spec: Arc<RolloutSpec>,
    /// The selected machines.
    pub plan: Arc<RolloutPlan>,
    /// The caller that created the rollout. The rollout acts on this caller's behalf.
    pub created_by: String,
    /// The time of creation.
    pub created_at: Timestamp,
    /// The time of the last change.
    pub updated_at: Timestamp,
    /// The current state.
    pub standing: Standing,
    /// The time at which it entered this state.
    pub since: Timestamp,
    /// The number of machines of the plan that have been started.
    pub begun: usize,
    /// The started machines that have not finished.
    pub in_flight: OrdSet<NodeId>,
    /// The machines that failed, in order.
    pub failures: Vector<NotDeployed>,
    /// The number of failures before the last resume. They no longer count towards stopping the
    /// rollout.
    pub pardoned: usize,
    /// The schedule and its progress, if the rollout has runbooks, limits for keys or releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turns: Option<Turns>,
}

/// The machines of a rollout, chosen when it begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RolloutPlan {
    /// The participating machines: those that have started, in that order, and then the others.
    pub nodes: Vec<NodeId>,
    /// The machines that were requested but are skipped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<NotDeployed>,
}

impl RolloutPlan {
    /// Checks that there is something to do. A fleet that has no drift is a success.
    ///
    /// # Errors
    /// If all nodes are skipped for other reasons.
    pub fn check_not_empty(&self) -> Result<(), RequestError> {
        if !self.nodes.is_empty() {
            return Ok(());
        }
        let first = self.skipped.first().map_or("none was named", |skipped| &skipped.reason);
        let reason = format!("include no eligible node: {first}");
        let invalid = Invalid::new("nodes", "", reason);
        Err(RequestError::new(invalid, Cause::NotEnoughNodes))
    }
}

/// A machine that did not get the deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NotDeployed {
    /// The node.
    pub node: NodeId,
    /// The reason why it failed or was skipped.
    pub reason: String,
}

/// The state of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "state", content = "reason", rename_all = "snake_case")]
pub enum Standing {
    /// Machines start as others finish.
    Running,
    /// Paused by a caller: machines in flight finish, and no others start.
    Paused,
    /// Like `Paused`, but entered automatically after too many failures.
    Stopped(String),
    /// Aborted by a caller: no more machines will ever start.
    Aborted,
    /// Every machine has finished.
    Completed,
}

impl Standing {
    /// The names of all states.
    pub const NAMES: [&'static str; 5] = ["running", "paused", "stopped", "aborted", "completed"];

    /// The serialized name.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        let [running, paused, stopped, aborted, completed] = Self::NAMES;
        match self {
            Self::Running => running,
            Self::Paused => paused,
            Self::Stopped(_) => stopped,
            Self::Aborted => aborted,
            Self::Completed => completed,
        }
    }

    /// Whether the state is terminal: no more machines will ever start.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Aborted | Self::Completed)
    }
}

/// An operation on a rollout. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum RolloutVerb {
    /// Let the machines in flight finish, and start no others.
    Pause,
    /// Continue, disregarding the failures so far.
    Resume,
    /// Never start another machine.
    Abort,
}

/// The progress of one machine in a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Stage {
    /// The machine has not been started yet.
    Pending,
    /// The deployment is in progress.
    Deploying,
    /// The machine is `active`, and has not passed its health check yet.
    Checking,
    /// The machine is deployed and has passed its health check, if any.
    Succeeded,
    /// The deployment or the health check failed.
    Failed,
    /// The machine was requested but is skipped.
    Skipped,
}

impl Rollout {
    /// A rollout that has just begun.
    #[must_use]
    pub fn new(
        id: RolloutId,
        spec: RolloutSpec,
        plan: RolloutPlan,
        created_by: String,
        at: Timestamp,
    ) -> Self {
        Self {
            id,
            version: 1,
            spec: Arc::new(spec),
            plan: Arc::new(plan),
            created_by,
            created_at: at,
            updated_at: at,
            standing: Standing::Running,
            since: at,
            begun: 0,
            in_flight: OrdSet::new(),
            failures: Vector::new(),
            pardoned: 0,
            turns: None,
        }
    }

    /// The name if there is one, else the id.
    #[must_use]
    pub fn label(&self) -> String {
        self.spec.name.as_ref().map_or_else(|| self.id.to_string(), ToString::to_string)
    }

    /// The number of machines that have succeeded.
    #[must_use]
    pub fn succeeded(&self) -> usize {
        self.begun - self.in_flight.len() - self.failures.len()
    }

    /// The number of machines that have not been started.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.plan.nodes.len() - self.begun
    }

    /// The id of the deployment, or of a runbook's plan, that this rollout gives a node. A node
    /// with another is no longer under the rollout's control.
    #[must_use]
    pub fn deployment_of(&self, node: NodeId) -> PlanId {
        PlanId::new(Uuid::new_v5(&self.id.as_uuid(), node.as_uuid().as_bytes()))
    }

    /// The number of nodes that the caller has named, and that were skipped although they need the work.
    #[must_use]
    pub fn missed(&self) -> usize {
        if self.spec.selection.is_some() {
            return 0;
        }
        let reasons = self.plan.skipped.iter().map(|skipped| &skipped.reason);
        reasons.filter(|reason| *reason != NO_DRIFT && !reason.starts_with(ON_REQUEST)).count()
    }
}
