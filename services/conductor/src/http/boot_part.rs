//! The files of a `ramdisk` deployment, and the URLs from which a machine gets them.

use bessemer_domain::boot::BootInterface;
use bessemer_domain::boot::url_secrets::{Purpose, UrlSecrets};
use bessemer_domain::deployment::{Deployment, DeploymentSpec};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use strum::{IntoStaticStr, VariantArray};

/// A file that a machine boots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(crate) enum Part {
    Kernel,
    Ramdisk,
    #[strum(serialize = "boot.iso")]
    Iso,
}

impl Part {
    /// The URL that the deployment gives for this file.
    pub(crate) fn source(self, spec: &DeploymentSpec) -> Option<&str> {
        match self {
            Self::Kernel => Some(&spec.network_boot.as_ref()?.kernel),
            Self::Ramdisk => Some(&spec.network_boot.as_ref()?.ramdisk),
            Self::Iso => spec.boot_iso.as_deref(),
        }
    }

    /// The files that a conductor serves for this deployment to a machine with this boot interface.
    pub(crate) fn served(spec: &DeploymentSpec, boot: BootInterface) -> Vec<Self> {
        if boot == BootInterface::RedfishVirtualMedia && spec.network_boot.is_some() {
            return vec![Self::Iso];
        }
        Self::VARIANTS
            .iter()
            .copied()
            .filter(|part| part.source(spec).is_some_and(is_local))
            .collect()
    }

    /// The files of the node's own deploy ramdisk that a conductor serves, with their sources.
    pub(crate) fn of_agent(node: &Node) -> Vec<(Self, &str)> {
        let keys: &[_] = match node.spec.boot_interface() {
            BootInterface::Ipxe => {
                &[(Self::Kernel, "deploy_kernel"), (Self::Ramdisk, "deploy_ramdisk")]
            }
            BootInterface::RedfishVirtualMedia if node.spec.network_data.is_empty() => {
                &[(Self::Iso, "deploy_iso")]
            }
            _ => &[],
        };
        let named = keys
            .iter()
            .filter_map(|(part, key)| Some((*part, node.spec.driver_info.get(*key)?.as_str()?)));
        named.filter(|(_, source)| is_local(source)).collect()
    }

    pub(crate) fn agent_url(self, base: &str, node: NodeId, secrets: &UrlSecrets) -> String {
        format!("{base}/v1/boot-media/{node}/{}/{}", secrets.agent_token(), self.into_str())
    }

    /// The URL from which a machine gets this file: its source, or a path below `base`, the URL of
    /// a conductor.
    pub(crate) fn url(
        self,
        base: &str,
        node: NodeId,
        deployment: &Deployment,
        secrets: &UrlSecrets,
    ) -> String {
        let token = secrets.token(deployment.id, Purpose::BootMedia);
        match self.source(&deployment.spec).filter(|source| !is_local(source)) {
            Some(source) => source.to_owned(),
            None => format!("{base}/v1/boot-media/{node}/{token}/{}", self.into_str()),
        }
    }
}

fn is_local(source: &str) -> bool {
    source.starts_with("file://")
}
