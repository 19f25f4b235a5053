//! Deployments: what is installed on a machine, and the system that results.
//!
//! A [`DeploymentSpec`] is checked once and never changes. The [`Deployment`] holds it with what is
//! derived from it, such as the prepared image. The system on the disks is recorded apart from both,
//! because it outlives a failed rebuild and an undeployment without cleaning. A rebuild inherits from
//! the deployment that it replaces.

mod config_drive;
mod container;
pub(crate) mod decide;
mod derived;
mod drive_secrets;
pub(crate) mod fold;
pub(crate) mod image;
mod installation;
mod interface;
mod partitions;
mod private_texts;
pub mod queries;
mod request;
pub mod rules;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::allocation::Member;
use crate::boot::KernelArguments;
use crate::model::Timestamp;
use crate::model::ids::CommandId;
use crate::plan::RequestedStep;

pub use self::config_drive::{CONFIG_DRIVE_BYTES_MAX, ConfigDrive, ConfigDriveFile};
pub use self::container::{
    AUTHORIZED_KEYS_BYTES_MAX, BootcOptions, INSTALL_LOG_BYTES_MAX, InstallReport, PinnedContainer,
    RootFilesystem,
};
pub use self::drive_secrets::{DriveHolder, DriveSlot, StoredRequest};
pub use self::image::{
    DiskFormat, HashAlgorithm, ImageChecksum, ImageDownloadSource, ImageInput, ImageSpec,
    ImageType, ResolvedImage, glance_image,
};
pub use self::installation::{
    INSTALLER_MESSAGE_CHARACTERS_MAX, InstallSource, Installation, InstallationInput,
    InstallerReport, InstallerStatus, KS_TEMPLATE_BYTES_MAX, KsTemplate, kickstart_disk,
    names_image_file,
};
pub use self::interface::DeployInterface;
pub use self::partitions::{Ephemeral, EphemeralFormat, PartitionInput, PartitionLayout};
pub use self::private_texts::{
    ChangeText, INJECTED_FILES, ReadText, change_private_map, change_private_property,
    change_private_value, kickstart_facts, read_private_map, read_private_property,
    read_private_value,
};
pub(crate) use self::request::check_boot_url;

/// A node's current or in-progress deployment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Deployment {
    /// The id of the command that requested it; in a rollout, derived from that id and the node.
    pub id: CommandId,
    /// The request, as resolved for this node.
    pub spec: DeploymentSpec,
    /// Whether the root device hints in `spec` come from the node's `properties`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hinted_by_node: bool,
    /// When it was requested.
    pub requested_at: Timestamp,
    /// The image, once the image cache has prepared it.
    pub image: Option<ResolvedImage>,
    /// The report on writing the disk, once it is written.
    pub write: Option<WriteReport>,
    /// The container, once its tag is resolved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<PinnedContainer>,
    /// The report on the container's installation, once it has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub install: Option<Box<InstallReport>>,
    /// The installer's kickstart template, once it is loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ks_template: Option<String>,
    /// The installer's latest report since the machine was booted into it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installer: Option<Box<InstallerReport>>,
    /// The addresses from which the deployed system reported in, if it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addresses: Option<Vec<std::net::IpAddr>>,
    /// A client's digest of the manifest that describes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest_digest: Option<String>,
    /// The name and address that it has as a member of a group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<Box<Member>>,
}

impl DeploymentSpec {
    /// The request that installs and describes nothing.
    pub(crate) fn noop() -> Self {
        Self {
            image: None,
            deploy_interface: DeployInterface::Noop,
            image_download_source: ImageDownloadSource::default(),
            config_drive: None,
            root_device: BTreeMap::new(),
            partitions: None,
            deploy_steps: Vec::new(),
            boot_iso: None,
            bootc: None,
            network_boot: None,
            installation: None,
            boot_timeout_seconds: None,
            has_exact_boot_timeout: false,
        }
    }
}

impl Deployment {
    /// A request for which no step has run.
    pub(crate) const fn new(id: CommandId, spec: DeploymentSpec, requested_at: Timestamp) -> Self {
        Self {
            id,
            spec,
            hinted_by_node: false,
            requested_at,
            image: None,
            write: None,
            container: None,
            install: None,
            ks_template: None,
            installer: None,
            addresses: None,
            manifest_digest: None,
            member: None,
        }
    }

