//! The request for a rollout: the deployment, the concurrency, and the stop conditions.

use serde::{Deserialize, Serialize};

use crate::deployment::check_boot_url;
use crate::model::Invalid;
use crate::model::ids::NodeName;
use crate::node::{Node, Verb};
use crate::order::DeployOrder;

/// The maximum number of machines in one rollout.
pub const NODES_MAX: usize = 10_000;

/// The maximum number of machines that a rollout may work on at once.
pub const IN_FLIGHT_MAX: u32 = 250;

/// The maximum timeout of a health check.
const HEALTH_LIMIT_SECONDS_MAX: u32 = 24 * 3600;

/// The request for a rollout. The machines are selected once, at the start.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RolloutSpec {
    /// Unique among rollouts that have not ended.
    pub name: Option<NodeName>,
    pub work: RolloutWork,
    /// The concurrency and failure limits.
    pub limits: Limits,
    /// The check that a machine must pass to count as done. Without one, `active` is enough.
    pub health_check: Option<HealthCheck>,
    /// Whether the nodes that have an allocation are left out.
    pub skips_allocated: bool,
    /// Set if a selector has chosen the nodes. The rollout then skips those that were set aside.
    pub selection: Option<Selection>,
}

/// What a rollout does to each machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutWork {
    Deploy(Box<DeployOrder>),
    /// Each turn completes the order from the node's previous deployment.
    Rebuild(Box<DeployOrder>),
    /// Each node runs the runbook that the rollout's schedule gives it.
    Runbooks,
}

/// What the selector of a rollout has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Selection {
    /// Whether it asks for protected nodes.
    pub includes_protected: bool,
}

/// The concurrency and failure limits of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Limits {
    /// The number of machines that must succeed before any other starts. A failure among them stops
    /// the rollout.
    pub canary: u32,
    /// The maximum number of machines in flight.
    pub max_in_flight: u32,
    /// The rollout stops once more than this percentage of its machines has failed.
    pub max_failed_percent: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self { canary: 1, max_in_flight: 20, max_failed_percent: 10 }
    }
}

/// The check that a deployed machine is healthy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HealthCheck {
    /// The kind of check.
    #[serde(flatten)]
    pub kind: HealthCheckKind,
    /// The timeout, counted from when the machine became `active`.
    pub limit_seconds: u32,
}

/// The source of a machine's health status. The names are stored: never rename or reuse one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthCheckKind {
    /// A URL of the deployed system, which the node's conductor requests. `{name}` and `{id}` are
    /// replaced by the node's name and id.
    Url(String),
    /// A program that the node's conductor runs, given as a file name in the conductor's own
    /// directory.
    Command(String),
    /// A client reports the result; the conductor does not poll.
    CallBack {},
}

impl RolloutSpec {
    /// A rollout of named nodes, with the default limits.
    #[must_use]
    pub fn new(work: RolloutWork) -> Self {
        let limits = Limits::default();
        Self {
            name: None,
            work,
            limits,
            health_check: None,
            skips_allocated: false,
            selection: None,
        }
    }

    /// The name of its work in the API.
    #[must_use]
    pub const fn verb(&self) -> Verb {
        match self.work {
            RolloutWork::Deploy(_) => Verb::Deploy,
            RolloutWork::Rebuild(_) => Verb::Rebuild,
            RolloutWork::Runbooks => Verb::Service,
        }
    }

    /// The deployment for every machine; `None` for runbooks.
    #[must_use]
    pub fn order(&self) -> Option<&DeployOrder> {
        match &self.work {
            RolloutWork::Deploy(order) | RolloutWork::Rebuild(order) => Some(order),
            RolloutWork::Runbooks => None,
        }
    }

    /// [`Self::order`], to change it.
    pub fn order_mut(&mut self) -> Option<&mut DeployOrder> {
        match &mut self.work {
            RolloutWork::Deploy(order) | RolloutWork::Rebuild(order) => Some(order),
            RolloutWork::Runbooks => None,
        }
    }

    /// The URL of its health check, if it has one.
    #[must_use]
    pub fn health_url(&self) -> Option<&String> {
        if let HealthCheckKind::Url(url) = &self.health_check.as_ref()?.kind {
            Some(url)
        } else {
            None
        }
    }

