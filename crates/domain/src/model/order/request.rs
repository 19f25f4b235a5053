//! What a deployment request boots or writes, before it is checked.

use crate::model::node::{
    DeploymentSpec, DiskFormat, HashAlgorithm, ImageChecksum, ImageSpec, ImageType, InstallSource,
    Installation, KsTemplate, PartitionLayout, glance_image,
};

/// The fields of a request that are only valid together, so that a rebuild must complete them
/// before they are checked. Empty text and zero are absent values.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SourceRequest {
    /// The image, or what an installer installs.
    pub image: Option<ImageRequest>,
    /// The URL of an ISO to boot.
    pub boot_iso: String,
    /// The URL of a kernel to boot.
    pub kernel: String,
    /// The URL of the kernel's ramdisk.
    pub ramdisk: String,
    /// The kernel's command line.
    pub kernel_arguments: String,
    /// The name of the deploy interface.
    pub deploy_interface: String,
    /// The name of the download source.
    pub download_source: String,
    /// The options of deploy interface `anaconda`.
    pub installer: Option<InstallerRequest>,
    /// The sizes for a partition image.
    pub partitions: Option<PartitionRequest>,
}

/// An image as a request names it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageRequest {
    /// A URL, or the name or id of an image.
    pub source: String,
    /// A digest, or the URL of a checksum file.
    pub checksum: String,
    /// The algorithm of `os_hash_value`.
    pub os_hash_algo: String,
    /// A digest, or the URL of a checksum file.
    pub os_hash_value: String,
    /// The name of the format.
    pub disk_format: String,
    /// `whole-disk` or `partition`.
    pub image_type: String,
}

/// An installer's options as a request gives them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InstallerRequest {
    /// The URL of the installer's second stage.
    pub stage2: String,
    /// The kickstart template, or its URL.
    pub ks_template: String,
}

/// Partition sizes as a request gives them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionRequest {
    /// The size of the root partition, in GiB.
    pub root_gb: u32,
    /// The size of the swap partition, in MiB.
    pub swap_mb: u32,
    /// The size of the ephemeral partition, in GiB.
    pub ephemeral_gb: u32,
    /// The file system of the ephemeral partition.
    pub ephemeral_format: String,
    /// Whether the ephemeral partition keeps its data.
    pub preserve_ephemeral: bool,
}

impl SourceRequest {
    /// Whether the request names something to write or to boot.
    #[must_use]
    pub const fn names_source(&self) -> bool {
        self.image.is_some() || !self.boot_iso.is_empty() || !self.kernel.is_empty()
    }
}

impl ImageRequest {
    /// Whether `source` can be the name or id of an image, and is no URL or path.
    #[must_use]
    pub fn is_name(source: &str) -> bool {
        !source.is_empty() && !source.contains("://") && !source.starts_with('/')
    }

    /// Whether `source` can only be the name or id of a prepared image.
    #[must_use]
    pub fn is_prepared(source: &str) -> bool {
        Self::is_name(source) && glance_image(source).is_none()
    }
}

impl From<&DeploymentSpec> for SourceRequest {
    fn from(spec: &DeploymentSpec) -> Self {
        let image_type =
            if spec.partitions.is_some() { ImageType::Partition } else { ImageType::WholeDisk };
        let installed = spec.installation.as_ref();
        let boot = spec.network_boot.as_ref().or_else(|| installed.map(|it| &it.boot));
        let image = spec.image.as_ref().map(|image| ImageRequest {
            image_type: image_type.as_str().to_owned(),
            ..image.into()
        });
        Self {
            image: image.or_else(|| installed.map(|it| (&it.source).into())),
            boot_iso: spec.boot_iso.clone().unwrap_or_default(),
            kernel: boot.map_or_else(String::new, |boot| boot.kernel.clone()),
            ramdisk: boot.map_or_else(String::new, |boot| boot.ramdisk.clone()),
            kernel_arguments: boot.map_or_else(String::new, |boot| boot.arguments.to_string()),
            deploy_interface: spec.deploy_interface.as_str().to_owned(),
            download_source: spec.image_download_source.as_str().to_owned(),
            installer: installed.map(Into::into),
            partitions: spec.partitions.as_ref().map(Into::into),
        }
    }
}

impl From<&ImageSpec> for ImageRequest {
    fn from(image: &ImageSpec) -> Self {
        let source = image.source.clone();
        let disk_format = image.disk_format.map_or("", DiskFormat::as_str).to_owned();
        let plain = Self { source, disk_format, ..Self::default() };
        match image.checksum.clone() {
            Some(ImageChecksum::Digest { algorithm, value }) => {
                Self { os_hash_algo: algorithm.to_string(), os_hash_value: value, ..plain }
            }
            Some(ImageChecksum::File { url }) => Self { checksum: url, ..plain },
            None => plain,
        }
    }
}

impl From<&InstallSource> for ImageRequest {
    fn from(source: &InstallSource) -> Self {
        match source.clone() {
            InstallSource::Tree { url } => Self { source: url, ..Self::default() },
            InstallSource::LiveImage { url, sha256: checksum } if source.sha256().is_none() => {
                Self { source: url, checksum, ..Self::default() }
            }
            InstallSource::LiveImage { url, sha256 } => Self {
                source: url,
                os_hash_algo: HashAlgorithm::Sha256.to_string(),
                os_hash_value: sha256,
                ..Self::default()
            },
        }
    }
}

impl From<&Installation> for InstallerRequest {
    fn from(installation: &Installation) -> Self {
        let ks_template = match installation.ks_template.clone() {
            Some(KsTemplate::Text(text) | KsTemplate::Url(text)) => text,
            None => String::new(),
        };
        Self { stage2: installation.stage2.clone().unwrap_or_default(), ks_template }
    }
}

impl From<&PartitionLayout> for PartitionRequest {
    fn from(layout: &PartitionLayout) -> Self {
        let ephemeral = layout.ephemeral.as_ref();
        Self {
            root_gb: layout.root_gib.unwrap_or_default(),
            swap_mb: layout.swap_mib.unwrap_or_default(),
            ephemeral_gb: ephemeral.map_or(0, |it| it.size_gib),
            ephemeral_format: ephemeral.map_or("", |it| it.format.as_str()).to_owned(),
            preserve_ephemeral: ephemeral.is_some_and(|it| it.preserve),
        }
    }
}
