//! Rollouts: one deployment for many machines, a few first, and never more at once than is allowed.
//!
//! A rollout has no driver. Whenever something happens to it or to one of its machines, the core decides in the same command
//! what follows: that a machine is done, that the next ones begin, that the rollout stops. So no process can lose its place,
//! and no two can begin a machine twice. Only a health check is somebody's work: that of the conductor which owns the node, or of
//! whoever calls back.

mod spec;

use std::sync::Arc;

use imbl::{OrdSet, Vector};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::Timestamp;
use crate::model::ids::{NodeId, PlanId, RolloutId};

pub use spec::{HealthCheck, HealthCheckKind, IN_FLIGHT_MAX, Limits, NODES_MAX, RolloutSpec};

/// A rollout and how far it is.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    /// Its identity.
    pub id: RolloutId,
    /// Count of its events.
    pub version: u64,
    /// As asked for.
    pub spec: Arc<RolloutSpec>,
    /// Whom it is about.
    pub plan: Arc<RolloutPlan>,
    /// Who asked for it: what it does is done in that name.
    pub created_by: String,
    /// When.
    pub created_at: Timestamp,
    /// When it last changed.
    pub updated_at: Timestamp,
    /// Whether it goes on.
    pub standing: Standing,
    /// Since when that is so.
    pub since: Timestamp,
    /// How many machines of the plan have had their turn.
    pub begun: usize,
    /// Those of them that have not ended.
    pub in_flight: OrdSet<NodeId>,
    /// Those that failed, in order.
    pub failures: Vector<NotDeployed>,
    /// Failures from before somebody had it go on: they stop it no more.
    pub pardoned: usize,
}

/// The machines of a rollout, chosen when it begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RolloutPlan {
    /// Those that take part, in the order of their turns.
    pub nodes: Vec<NodeId>,
    /// Those that were named and are not touched.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<NotDeployed>,
}

/// A machine that did not get the deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NotDeployed {
    /// Which.
    pub node: NodeId,
    /// Why.
    pub reason: String,
}

/// Whether a rollout goes on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "state", content = "reason", rename_all = "snake_case")]
pub enum Standing {
    /// Machines begin as others end.
    Running,
    /// Somebody holds it: what is in flight ends, and nothing begins.
    Paused,
    /// Too much has failed: the same, by itself.
    Stopped(String),
    /// Somebody ended it: nothing will begin any more.
    Aborted,
    /// Every machine has ended.
    Completed,
}

impl Standing {
    /// All of their names.
    pub const NAMES: [&'static str; 5] = ["running", "paused", "stopped", "aborted", "completed"];

    /// Its name.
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

    /// Whether nothing of it will ever begin again.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Aborted | Self::Completed)
    }
}

/// What can be asked of a rollout. Names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutVerb {
    /// Let what is in flight end, and begin nothing.
    Pause,
    /// Go on, whatever has failed so far.
    Resume,
    /// Begin nothing ever again.
    Abort,
}

impl RolloutVerb {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Abort => "abort",
        }
    }
}

/// How far one machine is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Its turn is to come.
    Pending,
    /// Its deployment goes on.
    Deploying,
    /// It is `active`, and has not passed its health check yet.
    Checking,
    /// It is done.
    Succeeded,
    /// It is not.
    Failed,
    /// It was named and is not touched.
    Skipped,
}

impl Stage {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Deploying => "deploying",
            Self::Checking => "checking",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
        }
    }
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
        }
    }

    /// The name if there is one, else the id.
    #[must_use]
    pub fn label(&self) -> String {
        self.spec.name.as_ref().map_or_else(|| self.id.to_string(), ToString::to_string)
    }

    /// How many machines are done.
    #[must_use]
    pub fn succeeded(&self) -> usize {
        self.begun - self.in_flight.len() - self.failures.len()
    }

    /// How many machines are still to have their turn.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.plan.nodes.len() - self.begun
    }

    /// The deployment that a machine gets from this rollout: a machine with another one was taken away from it.
    #[must_use]
    pub fn deployment_of(&self, node: NodeId) -> PlanId {
        PlanId::new(Uuid::new_v5(&self.id.as_uuid(), node.as_uuid().as_bytes()))
    }

    /// Whether the node's turn is still to come.
    pub(crate) fn is_pending(&self, node: NodeId) -> bool {
        !self.standing.is_final() && self.plan.nodes[self.begun..].contains(&node)
    }
}
