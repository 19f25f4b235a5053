//! The provision verbs, with their arguments.

use serde::{Deserialize, Serialize};

use crate::model::node::{DeploymentSpec, RequestedStep, Step};

/// The verbs that move a node's provision state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum ProvisionVerb {
    /// Take the machine under management; verifies its power control first.
    Manage,
    /// Inspect the hardware.
    Inspect,
    /// Adopt the machine with its running system, which is described as a deployment.
    Adopt(Box<DeploymentSpec>),
    /// Run these clean steps without making the node available.
    Clean(Vec<Step>),
    /// Clean the node and make it available.
    Provide,
    /// Deploy an image.
    Deploy(Box<DeploymentSpec>),
    /// Redeploy the node; `None` repeats its current deployment.
    Rebuild(Option<Box<DeploymentSpec>>),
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
}
