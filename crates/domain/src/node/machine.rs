//! The recorded facts about a node's physical machine: its identity and how its firmware boots.

use serde::{Deserialize, Serialize};

use super::{BootMode, SystemIdentity};

/// The recorded facts about a node's machine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    /// The identity that the BMC reported.
    pub identity: SystemIdentity,
    /// SHA-256 of the token in the virtual media of the last agent boot, in hexadecimal.
    pub boot_token_digest: Option<String>,
    /// The reason that an agent's lookup could not be resolved to this node. Cleared when an agent binds, a plan starts or the node is
    /// updated.
    pub lookup_conflict: Option<String>,
    /// The boot mode, if it is known.
    pub boot_mode: Option<BootMode>,
    /// Whether Secure Boot is enabled, if it is known.
    pub secure_boot: Option<bool>,
    /// Whether a deployment enabled Secure Boot, so that tear-down must disable it.
    pub secure_boot_by_deployment: bool,
}

impl Machine {
    pub(crate) fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}

/// The cause of a change of boot mode or Secure Boot. Operators' requests have events of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BootChangeCause {
    /// The BMC or the agent reported a value other than the recorded one.
    Observed,
    /// A conductor changed it for a deployment.
    Deployment,
}

/// A fact that a conductor reports about a machine. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum MachineFact {
    /// The identity that the BMC reports.
    Identity(SystemIdentity),
    /// SHA-256 of the token that the machine's virtual media is about to carry.
    BootToken(String),
    /// The boot mode.
    BootMode(BootMode, BootChangeCause),
    /// Whether Secure Boot is enabled.
    SecureBoot(bool, BootChangeCause),
}

impl MachineFact {
    /// Whether recording the fact would change `machine`.
    #[must_use]
    pub fn is_new_to(&self, machine: &Machine) -> bool {
        match self {
            Self::Identity(identity) => machine.identity != *identity,
            Self::BootToken(digest) => machine.boot_token_digest.as_ref() != Some(digest),
            Self::BootMode(mode, _) => machine.boot_mode != Some(*mode),
            Self::SecureBoot(enabled, _) => machine.secure_boot != Some(*enabled),
        }
    }
}