    /// The request without the hints inherited from the node, so that repeating it uses the node's
    /// hints at that time.
    #[must_use]
    pub fn asked(&self) -> DeploymentSpec {
        let mut spec = self.spec.clone();
        if self.hinted_by_node {
            spec.root_device.clear();
        }
        spec
    }

    /// The status that the installer last reported; `None` before it has fetched its kickstart.
    #[must_use]
    pub fn installer_status(&self) -> Option<InstallerStatus> {
        self.installer.as_ref().map(|report| report.status)
    }

    /// The URL of its image, ISO, kernel or install tree.
    #[must_use]
    pub fn source(&self) -> Option<&str> {
        let spec = &self.spec;
        let boot =
            spec.network_boot.as_deref().or_else(|| spec.installation.as_ref().map(|it| &it.boot));
        let urls = [
            spec.image.as_ref().map(|it| &it.source),
            spec.boot_iso.as_ref(),
            boot.map(|it| &it.kernel).filter(|it| !it.is_empty()),
        ];
        let url = urls.into_iter().flatten().next().map(String::as_str);
        url.or_else(|| Some(spec.installation.as_ref()?.source.url()))
    }

    /// Whether this kickstart template says which disks it uses, and no hint overrides it. A site's
    /// template is for all nodes, so only its `ignoredisk` counts.
    pub(crate) fn leaves_disks_to(&self, template: &str) -> bool {
        let Some(installation) = &self.spec.installation else { return false };
        let is_own = installation.ks_template.is_some();
        self.spec.root_device.is_empty()
            && self::kickstart_facts(template).any(|it| is_own || it == "ignoredisk")
    }
}

/// A deployment request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeploymentSpec {
    /// The image to write to disk; `None` if there is none, as when the operator's steps write it.
    pub image: Option<ImageSpec>,
    /// How the deployment is installed.
    pub deploy_interface: DeployInterface,
    /// Where the agent downloads the image from.
    pub image_download_source: ImageDownloadSource,
    /// First-boot configuration for the deployed system.
    pub config_drive: Option<ConfigDrive>,
    /// Root device hints; empty leaves the choice to the agent.
    pub root_device: BTreeMap<String, String>,
    /// The disk's partition layout. Set if the image is a single file system (type `partition`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<PartitionLayout>,
    /// Steps of the agent's plug-ins, and overrides of the interface's built-in steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deploy_steps: Vec<RequestedStep>,
    /// URL of the ISO that the machine runs from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_iso: Option<String>,
    /// Options for the `bootc` container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootc: Option<BootcOptions>,
    /// The kernel and ramdisk that the machine boots over the network and runs from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_boot: Option<Box<KernelAndRamdisk>>,
    /// What `anaconda` installs, instead of an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installation: Option<Box<Installation>>,
    /// If set, the deployment ends only when the system has reported in, and fails if it has not
    /// after this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_timeout_seconds: Option<u32>,
    /// Whether a timeout of 1800 seconds was chosen, and so is not extended as the default is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_exact_boot_timeout: bool,
}

/// A kernel and its initial ramdisk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KernelAndRamdisk {
    /// URL of the kernel.
    pub kernel: String,
    /// URL of the ramdisk.
    pub ramdisk: String,
    /// Kernel command-line arguments.
    #[serde(default)]
    pub arguments: KernelArguments,
}

/// A report on writing an image to disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WriteReport {
    /// The target disk.
    pub device: String,
    /// Size of the raw image.
    pub image_bytes: u64,
    /// Bytes received, including retransmissions.
    pub wire_bytes: u64,
    /// Chunks that arrived damaged.
    pub refused_chunks: u64,
    /// Bytes that were already correct on the disk and were not sent again, whether from an earlier
    /// attempt or from the disk's previous content.
    pub resumed_bytes: u64,
    /// Time from the first to the last byte, in the last attempt.
    pub duration_milliseconds: u64,
    /// The agent's peak resident memory.
    pub agent_peak_rss_bytes: u64,
    /// UUID of the root file system, for an image of type `partition` whose file system has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_uuid: Option<String>,
}
