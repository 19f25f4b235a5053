//! Deploy interface `anaconda`: a network-booted installer and its configuration.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use super::image::parse_checksum;
use super::{HashAlgorithm, ImageChecksum, ImageInput, KernelAndRamdisk, check_boot_url};
use crate::boot::KernelArguments;
use crate::inspection::Inventory;
use crate::model::{Invalid, Timestamp};

/// Maximum size of a kickstart template, which is kept in history.
pub const KS_TEMPLATE_BYTES_MAX: usize = 64 * 1024;

/// Maximum number of characters kept from an installer's status message.
pub const INSTALLER_MESSAGE_CHARACTERS_MAX: usize = 2000;

/// Paths of the installer's kernel and ramdisk in an install tree, as in the `.treeinfo` of Fedora
/// and related distributions.
const TREE_KERNEL: &str = "images/pxeboot/vmlinuz";
const TREE_RAMDISK: &str = "images/pxeboot/initrd.img";

/// Smaller disks are not installation targets. The agent uses the same limit.
const DISK_BYTES_MIN: u64 = 4 << 30;

/// What is installed, and by which installer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Installation {
    /// What is installed.
    pub source: InstallSource,
    /// The installer's kernel and ramdisk. An empty URL stands for that of the install tree.
    pub boot: KernelAndRamdisk,
    /// URL of the installer's second stage. If unset, the install tree's is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage2: Option<String>,
    /// The kickstart template. If unset, the conductor's own is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ks_template: Option<KsTemplate>,
}

/// What an installer installs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum InstallSource {
    /// An install tree of packages.
    Tree {
        /// URL of the directory that contains `.treeinfo`, with a trailing `/`.
        url: String,
    },
    /// A root file system, as a disk image or a tar archive.
    LiveImage {
        /// URL of the image.
        url: String,
        /// Its SHA-256, which the installer checks. Also an MD5, a SHA-512
        /// or the URL of a checksum file, from which the conductor derives it; or empty.
        sha256: String,
    },
}

/// A Jinja template of a kickstart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum KsTemplate {
    /// The template itself.
    Text(String),
    /// The URL from which a conductor loads it when the deployment begins.
    Url(String),
}

/// The progress that an installer reports. The names are stored; the last three are Ironic's
/// `agent_status`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum InstallerStatus {
    /// The installer has fetched its kickstart, which authorizes it to report.
    Fetched,
    /// The installation has started.
    Start,
    /// The system is installed.
    End,
    /// The installation failed.
    Error,
}

/// An installer's latest report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InstallerReport {
    /// The installer's progress.
    pub status: InstallerStatus,
    /// The installer's message.
    pub message: String,
    /// When the report was received.
    pub at: Timestamp,
}

/// An unvalidated installation, as given by Ironic's `instance_info` keys.
#[derive(Debug, Clone, Default)]
pub struct InstallationInput<'a> {
    /// `image_source`, `image_checksum` and related keys.
    pub image: ImageInput<&'a str>,
    /// `kernel`.
    pub kernel: &'a str,
    /// `ramdisk`.
    pub ramdisk: &'a str,
    /// Command-line arguments for `kernel`.
    pub arguments: KernelArguments,
    /// `stage2`.
    pub stage2: &'a str,
    /// `ks_template`: a URL, or the template itself.
    pub ks_template: &'a str,
}

impl Installation {
    /// [`Self::requested`], with the URLs of [`Self::installer`].
    ///
    /// # Errors
    /// [`Invalid`] with the field's path, relative to the deployment.
    pub fn try_new(input: &InstallationInput<'_>) -> Result<Self, Invalid> {
        Self::requested(input).map(|it| Self { boot: it.installer(), ..it })
    }

