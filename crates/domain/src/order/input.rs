//! A deployment as a caller describes it. Any part may be absent, because a rebuild, the node and
//! the site can fill it in.

use std::collections::BTreeMap;

use crate::boot::KernelArguments;
use crate::deployment::{
    BootcOptions, ConfigDrive, DeployInterface, DeploymentSpec, HashAlgorithm, ImageChecksum,
    ImageDownloadSource, ImageInput, ImageSpec, ImageType, InstallSource, Installation,
    InstallationInput, KernelAndRamdisk, KsTemplate, PartitionInput, PartitionLayout,
};
use crate::model::Invalid;
use crate::plan::RequestedStep;

/// A deployment before it is checked as a whole.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct DeploymentInput {
    pub source: Option<Source>,
    /// The URL of the ramdisk for the source's kernel.
    pub ramdisk: Option<String>,
    pub kernel_arguments: Option<KernelArguments>,
    pub interface: Option<DeployInterface>,
    pub download_source: Option<ImageDownloadSource>,
    pub installer: Option<InstallerInput>,
    pub partitions: Option<PartitionInput>,
    pub bootc: Option<BootcOptions>,
    pub config_drive: Option<ConfigDrive>,
    pub root_device: BTreeMap<String, String>,
    pub deploy_steps: Vec<RequestedStep>,
    /// The names of the deploy templates whose steps are added.
    pub traits: Vec<String>,
    pub boot_timeout_seconds: Option<u32>,
    pub has_exact_boot_timeout: bool,
}

/// What is installed or booted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A disk, a file system, a container, or what an installer installs.
    Image {
        image: ImageInput,
        /// The URL of the installer's kernel.
        kernel: Option<String>,
    },
    /// The URL of an ISO that the machine runs from.
    Iso(String),
    /// The URL of a kernel that the machine runs, with its ramdisk.
    Kernel(String),
}

/// The options of deploy interface `anaconda`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InstallerInput {
    /// The URL of the installer's second stage.
    pub stage2: Option<String>,
    /// The kickstart template, or its URL.
    pub ks_template: Option<String>,
}

impl DeploymentInput {
    /// The image, or what an installer installs.
    #[must_use]
    pub const fn image(&self) -> Option<&ImageInput> {
        if let Some(Source::Image { image, .. }) = &self.source { Some(image) } else { None }
    }

    /// [`Self::image`], to change it.
    pub const fn image_mut(&mut self) -> Option<&mut ImageInput> {
        if let Some(Source::Image { image, .. }) = &mut self.source { Some(image) } else { None }
    }

    /// The URL of the ISO.
    #[must_use]
    pub fn iso(&self) -> Option<&str> {
        if let Some(Source::Iso(url)) = &self.source { Some(url) } else { None }
    }

    /// The URL of the kernel that is booted, be it an installer's or not.
    #[must_use]
    pub fn kernel(&self) -> Option<&str> {
        match self.source.as_ref()? {
            Source::Image { kernel, .. } => kernel.as_deref(),
            Source::Kernel(url) => Some(url),
            Source::Iso(_) => None,
        }
    }

    /// Checks the parts against each other, and against the deploy interface.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from `deployment`.
    pub fn check(&self, default_interface: DeployInterface) -> Result<DeploymentSpec, Invalid> {
        self.to_spec(self.interface.unwrap_or(default_interface))
            .map_err(|invalid| invalid.under("deployment"))
    }

    fn to_spec(&self, deploy_interface: DeployInterface) -> Result<DeploymentSpec, Invalid> {
        // An installer's source is not a disk image, and is validated separately.
        let installs = deploy_interface == DeployInterface::Anaconda;
        let written = if installs { None } else { self.image() };
        let image = written.map(|image| ImageSpec::try_new(&image.as_deref()));
        let image = image.transpose().map_err(|invalid| invalid.under("image"))?;
        let download_source = self.download_source.unwrap_or_default();
        let mut spec = DeploymentSpec {
            image_download_source: download_source.effective_for(image.as_ref()),
            image,
            deploy_interface,
            config_drive: self.config_drive.clone(),
            root_device: self.root_device.clone(),
            partitions: self.layout_for(written)?,
            deploy_steps: self.deploy_steps.clone(),
            boot_iso: self.iso().map(str::to_owned),
            bootc: self.bootc.clone(),
            network_boot: if installs { None } else { self.network_boot()?.map(Box::new) },
            installation: if installs { Some(self.installation()?.into()) } else { None },
            boot_timeout_seconds: self.boot_timeout_seconds,
            has_exact_boot_timeout: self.has_exact_boot_timeout,
        };
        // The config drive tells cloud-init to report in. A ramdisk's BMC may have no drive for it.
        if spec.boot_timeout_seconds.is_some() && deploy_interface != DeployInterface::Ramdisk {
            spec.config_drive.get_or_insert_default();
        }
        if self.installer.is_some() && !installs {
            let reason = format!("is not used by deploy_interface `{deploy_interface}`");
            return Err(Invalid::new("anaconda", "", reason));
        }
        spec.check()?;
        Ok(spec)
    }

