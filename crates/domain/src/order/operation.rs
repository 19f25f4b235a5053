//! Operations: accepted orders for a machine, and their results. The names are stored.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::bmc::{BootOnce, ManagementChange, PowerTarget};
use crate::model::ids::{CommandId, NodeId, RolloutId};
use crate::model::{Revision, Timestamp};
use crate::node::{ProvisionState, Verb};
use crate::order::{Part, PreviewedWork};
use crate::tenant::InheritedLabels;

/// The id of the order's command or, for a rollout's turn, of its deployment.
pub type OperationId = CommandId;

/// The action of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum OperationKind {
    /// A provision verb.
    Provision(Verb),
    /// A cleaning that leads into a deployment.
    ProvideAndDeploy,
    /// The writing of an image ahead of its deployment.
    Stage,
    /// A power request.
    Power {
        /// The action.
        target: PowerTarget,
        /// The device for this boot.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        boot_device: Option<BootOnce>,
    },
    /// A change of the indicator, the virtual media or a boot setting.
    Management(ManagementChange),
}

impl OperationKind {
    /// Whether the order moves the provision state, and is no single request to the BMC.
    #[must_use]
    pub const fn is_provisioning(&self) -> bool {
        matches!(self, Self::Provision(_) | Self::ProvideAndDeploy | Self::Stage)
    }
}

impl fmt::Display for OperationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Provision(verb) => verb.fmt(f),
            Self::ProvideAndDeploy => f.write_str("provide and deploy"),
            Self::Stage => f.write_str("stage"),
            Self::Power { target, .. } => write!(f, "power {target}"),
            Self::Management(ManagementChange::Indicator(_)) => f.write_str("set indicator"),
            Self::Management(ManagementChange::VirtualMedia(_)) => f.write_str("set virtual media"),
            Self::Management(ManagementChange::BootMode(_)) => f.write_str("set boot mode"),
            Self::Management(ManagementChange::SecureBoot(_)) => f.write_str("set secure boot"),
        }
    }
}

/// An accepted order. The events that follow it in its command have the deployment and the steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Order"))]
pub struct AcceptedOrder {
    /// The operation's id.
    pub id: OperationId,
    /// The action.
    pub kind: OperationKind,
    /// The rollout whose turn this is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutId>,
    /// The deployment that the order gives the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<CommandId>,
    /// The deployment of the system that the order may destroy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<CommandId>,
    /// The parts that a rebuild does not keep.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub reset: BTreeSet<Part>,
    /// The work that the order's preview has shown, if it is bound to one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previewed: Option<PreviewedWork>,
    /// Set if the order's sources are fetched with a project's rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rights: Option<SourceRights>,
    /// The labels of the order's deployment, if that inherits on a node that has changed hands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<InheritedLabels>,
}

/// The project that has named the sources of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SourceRights {
    /// The project.
    pub project: String,
    /// Whether a runbook or template of the site has named the order's firmware.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_site_firmware: bool,
    /// Whether the project has only repeated sources that an operator had named.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeats_site: bool,
}

/// The way in which an operation has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Ending {
    /// All of its work is done.
    Succeeded,
    /// A step or a request to the BMC has failed.
    Failed,
    /// `abort`, a restore, or the node's retirement or deletion has stopped it.
    Aborted,
    /// A later order has taken its place.
    Superseded,
}

/// The result of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OperationResult {
    /// The way in which it has ended.
    pub state: Ending,
    /// The stable reason of a failed step.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The cause, unless it has succeeded.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The operation that has aborted or superseded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<OperationId>,
}

impl OperationResult {
    pub(crate) fn new(state: Ending, message: impl Into<String>) -> Self {
        Self { state, reason: String::new(), message: message.into(), by: None }
    }
}

/// The end of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationEnd {
    /// The time of the end.
    pub at: Timestamp,
    /// The revision at which the node is as the operation has left it.
    pub revision: Revision,
    /// The node's state at that revision.
    pub provision_state: ProvisionState,
    /// The result.
    pub result: OperationResult,
}

/// An order, from its acceptance until some time after its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The order.
    pub order: AcceptedOrder,
    /// The node.
    pub node: NodeId,
    /// The caller.
    pub actor: String,
    /// The lessee that may see it, if any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub lessee: String,
    /// The time of the acceptance.
    pub started_at: Timestamp,
    /// The revision of the acceptance.
    pub revision: Revision,
    /// `None` while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<OperationEnd>,
}

impl Operation {
    /// The revision of its last change.
    #[must_use]
    pub fn last_revision(&self) -> Revision {
        self.end.as_ref().map_or(self.revision, |end| end.revision)
    }
}
