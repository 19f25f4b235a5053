//! Orders: requests to act on one machine.
//!
//! A front end parses what its caller has sent. For a deployment that is a [`DeployRequest`], in
//! which any part may be absent. `resolve` completes it from the node and its previous deployment.
//! The resulting [`Order`] is what a preview shows and the command carries. A rollout holds a
//! [`DeployOrder`], and completes it for each node by `State::complete_rebuild`, as
//! `resolve` does.

mod conditions;
mod content;
pub(crate) mod decide;
mod deploy;
mod expectation;
pub(crate) mod fold;
mod input;
pub mod operation;
mod private;
pub mod queries;
mod rebuild;
pub(crate) mod rules;

use serde::{Deserialize, Serialize};

use crate::bmc::{BootOnce, ManagementChange, PowerTarget};
use crate::model::ids::NodeId;
use crate::node::Verb;
use crate::plan::{RequestedStep, Step};

pub use self::conditions::{AllocationCondition, Conditions, PreviewCondition};
pub use self::content::Content;
pub use self::deploy::{DeployOptions, DeployOrder, DeployRequest, DeployVerb, Origin};
pub use self::expectation::{Expectation, PreviewedWork};
pub(crate) use self::expectation::{ExpectedDisks, ExpectedMachine, ExpectedOccupant};
pub use self::input::{DeploymentInput, InstallerInput, Source};
pub(crate) use self::private::{PRIVATE_PARTS, is_signed};
pub use self::rebuild::{Part, Reset};

/// An order for one machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Order {
    pub node: NodeId,
    pub action: Action,
    #[serde(default)]
    pub conditions: Conditions,
    /// For `manage`: the caller will provide the node again, so it does not count as withdrawn.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_offer: bool,
}

/// What an order does.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum Action {
    /// Take the machine under management; verifies its power control first.
    Manage,
    /// Inspect the hardware.
    Inspect,
    /// Adopt the machine with its running system, which is described as a deployment.
    Adopt(Box<DeployOrder>),
    /// Run these clean steps without making the node available.
    Clean(Vec<Step>),
    /// Clean the node and make it available.
    Provide,
    /// Deploy an available node.
    Deploy(Box<DeployOrder>),
    /// Check a deployment, clean a `manageable` node, and deploy it.
    ProvideAndDeploy(Box<DeployOrder>),
    /// Write an image to an `available` machine ahead of its deployment.
    Stage(Box<DeployOrder>),
    /// Replace the node's deployment.
    Rebuild(Box<DeployOrder>),
    /// Remove the deployment.
    Undeploy,
    /// Abort the operation in progress.
    Abort,
    /// Boot a rescue ramdisk for interactive login.
    Rescue {
        /// The crypt(3) hash for user `rescue`. The password itself is never stored.
        password_hash: String,
    },
    /// Leave rescue and boot the deployed system.
    Unrescue,
    /// Run these steps on a deployed machine, keeping its deployment.
    Service(Vec<RequestedStep>),
    /// Continue after a hold step.
    Unhold,
    /// Change the power.
    Power {
        target: PowerTarget,
        /// The timeout, or `None` for the default.
        limit_seconds: Option<u32>,
        /// A one-time boot device, or `None` for no override.
        boot_device: Option<BootOnce>,
    },
    /// Change the indicator LED, virtual media, boot mode or Secure Boot.
    Management(ManagementChange),
}

impl Order {
    /// An order without conditions.
    #[must_use]
    pub fn new(node: NodeId, action: Action) -> Self {
        Self { node, action, conditions: Conditions::default(), keeps_offer: false }
    }

    /// The order, for this version of the node only. `None` stands for any.
    #[must_use]
    pub const fn at_version(mut self, version: Option<u64>) -> Self {
        self.conditions.version = version;
        self
    }
}

impl Action {
    /// A power change with the default timeout.
    #[must_use]
    pub const fn power(target: PowerTarget) -> Self {
        Self::Power { target, limit_seconds: None, boot_device: None }
    }

    /// The verb of the table of provision states with which the action begins, if it has one.
    #[must_use]
    pub const fn verb(&self) -> Option<Verb> {
        Some(match self {
            Self::Manage => Verb::Manage,
            Self::Inspect => Verb::Inspect,
            Self::Adopt(_) => Verb::Adopt,
            Self::Clean(_) => Verb::Clean,
            Self::Provide | Self::ProvideAndDeploy(_) => Verb::Provide,
            Self::Deploy(_) => Verb::Deploy,
            Self::Rebuild(_) => Verb::Rebuild,
            Self::Undeploy => Verb::Undeploy,
            Self::Abort => Verb::Abort,
            Self::Rescue { .. } => Verb::Rescue,
            Self::Unrescue => Verb::Unrescue,
            Self::Service(_) => Verb::Service,
            Self::Unhold => Verb::Unhold,
            Self::Stage(_) | Self::Power { .. } | Self::Management(_) => return None,
        })
    }

    /// The deployment that the action gives the node.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "other actions bring none")]
    pub fn deployment(&self) -> Option<&DeployOrder> {
        match self {
            Self::Adopt(order)
            | Self::Deploy(order)
            | Self::ProvideAndDeploy(order)
            | Self::Stage(order)
            | Self::Rebuild(order) => Some(order),
            _ => None,
        }
    }

    /// [`Self::deployment`], to change it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other actions bring none")]
    pub fn deployment_mut(&mut self) -> Option<&mut DeployOrder> {
        match self {
            Self::Adopt(order)
            | Self::Deploy(order)
            | Self::ProvideAndDeploy(order)
            | Self::Stage(order)
            | Self::Rebuild(order) => Some(order),
            _ => None,
        }
    }
}
