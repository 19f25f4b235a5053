//! Deploy interfaces: how a deployment is installed on a machine.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

use crate::model::{Invalid, choice};

/// How a deployment is installed on the machine. The names are Ironic's, and are stored.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Default,
    Serialize,
    Deserialize,
    Display,
    IntoStaticStr,
    VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum DeployInterface {
    /// The agent writes an image.
    #[default]
    Direct,
    /// The agent runs the operator's steps, and nothing else writes the disk.
    CustomAgent,
    /// The machine runs from an ISO or a network-booted kernel; nothing is written to disk.
    Ramdisk,
    /// The operator's playbook connects over SSH to the machine, which runs the agent.
    Ansible,
    /// The agent runs a container, which installs itself.
    Bootc,
    /// The machine boots an installer that is configured by a kickstart.
    Anaconda,
    /// Nothing is deployed: the machine's software is managed externally.
    Noop,
    /// The interface is inferred from the request; the deployment records the inferred one.
    Autodetect,
    /// Nothing is deployed. Only for the hardware type `fake`.
    Fake,
}

impl DeployInterface {
    /// Whether an agent runs on the machine during a deployment.
    #[must_use]
    pub const fn runs_agent(self) -> bool {
        match self {
            Self::Direct | Self::CustomAgent | Self::Ansible | Self::Bootc => true,
            Self::Ramdisk | Self::Anaconda | Self::Noop | Self::Fake | Self::Autodetect => false,
        }
    }
}

impl FromStr for DeployInterface {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("deploy_interface", text)
    }
}
