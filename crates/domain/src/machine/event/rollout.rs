//! A rollout's request as its events have it. These fields are published, and never change.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::deployment::DeploymentSpec;
use crate::model::ids::{CommandId, NodeName};
use crate::node::Verb;
use crate::order::{AllocationCondition, Content, DeployOptions, Part, Reset};
use crate::rollout::{HealthCheck, Limits, RolloutSpec, RolloutWork, Selection};

/// The request for a rollout. It is immutable; the machines are selected once, at the start.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RolloutSpec"))]
pub struct RecordedRollout {
    /// Unique among rollouts that have not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<NodeName>,
    /// `deploy`, `rebuild` for machines that hold a deployment, or `service` for runbooks.
    verb: Verb,
    /// The deployment for every machine. Unused with `service`.
    deployment: DeploymentSpec,
    /// The concurrency and failure limits.
    limits: Limits,
    /// The check that a machine must pass to count as done. Without one, `active` is enough.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    health_check: Option<HealthCheck>,
}

/// The rest of a rollout's request, and the content that its first node has resolved.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Terms"))]
#[serde(default)]
pub struct RecordedBinding {
    /// The parts of the previous deployment that a rebuild does not keep.
    reset: BTreeSet<Part>,
    /// Always null.
    replaces: Option<CommandId>,
    /// The bytes to deploy, as far as they are known.
    pub(crate) content: Content,
    /// Always null.
    expected: Option<String>,
    /// Why the user data or SSH keys will have no effect. It becomes a warning of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    first_boot_warning: Option<String>,
    /// `unallocated` if the rollout skips the nodes that have an allocation.
    #[serde(skip_serializing_if = "Option::is_none")]
    allocation: Option<AllocationCondition>,
    #[serde(flatten)]
    options: DeployOptions,
    /// Set for a rollout whose nodes a selector has chosen. It skips those that were set aside.
    #[serde(skip_serializing_if = "Option::is_none")]
    selection: Option<Selection>,
}

impl RecordedRollout {
    pub(crate) fn of(spec: &RolloutSpec) -> Self {
        Self {
            name: spec.name.clone(),
            verb: spec.verb(),
            deployment: spec.order().map_or_else(DeploymentSpec::noop, |order| order.spec.clone()),
            limits: spec.limits,
            health_check: spec.health_check.clone(),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "a rollout has no other verb")]
    pub(crate) fn into_spec(self) -> RolloutSpec {
        let Self { name, verb, deployment, limits, health_check } = self;
        let work = match verb {
            Verb::Service => RolloutWork::Runbooks,
            Verb::Rebuild => RolloutWork::Rebuild(deployment.into()),
            _ => RolloutWork::Deploy(deployment.into()),
        };
        RolloutSpec { name, limits, health_check, ..RolloutSpec::new(work) }
    }
}

impl RecordedBinding {
    pub(crate) fn of(spec: &RolloutSpec) -> Self {
        let allocation = spec.skips_allocated.then_some(AllocationCondition::Unallocated);
        let of_nodes = Self { allocation, selection: spec.selection, ..Self::default() };
        let Some(order) = spec.order() else { return of_nodes };
        Self {
            reset: order.reset.0.clone(),
            content: order.content.clone(),
            first_boot_warning: order.first_boot_warning.clone(),
            options: order.options,
            ..of_nodes
        }
    }

    pub(crate) fn apply_to(self, spec: &mut RolloutSpec) {
        spec.skips_allocated = self.allocation == Some(AllocationCondition::Unallocated);
        spec.selection = self.selection;
        if let Some(order) = spec.order_mut() {
            order.reset = Reset(self.reset);
            order.content = self.content;
            order.first_boot_warning = self.first_boot_warning;
            order.options = self.options;
        }
    }
}