    /// The layout for an image of type `partition`; none for a whole disk, which brings its own.
    fn layout_for(&self, image: Option<&ImageInput>) -> Result<Option<PartitionLayout>, Invalid> {
        let image_type = image.map_or("", |image| &image.image_type).parse();
        match (image_type.map_err(|invalid: Invalid| invalid.under("image"))?, &self.partitions) {
            (ImageType::WholeDisk, None) => Ok(None),
            (ImageType::WholeDisk, Some(_)) => {
                let reason = "is given, but a whole-disk image has its own partitions; set \
                              image.image_type to `partition` if the image is a file system";
                Err(Invalid::new("partitions", "", reason))
            }
            (ImageType::Partition, sizes) => PartitionLayout::try_new(&sizes.unwrap_or_default())
                .map(Some)
                .map_err(|invalid| invalid.under("partitions")),
        }
    }

    /// A kernel and its ramdisk: both or neither, and arguments only for them.
    fn network_boot(&self) -> Result<Option<KernelAndRamdisk>, Invalid> {
        let lacking = |field, given: &str| {
            Err(Invalid::new(field, "", format!("is required with {given}, which is given")))
        };
        match (self.kernel(), &self.ramdisk) {
            (Some(kernel), Some(ramdisk)) => Ok(Some(KernelAndRamdisk {
                kernel: kernel.to_owned(),
                ramdisk: ramdisk.clone(),
                arguments: self.kernel_arguments.clone().unwrap_or_default(),
            })),
            (None, Some(_)) => lacking("kernel", "ramdisk"),
            (Some(_), None) => lacking("ramdisk", "kernel"),
            (None, None) if self.kernel_arguments.is_some() => {
                lacking("kernel", "kernel_arguments")
            }
            (None, None) => Ok(None),
        }
    }

    fn installation(&self) -> Result<Installation, Invalid> {
        let InstallerInput { stage2, ks_template } = self.installer.clone().unwrap_or_default();
        Installation::requested(&InstallationInput {
            image: self.image().map(ImageInput::as_deref).unwrap_or_default(),
            kernel: self.kernel().unwrap_or_default(),
            ramdisk: self.ramdisk.as_deref().unwrap_or_default(),
            arguments: self.kernel_arguments.clone().unwrap_or_default(),
            stage2: &stage2.unwrap_or_default(),
            ks_template: &ks_template.unwrap_or_default(),
        })
    }
}

pub(super) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

impl From<&DeploymentSpec> for DeploymentInput {
    fn from(spec: &DeploymentSpec) -> Self {
        let installation = spec.installation.as_deref();
        let boot = installation.map(|it| &it.boot).or(spec.network_boot.as_deref());
        let kernel = boot.and_then(|boot| non_empty(&boot.kernel));
        let source = match (&spec.image, installation, &spec.boot_iso) {
            (Some(image), ..) => {
                let has_layout = spec.partitions.is_some();
                let image_type =
                    if has_layout { ImageType::Partition } else { ImageType::WholeDisk };
                let image_type = image_type.into_str().to_owned();
                Some(Source::Image { image: ImageInput { image_type, ..image.into() }, kernel })
            }
            (None, Some(installation), _) => {
                Some(Source::Image { image: (&installation.source).into(), kernel })
            }
            (None, None, Some(url)) => Some(Source::Iso(url.clone())),
            (None, None, None) => kernel.map(Source::Kernel),
        };
        let arguments = boot.map(|boot| boot.arguments.clone());
        Self {
            source,
            ramdisk: boot.and_then(|boot| non_empty(&boot.ramdisk)),
            kernel_arguments: arguments.filter(|arguments| !arguments.as_str().is_empty()),
            interface: Some(spec.deploy_interface),
            download_source: Some(spec.image_download_source),
            installer: installation.map(Into::into),
            partitions: spec.partitions.as_ref().map(Into::into),
            bootc: spec.bootc.clone(),
            config_drive: spec.config_drive.clone(),
            root_device: spec.root_device.clone(),
            deploy_steps: spec.deploy_steps.clone(),
            traits: Vec::new(),
            boot_timeout_seconds: spec.boot_timeout_seconds,
            has_exact_boot_timeout: spec.has_exact_boot_timeout,
        }
    }
}

impl From<&ImageSpec> for ImageInput {
    fn from(image: &ImageSpec) -> Self {
        let source = image.source.clone();
        let disk_format = image.disk_format.map_or("", |it| it.into_str()).to_owned();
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

impl From<&InstallSource> for ImageInput {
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

impl From<&Installation> for InstallerInput {
    fn from(installation: &Installation) -> Self {
        let template = installation.ks_template.clone();
        Self {
            stage2: installation.stage2.clone(),
            ks_template: template.map(|(KsTemplate::Text(text) | KsTemplate::Url(text))| text),
        }
    }
}

impl From<&PartitionLayout> for PartitionInput {
    fn from(layout: &PartitionLayout) -> Self {
        let ephemeral = layout.ephemeral.as_ref();
        Self {
            root_gb: layout.root_gib,
            swap_mb: layout.swap_mib,
            ephemeral_gb: ephemeral.map(|ephemeral| ephemeral.size_gib),
            ephemeral_format: ephemeral.map(|ephemeral| ephemeral.format),
            preserve_ephemeral: ephemeral.is_some_and(|ephemeral| ephemeral.preserve),
        }
    }
}