    /// Validates the input as far as possible without downloading anything. As in Ironic, a source
    /// that ends in `/` is an install tree, which provides the kernel and ramdisk. A live image
    /// contains no installer, so the input must name one.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path, relative to the deployment.
    pub fn requested(input: &InstallationInput<'_>) -> Result<Self, Invalid> {
        let source = InstallSource::try_new(&input.image, !input.stage2.is_empty())
            .map_err(|it| it.under("image"))?;
        let boot = KernelAndRamdisk {
            kernel: input.kernel.to_owned(),
            ramdisk: input.ramdisk.to_owned(),
            arguments: input.arguments.clone(),
        };
        let stage2 = Some(input.stage2.to_owned()).filter(|it| !it.is_empty());
        if let InstallSource::LiveImage { .. } = source {
            let parts = [
                ("kernel", boot.kernel.as_str()),
                ("ramdisk", boot.ramdisk.as_str()),
                ("anaconda.stage2", input.stage2),
            ];
            if let Some((field, _)) = parts.iter().find(|(_, given)| given.is_empty()) {
                let reason = "is required with a live image, which brings no installer; an install tree is a URL that ends in `/`";
                return Err(Invalid::new(field, "", reason));
            }
        }
        source.installer(&boot).check_urls()?;
        if let Some(stage2) = &stage2 {
            check_boot_url("anaconda.stage2", stage2)?;
        }
        let ks_template = KsTemplate::read(input.ks_template)?;
        Ok(Self { source, boot, stage2, ks_template })
    }

    /// The kernel and ramdisk to boot: those of the request, or else those of the install tree.
    #[must_use]
    pub fn installer(&self) -> KernelAndRamdisk {
        self.source.installer(&self.boot)
    }

    /// The kernel and ramdisk, unless they are the install tree's own. Versions up to 0.3.0
    /// stored those as if the request had named them.
    pub(crate) fn foreign_installer(&self) -> [String; 2] {
        let own = [TREE_KERNEL, TREE_RAMDISK].map(|path| self.source.file(path));
        [&self.boot.kernel, &self.boot.ramdisk]
            .map(|url| if own.contains(url) { String::new() } else { url.clone() })
    }

    /// Arguments for the installer's kernel, in addition to those in the request.
    #[must_use]
    pub fn installer_arguments(&self) -> String {
        match (&self.stage2, &self.source) {
            (None, InstallSource::Tree { url }) => format!("inst.repo={url}"),
            (stage2, _) => format!("inst.stage2={}", stage2.as_deref().unwrap_or_default()),
        }
    }

    /// Rejects a node with several disks if neither a hint nor a custom template selects one: the
    /// conductor's template would use them all.
    pub(crate) fn check_disks(
        &self,
        root_device: &BTreeMap<String, String>,
        inventory: Option<&Inventory>,
    ) -> Result<(), Invalid> {
        if self.ks_template.is_some() || !root_device.is_empty() {
            return Ok(());
        }
        let disks = inventory.into_iter().flat_map(|it| &it.disks);
        let names: Vec<_> = disks
            .filter(|disk| disk.size_bytes >= DISK_BYTES_MIN)
            .map(|disk| disk.name.as_str())
            .collect();
        if names.len() < 2 {
            return Ok(());
        }
        let reason = format!(
            "is required: the installer would take all disks of the node, {}; name one by `name`, `wwn` or `by_path`, or give \
             a kickstart template of your own",
            names.join(", ")
        );
        Err(Invalid::new("root_device", "", reason))
    }
}

impl InstallSource {
    /// The URL of the install tree or of the live image.
    #[must_use]
    pub fn url(&self) -> &str {
        let (Self::Tree { url } | Self::LiveImage { url, .. }) = self;
        url
    }

    /// The URL of a file in the install tree. Empty for a live image.
    fn file(&self, path: &str) -> String {
        match self {
            Self::Tree { url } => format!("{url}{path}"),
            Self::LiveImage { .. } => String::new(),
        }
    }

    fn installer(&self, named: &KernelAndRamdisk) -> KernelAndRamdisk {
        let or_own = |url: &str, path| if url.is_empty() { self.file(path) } else { url.into() };
        KernelAndRamdisk {
            kernel: or_own(&named.kernel, TREE_KERNEL),
            ramdisk: or_own(&named.ramdisk, TREE_RAMDISK),
            arguments: named.arguments.clone(),
        }
    }

    /// The SHA-256 of a live image, if its checksum is one.
    #[must_use]
    pub fn sha256(&self) -> Option<&str> {
        let Self::LiveImage { sha256, .. } = self else { return None };
        (sha256.len() == HashAlgorithm::Sha256.hex_digits() && !sha256.contains(':'))
            .then_some(sha256)
    }

