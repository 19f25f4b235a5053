//! The options of a rollout beyond its spec, and the groups into which they divide its nodes.
//! The names are stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::IN_FLIGHT_MAX;
use crate::model::ids::NodeId;
use crate::model::{Invalid, Timestamp};
use crate::node::Node;
use crate::plan::cleaning::CLEAR_TPM;
use crate::plan::template::TemplateSpec;
use crate::plan::{Step, check_service_steps};
use crate::selector::NodeKey;

/// The most limits, and the most runbooks, of one rollout.
const ITEMS_MAX: usize = 32;

/// The options of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RolloutOptions {
    /// Copies of the runbooks to run in place of a deployment. A node runs the first that suits it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub runbooks: Vec<TemplateSpec>,
    /// Limits on the nodes that share a value of a key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub key_limits: Vec<KeyLimit>,
    /// Whether each node's turn waits until a client releases it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_release: bool,
    /// The time after which a waiting node is released all the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release_within_seconds: Option<u32>,
}

/// A limit for each value of a key, such as one machine in each rack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyLimit {
    /// The key. The nodes that lack it count as having the same value.
    pub key: NodeKey,
    /// The most nodes with one value that are waiting, in flight or failed.
    pub max: u32,
}

impl KeyLimit {
    /// At most `max` nodes for each value of `key`.
    #[must_use]
    pub const fn new(key: NodeKey, max: u32) -> Self {
        Self { key, max }
    }
}

impl RolloutOptions {
    /// The position of the node's runbook.
    #[must_use]
    pub fn runbook_of(&self, node: &Node) -> Option<usize> {
        self.runbooks.iter().position(|it| it.suits(&node.spec.traits))
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        for (field, count) in
            [("runbooks", self.runbooks.len()), ("key_limits", self.key_limits.len())]
        {
            if count > ITEMS_MAX {
                let reason = format!("are more than {ITEMS_MAX}");
                return Err(Invalid::new(field, &count.to_string(), reason));
            }
        }
        if let Some(it) = self.key_limits.iter().find(|it| !(1..=IN_FLIGHT_MAX).contains(&it.max)) {
            let reason = format!("needs a limit between 1 and {IN_FLIGHT_MAX}");
            return Err(Invalid::new("key_limits", &format!("{}={}", it.key, it.max), reason));
        }
        if let Some(seconds) = self.release_within_seconds.filter(|_| !self.waits_for_release) {
            let reason = "needs wait_for_release";
            return Err(Invalid::new("release_within_seconds", &seconds.to_string(), reason));
        }
        self.runbooks.iter().try_for_each(check_runbook)
    }
}

fn check_runbook(runbook: &TemplateSpec) -> Result<(), Invalid> {
    let refuse = |reason: String| Invalid::new("runbooks", runbook.name.as_str(), reason);
    let destroys = |name: &&str| {
        Step::clean_step(name).is_ok() || [CLEAR_TPM, "raid.apply_configuration"].contains(name)
    };
    if let Some(step) = runbook.steps.iter().map(|it| it.step.as_str()).find(destroys) {
        return Err(refuse(format!(
            "has the step `{step}`, which can destroy data, and a rollout erases nothing; use a \
             runbook without it"
        )));
    }
    check_service_steps("steps", &runbook.steps).map_err(|it| refuse(format!("is invalid: {it}")))
}

/// A rollout's options, and the group of each node as it was when the rollout began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Schedule {
    /// The request.
    pub options: RolloutOptions,
    /// The distinct groups.
    pub groups: Vec<Group>,
    /// The position of each node's group.
    pub nodes: BTreeMap<NodeId, usize>,
    /// The nodes that had no drift. Their firmware is read again before they are skipped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unread: BTreeSet<NodeId>,
}

/// Nodes that the rollout treats alike.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Group {
    /// The position of their runbook, if the rollout has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runbook: Option<usize>,
    /// Groups with the same number share their canaries.
    pub canary: usize,
    /// For each value that they have: the position of its limit, and a number for the value. The
    /// value itself may be a secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<(usize, usize)>,
}

impl Schedule {
    pub(crate) fn group_of(&self, node: NodeId) -> Option<&Group> {
        self.groups.get(*self.nodes.get(&node)?)
    }

    /// The most nodes that the limits for keys let be busy or failed; `None` if there are none.
    #[must_use]
    pub fn capacity(&self) -> Option<usize> {
        let values: BTreeSet<_> = self.groups.iter().flat_map(|it| &it.values).collect();
        let places = |(index, limit): (usize, &KeyLimit)| {
            values.iter().filter(|it| it.0 == index).count() * limit.max as usize
        };
        self.options.key_limits.iter().enumerate().map(places).min()
    }

    /// The node's runbook, if the rollout has any.
    #[must_use]
    pub fn runbook_of(&self, node: NodeId) -> Option<&TemplateSpec> {
        self.options.runbooks.get(self.group_of(node)?.runbook?)
    }
}

/// The progress of a rollout that has a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turns {
    /// The schedule.
    pub schedule: Arc<Schedule>,
    /// The pending nodes whose turn has come. They count as in flight for every limit.
    pub waiting: OrdSet<NodeId>,
    /// The nodes that a client has released.
    pub released: OrdSet<NodeId>,
    /// The failed nodes that no longer count for the limits.
    pub dismissed: OrdSet<NodeId>,
    /// The pending nodes that wait for a reading of their firmware.
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub unread: OrdSet<NodeId>,
    /// The time at which each node that awaits its release gets it all the same.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub release_by: OrdMap<NodeId, Timestamp>,
}

impl Turns {
    /// The progress at the start.
    #[must_use]
    pub fn new(schedule: Arc<Schedule>) -> Self {
        let unread = schedule.unread.iter().copied().collect();
        let none = OrdSet::new;
        Self {
            schedule,
            waiting: none(),
            released: none(),
            dismissed: none(),
            unread,
            release_by: OrdMap::new(),
        }
    }

    /// Whether the node's turn has come, and no client has released it yet.
    #[must_use]
    pub fn awaits_release(&self, node: NodeId) -> bool {
        self.waiting.contains(&node) && !self.released.contains(&node)
    }
}
