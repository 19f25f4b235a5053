//! The terms of an order.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{Content, Expectation};
use crate::model::ids::{AllocationId, CommandId};
use crate::model::rollout::RolloutOptions;
use crate::model::tenure::InheritedLabels;
use crate::model::{Details, Invalid};

/// What an order is bound to.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Terms {
    /// The parts of the previous deployment that a rebuild does not keep.
    pub reset: BTreeSet<Part>,
    /// The deployment from which the request was completed, and which the node must still have.
    pub replaces: Option<CommandId>,
    /// The bytes to deploy, as far as they are known.
    pub content: Content,
    /// The facts of a preview as the caller gives them, until the member has confirmed them.
    pub expected: Option<String>,
    /// The values of the confirmed preview, which `decide` compares.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub expectation: Option<Expectation>,
    /// The reason for which the member could not confirm the preview. Such an
    /// order still goes to the log, so that a retry gets the outcome of the first attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub preview_refusal: Option<Invalid>,
    /// The cause of that refusal.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub preview_details: Option<Box<Details>>,
    /// Why the user data or SSH keys will have no effect. It becomes a warning of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_boot_warning: Option<String>,
    /// Whether an allocation may get only a node that its owner owns or leases.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub own_nodes_only: bool,
    /// The allocation that the node must have. A rollout skips the nodes that
    /// fail this condition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allocation: Option<AllocationCondition>,
    /// The caller's project. The order's sources are fetched with its rights.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub project: Option<String>,
    /// The labels of a deployment that the member has completed from older
    /// parts. Empty if it has inherited nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub labels: Option<InheritedLabels>,
    /// Whether an update only seals its values again, and so is no write.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(test, schemars(skip))]
    pub keeps_labels: bool,
    /// Whether the lease of a new or updated node ends with its deployment.
    /// False in an order to deploy that is not made from `instance_info`, and so starts no lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub automatic_lessee: Option<bool>,
    /// Whether the machine of a new node runs a system that is yet to be adopted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(test, schemars(skip))]
    pub has_system: bool,
    /// Whether the config drive gets the `network_data` of each node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub node_network_data: bool,
    /// Whether the deployed system is started by kexec where it can be.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub kexec: bool,
    /// Set for a rollout whose nodes a selector has chosen. It skips those that were set aside.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selection: Option<Selection>,
    /// The options of a new rollout. Its schedule records them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub rollout: Option<Box<RolloutOptions>>,
}

/// What the selector of a rollout has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Selection {
    /// Whether it asks for protected nodes.
    pub includes_protected: bool,
}

/// A condition on the allocation of an order's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum AllocationCondition {
    /// The node has no allocation.
    Unallocated,
    /// The node has this allocation.
    Is(AllocationId),
}

/// A part of a deployment that a rebuild keeps unless it is replaced or reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// The disk, and the root device hints of the request.
    RootDisk,
    /// The config drive.
    ConfigDrive,
    /// The additional deploy steps.
    DeploySteps,
    /// The partition sizes.
    Partitions,
    /// The wait for the boot report.
    BootWait,
    /// The deploy interface, the download source, and the options of bootc, anaconda and kernel.
    Options,
    /// The bytes that the image's source had.
    Content,
}

impl FromStr for Part {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let reason = "is not one of: root-disk, config-drive, deploy-steps, partitions, boot-wait, \
                      options, content";
        serde_json::from_value(name.into()).map_err(|_| Invalid::new("reset", name, reason))
    }
}

impl Terms {
    /// Whether a rebuild keeps this part.
    #[must_use]
    pub fn keeps(&self, part: Part) -> bool {
        !self.reset.contains(&part)
    }
}
