//! Deploy interfaces: how a deployment is installed on a machine.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::{Invalid, choice};

/// How a deployment is installed on the machine. The names are Ironic's, and are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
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
    /// All deploy interfaces.
    pub const ALL: &'static [Self] = &[
        Self::Direct,
        Self::CustomAgent,
        Self::Ramdisk,
        Self::Ansible,
        Self::Bootc,
        Self::Anaconda,
        Self::Noop,
        Self::Autodetect,
        Self::Fake,
    ];

    /// The stored name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Direct => "direct",
            Self::CustomAgent => "custom-agent",
            Self::Ramdisk => "ramdisk",
            Self::Ansible => "ansible",
            Self::Bootc => "bootc",
            Self::Anaconda => "anaconda",
            Self::Noop => "noop",
            Self::Fake => "fake",
            Self::Autodetect => "autodetect",
        }
    }

    /// Whether an agent runs on the machine during a deployment.
    #[must_use]
    pub const fn runs_agent(self) -> bool {
        match self {
            Self::Direct | Self::CustomAgent | Self::Ansible | Self::Bootc => true,
            Self::Ramdisk | Self::Anaconda | Self::Noop | Self::Fake | Self::Autodetect => false,
        }
    }
}

impl fmt::Display for DeployInterface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for DeployInterface {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("deploy_interface", text, Self::ALL, Self::as_str)
    }
}