    /// [`Self::health_url`], to seal or open it.
    pub fn health_url_mut(&mut self) -> Option<&mut String> {
        if let HealthCheckKind::Url(url) = &mut self.health_check.as_mut()?.kind {
            Some(url)
        } else {
            None
        }
    }

    /// Whether a canary's boot report stands in for a health check.
    #[must_use]
    pub fn tests_boot(&self) -> bool {
        self.verb() == Verb::Rebuild && self.health_check.is_none() && self.limits.canary > 0
    }

    /// Whether the rollout runs runbooks, and deploys nothing.
    #[must_use]
    pub fn runs_runbooks(&self) -> bool {
        self.work == RolloutWork::Runbooks
    }

    /// Validates the fields that do not depend on the state.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from `spec`.
    pub fn check(&self) -> Result<(), Invalid> {
        self.limits.check()?;
        self.health_check.iter().try_for_each(HealthCheck::check)?;
        match self.order() {
            Some(order) => order.spec.check().map_err(|invalid| invalid.under("deployment")),
            None => Ok(()),
        }
    }
}

impl Limits {
    fn check(self) -> Result<(), Invalid> {
        let rules = [
            ("max_in_flight", self.max_in_flight, 1, IN_FLIGHT_MAX),
            ("max_failed_percent", self.max_failed_percent, 0, 100),
        ];
        let broken = rules.into_iter().find(|(_, value, min, max)| value < min || value > max);
        match broken {
            Some((field, value, min, max)) => {
                let reason = format!("is not between {min} and {max}");
                Err(Invalid::new(field, &value.to_string(), reason))
            }
            None => Ok(()),
        }
    }

    /// The number of failures that a rollout of `nodes` machines tolerates. A canary failure always
    /// stops it.
    #[must_use]
    pub const fn failures_allowed(self, nodes: usize) -> usize {
        nodes * self.max_failed_percent as usize / 100
    }

    /// The worst-case number of failures among `nodes` machines, by the time the rollout has
    /// stopped and those in flight have finished.
    #[must_use]
    pub fn failures_max(self, nodes: usize) -> usize {
        nodes.min(self.failures_allowed(nodes) + self.max_in_flight as usize)
    }
}

impl HealthCheck {
    fn check(&self) -> Result<(), Invalid> {
        let checked = match &self.kind {
            HealthCheckKind::Url(url) => check_boot_url("url", url),
            HealthCheckKind::Command(name) => check_command(name),
            HealthCheckKind::CallBack {} => Ok(()),
        };
        checked.map_err(|invalid| invalid.under("health_check"))?;
        if !(1..=HEALTH_LIMIT_SECONDS_MAX).contains(&self.limit_seconds) {
            let reason = format!("is not between 1 and {HEALTH_LIMIT_SECONDS_MAX}");
            let value = self.limit_seconds.to_string();
            return Err(Invalid::new("health_check.limit_seconds", &value, reason));
        }
        Ok(())
    }
}

/// Accepts only a plain file name, so that a client can run only the programs that the conductor's
/// operator provides.
fn check_command(name: &str) -> Result<(), Invalid> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || ['.', '_', '-'].contains(&it);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_plain) {
        let reason =
            "is not a plain file name: letters, digits, `_`, `-` and `.`, but no `.` first";
        return Err(Invalid::new("command", name, reason));
    }
    Ok(())
}

impl HealthCheckKind {
    /// The check for one node, with the URL's placeholders filled in.
    #[must_use]
    pub fn of(&self, node: &Node) -> Self {
        match self {
            Self::Url(url) => {
                let url = url.replace("{name}", &node.label());
                Self::Url(url.replace("{id}", &node.id.to_string()))
            }
            Self::Command(_) | Self::CallBack {} => self.clone(),
        }
    }

    /// The awaited event, worded to follow "waits for".
    pub(crate) fn awaited(&self) -> String {
        match self {
            Self::Url(url) => format!("{url} to answer"),
            Self::Command(name) => format!("health command `{name}` to succeed"),
            Self::CallBack {} => {
                "somebody to report by `rollout report` that it is healthy".to_owned()
            }
        }
    }
}
