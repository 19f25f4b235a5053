//! Rollouts: one deployment for many machines, a few first, and never more at once than is allowed.
//!
//! A rollout has no driver. Whenever something happens to it or to one of its machines, the core decides in the same command
//! what follows: that a machine is done, that the next ones begin, that the rollout stops. So no process can lose its place,
//! and no two can begin a machine twice. Only a health check is somebody's work: that of the conductor which owns the node, or of
//! whoever calls back.

mod fold;
mod follow;
mod health;
mod spec;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdSet, Vector};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::effects::{self, WaitingOn};
use crate::ids::{NodeId, PlanId, RolloutId};
use crate::node::ProvisionState;
use crate::{State, Timestamp};

pub use health::{DueCheck, due_checks};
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

/// What must happen next for a rollout.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// This machine's turn has come.
    Begin(NodeId),
    /// It must go no further, for this reason.
    Stop(String),
    /// It has ended.
    Complete,
    /// Nothing, until something happens.
    Wait,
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

    /// What must happen next, once all that has ended is noted.
    pub(crate) fn next(&self, state: &State) -> Next {
        match (&self.standing, self.plan.nodes.get(self.begun)) {
            (Standing::Running | Standing::Paused, None) if self.in_flight.is_empty() => {
                Next::Complete
            }
            (Standing::Running, Some(node)) => match self.too_much_failed(state) {
                Some(reason) => Next::Stop(reason),
                None if self.room() > 0 && !state.is_held(*node) => Next::Begin(*node),
                None => Next::Wait,
            },
            (_, _) => Next::Wait,
        }
    }

    /// How many more may begin now. The canary comes alone; then no more are in flight than one above those that have succeeded:
    /// each wave may be twice the one before, up to the limit.
    fn room(&self) -> usize {
        let limits = self.spec.limits;
        let (canary, succeeded) = (limits.canary as usize, self.succeeded());
        let width = if succeeded < canary { canary - succeeded } else { succeeded + 1 };
        width.min(limits.max_in_flight as usize).saturating_sub(self.in_flight.len())
    }

    fn too_much_failed(&self, state: &State) -> Option<String> {
        let limits = self.spec.limits;
        let (failed, total) = (self.failures.len() - self.pardoned, self.plan.nodes.len());
        let newest = self.failures.last().filter(|_| failed > 0)?;
        let why = if self.succeeded() < limits.canary as usize {
            "the canary failed".to_owned()
        } else if failed > limits.failures_allowed(total) {
            let percent = limits.max_failed_percent;
            format!("{failed} of {total} nodes failed, more than {percent} %")
        } else {
            return None;
        };
        let node = state.node(newest.node);
        let node = node.map_or_else(|| newest.node.to_string(), |node| node.label());
        Some(format!("{why}; the last one, {node}: {}", newest.reason))
    }

    /// How the turn of a machine in flight has ended; none while it goes on.
    pub(crate) fn end_of(&self, state: &State, id: NodeId) -> Option<Result<(), String>> {
        use ProvisionState::{Active, DeployHold, Deploying, WaitCallBack};
        let Some(node) = state.node(id) else { return Some(Err("was deleted".to_owned())) };
        let held = node.deployment.as_ref().map(|deployment| deployment.id);
        if held != Some(self.deployment_of(id)) {
            return Some(Err("was taken: it was given something else to do".to_owned()));
        }
        let at = node.provision.state;
        if [Deploying, WaitCallBack, DeployHold].contains(&at) {
            None
        } else if at == Active {
            self.spec.health_check.is_none().then_some(Ok(()))
        } else {
            Some(Err(node.last_error.clone().unwrap_or_else(|| format!("is `{at}`"))))
        }
    }

    /// How far each machine is, and why it is not done where there is a reason.
    pub fn stages<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = (NodeId, Stage, &'a str)> {
        let failures: BTreeMap<_, _> =
            self.failures.iter().map(|failure| (failure.node, failure.reason.as_str())).collect();
        let taking_part = self.plan.nodes.iter().enumerate().map(move |(place, node)| {
            let (stage, reason) = match failures.get(node) {
                Some(reason) => (Stage::Failed, *reason),
                None if place >= self.begun => (Stage::Pending, ""),
                None if !self.in_flight.contains(node) => (Stage::Succeeded, ""),
                None if self.check_of(state, *node).is_some() => (Stage::Checking, ""),
                None => (Stage::Deploying, ""),
            };
            (*node, stage, reason)
        });
        let skipped = self.plan.skipped.iter();
        taking_part.chain(skipped.map(|it| (it.node, Stage::Skipped, it.reason.as_str())))
    }

    /// What it waits for; none once it has ended.
    #[must_use]
    pub fn waiting_on(&self, state: &State) -> Option<WaitingOn> {
        let Some(node) = self.in_flight.iter().find_map(|id| state.node(*id)) else {
            let what = if self.standing == Standing::Running {
                "the release of its nodes after a restore".to_owned()
            } else {
                format!("somebody to resume or abort it: it is {}", self.standing.as_str())
            };
            let waits = WaitingOn { what, since: self.since, until: None };
            return (!self.standing.is_final()).then_some(waits);
        };
        let (what, since, until) = match self.check_of(state, node.id) {
            Some(check) => (check.kind.awaited(), node.provision.since, Some(check.until)),
            None => match effects::waiting_on(state, node) {
                Some(waits) => (waits.what, waits.since, waits.until),
                None => ("its end".to_owned(), node.provision.since, None),
            },
        };
        let others = match self.in_flight.len() - 1 {
            0 => String::new(),
            others => format!(", and {others} others"),
        };
        let what = format!("node {}, which waits for {what}{others}", node.label());
        Some(WaitingOn { what, since, until })
    }

    /// Whether the node's turn is still to come.
    pub(crate) fn is_pending(&self, node: NodeId) -> bool {
        !self.standing.is_final() && self.plan.nodes[self.begun..].contains(&node)
    }
}
