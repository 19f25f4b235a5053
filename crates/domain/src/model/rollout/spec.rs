//! What is asked of a rollout: the deployment, how many machines at once, and when it stops.

use serde::{Deserialize, Serialize};

use crate::model::Invalid;
use crate::model::ids::NodeName;
use crate::model::node::{DeploymentSpec, Node, Verb, check_boot_url};

/// Most machines of one rollout.
pub const NODES_MAX: usize = 10_000;

/// Most machines that a rollout may work on at once.
pub const IN_FLIGHT_MAX: u32 = 250;

/// The longest that a machine may take until it is well.
const HEALTH_LIMIT_SECONDS_MAX: u32 = 24 * 3600;

/// A rollout as asked for. It stays as it is; the machines are chosen once, when it begins.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RolloutSpec {
    /// Unique among rollouts that have not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// `deploy`, or `rebuild` for machines that hold a deployment.
    pub verb: Verb,
    /// What every machine gets.
    pub deployment: DeploymentSpec,
    /// How far it may go at once.
    pub limits: Limits,
    /// What must be so before a machine counts as done; without it, `active` is enough.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_check: Option<HealthCheck>,
}

/// How many machines a rollout may work on at once, and may lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Limits {
    /// So many must succeed before any other begins. One that fails stops the rollout.
    pub canary: u32,
    /// Most machines in flight.
    pub max_in_flight: u32,
    /// The rollout stops once more than this part of its machines has failed, in percent.
    pub max_failed_percent: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self { canary: 1, max_in_flight: 20, max_failed_percent: 10 }
    }
}

/// How it is known that a machine is well.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HealthCheck {
    /// Who tells.
    #[serde(flatten)]
    pub kind: HealthCheckKind,
    /// How long a machine has for it, from when it became `active`.
    pub limit_seconds: u32,
}

/// Who tells that a machine is well. Names are stored: never rename or reuse one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthCheckKind {
    /// A page of the deployed system, which the node's conductor asks for. `{name}` and `{id}` in it stand for those of the node.
    Url(String),
    /// A program that the node's conductor runs, by the name of its file in the conductor's own directory.
    Command(String),
    /// Whoever knows, unasked.
    CallBack {},
}

impl RolloutSpec {
    /// Checks what needs no state.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from `spec`.
    pub fn check(&self) -> Result<(), Invalid> {
        if ![Verb::Deploy, Verb::Rebuild].contains(&self.verb) {
            return Err(Invalid::new("verb", self.verb.as_str(), "is neither deploy nor rebuild"));
        }
        self.limits.check()?;
        self.health_check.iter().try_for_each(HealthCheck::check)?;
        self.deployment.check().map_err(|invalid| invalid.under("deployment"))
    }
}

impl Limits {
    fn check(self) -> Result<(), Invalid> {
        let rules = [
            ("canary", self.canary, 1, u32::MAX),
            ("max_in_flight", self.max_in_flight, 1, IN_FLIGHT_MAX),
            ("max_failed_percent", self.max_failed_percent, 0, 100),
        ];
        let broken = rules.into_iter().find(|(_, value, min, max)| value < min || value > max);
        match broken {
            Some((field, value, min, u32::MAX)) => {
                Err(Invalid::new(field, &value.to_string(), format!("is less than {min}")))
            }
            Some((field, value, min, max)) => {
                let reason = format!("is not between {min} and {max}");
                Err(Invalid::new(field, &value.to_string(), reason))
            }
            None => Ok(()),
        }
    }

    /// Failures among so many machines that do not stop the rollout. Those of the canary always do.
    #[must_use]
    pub const fn failures_allowed(self, nodes: usize) -> usize {
        nodes * self.max_failed_percent as usize / 100
    }

    /// How many of so many machines can fail at the most, before the rollout has stopped and what was in flight has ended.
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

/// Whoever begins a rollout chooses among the programs of who runs the conductor, and reaches no other.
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
    /// The same for one node: a URL is that of its own system.
    pub(crate) fn of(&self, node: &Node) -> Self {
        match self {
            Self::Url(url) => {
                let url = url.replace("{name}", &node.label());
                Self::Url(url.replace("{id}", &node.id.to_string()))
            }
            Self::Command(_) | Self::CallBack {} => self.clone(),
        }
    }

    /// What is waited for, as a sentence goes on.
    pub(crate) fn awaited(&self) -> String {
        match self {
            Self::Url(url) => format!("{url} to answer"),
            Self::Command(name) => format!("health command `{name}` to succeed"),
            Self::CallBack {} => {
                "somebody to report by `rollout report` that it is well".to_owned()
            }
        }
    }
}
