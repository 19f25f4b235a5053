//! The order to give a node a deployment, as a caller asks for it and as it is resolved.

use serde::{Deserialize, Serialize};

use super::{Content, DeploymentInput, Reset};
use crate::deployment::DeploymentSpec;
use crate::model::Invalid;
use crate::model::json::is_default;
use crate::tenant::InheritedLabels;

/// What a caller asks for.
#[derive(Debug, Clone, PartialEq)]
pub struct DeployRequest {
    pub verb: DeployVerb,
    /// `None` asks a rebuild to repeat the node's last request.
    pub input: Option<DeploymentInput>,
    pub reset: Reset,
    pub options: DeployOptions,
    pub origin: Origin,
    pub manifest_digest: Option<String>,
}

/// The actions that bring a deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeployVerb {
    Adopt,
    Deploy,
    /// Cleans the node first if it is `manageable`.
    ProvideAndDeploy,
    Rebuild,
    Stage,
}

/// Where the values of a request come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Origin {
    /// The caller has written them for this order.
    #[default]
    Caller,
    /// The node's `instance_info`. It describes a whole instance, and may be left over from an
    /// earlier order or tenant.
    Instance {
        /// Whether the config drive is from there too.
        has_its_drive: bool,
    },
}

/// The options that apply to one order, and that no rebuild inherits. The events of a rollout have
/// their names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeployOptions {
    /// Whether the config drive gets the `network_data` of each node.
    #[serde(skip_serializing_if = "is_default")]
    pub node_network_data: bool,
    /// Whether the deployed system is started by kexec where it can be.
    #[serde(skip_serializing_if = "is_default")]
    pub kexec: bool,
}

/// A deployment that is checked and complete.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DeployOrder {
    pub spec: DeploymentSpec,
    /// The bytes to deploy, as far as they are known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub content: Content,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reset: Reset,
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: DeployOptions,
    /// Why the user data or SSH keys will have no effect. It becomes a warning of the node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub first_boot_warning: Option<String>,
    /// The labels of what it has inherited, if the node has changed hands.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: Option<InheritedLabels>,
    /// Whether it is the instance that `instance_info` describes, and so can start a lease.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_instance: bool,
    /// Whether `spec` is the node's last request.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_repeat: bool,
    /// A client's digest of the manifest that describes it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub manifest_digest: Option<String>,
}

impl DeployRequest {
    /// A caller's own request, without options.
    #[must_use]
    pub fn new(verb: DeployVerb, input: Option<DeploymentInput>) -> Self {
        let (reset, options, origin) = Default::default();
        Self { verb, input, reset, options, origin, manifest_digest: None }
    }
}

impl DeployOptions {
    /// Refuses the options for an order that boots no new system.
    ///
    /// # Errors
    /// [`Invalid`] with this reason, for the first option that is set.
    pub fn check_unset(self, reason: &str) -> Result<(), Invalid> {
        let Self { node_network_data, kexec } = self;
        let options = [("node_network_data", node_network_data), ("kexec", kexec)];
        match options.into_iter().find(|(_, is_set)| *is_set) {
            Some((field, _)) => Err(Invalid::new(field, "true", reason)),
            None => Ok(()),
        }
    }
}

impl DeployOrder {
    /// A rebuild that is yet to be completed with the node's last request.
    #[must_use]
    pub fn repeat() -> Box<Self> {
        Box::new(Self { is_repeat: true, ..DeploymentSpec::noop().into() })
    }
}

impl From<DeploymentSpec> for DeployOrder {
    fn from(spec: DeploymentSpec) -> Self {
        Self {
            spec,
            content: Content::default(),
            reset: Reset::default(),
            options: DeployOptions::default(),
            first_boot_warning: None,
            labels: None,
            is_instance: false,
            is_repeat: false,
            manifest_digest: None,
        }
    }
}

impl From<DeploymentSpec> for Box<DeployOrder> {
    fn from(spec: DeploymentSpec) -> Self {
        Self::new(spec.into())
    }
}