    fn try_new(image: &ImageInput<&str>, has_stage2: bool) -> Result<Self, Invalid> {
        let url = image.source.to_owned();
        if url.is_empty() {
            let reason =
                "is required: the URL of an install tree, which ends in `/`, or of a live image";
            return Err(Invalid::new("source", "", reason));
        }
        check_boot_url("source", &url)?;
        let of_disks = [("disk_format", image.disk_format), ("image_type", image.image_type)];
        if let Some((field, value)) = of_disks.into_iter().find(|(_, value)| !value.is_empty()) {
            let reason = "is of an image of a disk, which an installer does not write";
            return Err(Invalid::new(field, value, reason));
        }
        let checksum = parse_checksum(image)?;
        if url.ends_with('/') {
            return match checksum {
                None => Ok(Self::Tree { url }),
                Some(_) => {
                    let reason = "is given with an install tree, whose packages are signed";
                    Err(Invalid::new("checksum", "", reason))
                }
            };
        }
        Ok(match checksum {
            Some(ImageChecksum::Digest { value, .. } | ImageChecksum::File { url: value }) => {
                Self::LiveImage { url, sha256: value }
            }
            // A live image requires a second stage.
            None if !has_stage2 && !url.contains('?') && !names_image_file(&url) => {
                Self::Tree { url: format!("{url}/") }
            }
            None => Self::LiveImage { url, sha256: String::new() },
        })
    }
}

impl KsTemplate {
    /// A single line that contains `://` is a URL. Blank text means no template.
    fn read(text: &str) -> Result<Option<Self>, Invalid> {
        let field = "anaconda.ks_template";
        if text.len() > KS_TEMPLATE_BYTES_MAX {
            let reason =
                format!("are more than the {KS_TEMPLATE_BYTES_MAX} that a template may have");
            return Err(Invalid::new(field, &format!("{} bytes", text.len()), reason));
        }
        if text.trim().is_empty() {
            return Ok(None);
        }
        let is_url = text.trim().lines().count() == 1 && text.contains("://");
        if !is_url {
            return Ok(Some(Self::Text(text.to_owned())));
        }
        super::request::check_instance_url(field, text.trim())?;
        Ok(Some(Self::Url(text.trim().to_owned())))
    }
}

/// The kickstart name of the disk that the hints select; `None` if there are no hints.
///
/// # Errors
/// [`Invalid`] if an installer cannot apply the hints: it identifies a disk only by a name.
pub fn kickstart_disk(root_device: &BTreeMap<String, String>) -> Result<Option<String>, Invalid> {
    let mut hints = root_device.iter();
    let Some((hint, value)) = hints.next() else { return Ok(None) };
    let refuse = |reason: &str| Err(Invalid::new(&format!("root_device.{hint}"), value, reason));
    if hints.next().is_some() {
        return refuse(
            "is one of several hints; an installer takes one: `name`, `wwn` or `by_path`",
        );
    }
    // `s==` is string equality, which is the same as a plain value.
    let value = value.strip_prefix("s== ").unwrap_or(value);
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/._:-+".contains(it);
    if value.is_empty() || !value.chars().all(is_plain) {
        return refuse("is no plain value, and an installer knows no operators");
    }
    let disk = match hint.as_str() {
        "name" | "by_path" => value.trim_start_matches("/dev/").to_owned(),
        // udev names NVMe namespaces by their EUI-64 or UUID.
        "wwn" if value.starts_with("eui.") || value.starts_with("uuid.") => {
            format!("disk/by-id/nvme-{value}")
        }
        "wwn" => format!("disk/by-id/wwn-{value}"),
        _ => return refuse("is no hint that an installer understands: `name`, `wwn` or `by_path`"),
    };
    Ok(Some(disk))
}

/// Whether a URL has the extension of a disk image or an archive, and so is not a directory.
#[must_use]
pub fn names_image_file(url: &str) -> bool {
    let extension = url.split(['?', '#']).next().and_then(|path| path.rsplit('.').next());
    extension.is_some_and(|it| {
        ["img", "squashfs", "iso", "raw", "qcow2", "tar", "gz", "tgz", "xz", "txz", "bz2", "tbz"]
            .contains(&it)
    })
}
