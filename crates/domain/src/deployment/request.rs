//! Validation of a deployment request as a whole: it has every field that its deploy interface
//! needs, and none that the interface would ignore.

use super::image::refuse_password;
use super::{
    BootcOptions, ConfigDrive, DeployInterface, DeploymentSpec, ImageDownloadSource, ImageSpec,
    KernelAndRamdisk,
};
use crate::boot::BootInterface;
use crate::model::Invalid;
use crate::node::NodeSpec;

const FILE_SCHEME: &str = "file://";

impl DeploymentSpec {
    /// The value of `boot_timeout_seconds` that stands for the default: 30 minutes, or more if the
    /// time for a boot is longer.
    pub const DEFAULT_BOOT_TIMEOUT_SECONDS: u32 = 1800;

    /// Checks the constraints that involve several fields.
    ///
    /// # Errors
    /// [`Invalid`] if the deploy interface does not support the request, the agent cannot download
    /// the image from the requested download source, or the config drive is too large.
    pub fn check(&self) -> Result<(), Invalid> {
        self.check_content()?;
        self.check_boot_timeout()?;
        self.check_steps(self.detected_interface())?;
        self.config_drive.as_ref().map_or(Ok(()), ConfigDrive::check)
    }

    /// False for the interfaces that describe a system which something else has installed.
    pub(crate) fn installs_system(&self) -> bool {
        ![DeployInterface::Noop, DeployInterface::Fake].contains(&self.deploy_interface)
    }

    pub(crate) fn boots_system(&self) -> bool {
        self.installs_system() && self.request_for(&crate::plan::Step::BootInstance).is_none()
    }

    fn check_boot_timeout(&self) -> Result<(), Invalid> {
        let Some(seconds) = self.boot_timeout_seconds else { return Ok(()) };
        let refuse =
            |reason| Err(Invalid::new("boot_timeout_seconds", &seconds.to_string(), reason));
        if !self.boots_system() {
            return refuse("is given, but this deployment boots no system");
        }
        if (1..=24 * 3600).contains(&seconds) {
            Ok(())
        } else {
            refuse("is not between 1 and 86400")
        }
    }

    /// Whether a `ramdisk` deployment boots a file:// URL, which a conductor has to serve.
    #[must_use]
    pub fn boots_local_file(&self) -> bool {
        let files = self.network_boot.iter().flat_map(|boot| [&boot.kernel, &boot.ramdisk]);
        files.chain(&self.boot_iso).any(|url| url.starts_with(FILE_SCHEME))
    }

    /// A copy of the request with `autodetect` resolved to a specific deploy interface.
    #[must_use]
    pub fn detected(&self) -> Self {
        Self { deploy_interface: self.detected_interface(), ..self.clone() }
    }

    /// The request as resolved for a node: [detected](Self::detected), and with the root device
    /// hints of the node's `properties` if it has none of its own.
    pub(crate) fn on(&self, node: &NodeSpec) -> Result<Self, Invalid> {
        let mut spec = self.detected();
        let writes = spec.uses_disks();
        if spec.deploy_interface == DeployInterface::Fake && !node.is_fake() {
            return Err(Invalid::new(
                "deployment.deploy_interface",
                "fake",
                "is only for the hardware type `fake`",
            ));
        }
        if writes && spec.root_device.is_empty() {
            spec.root_device = node.root_device()?;
        }
        Ok(spec)
    }

    /// Whether the deployment puts a system on the disks.
    #[must_use]
    pub fn uses_disks(&self) -> bool {
        use DeployInterface::{Fake, Noop, Ramdisk};
        ![Fake, Noop, Ramdisk].contains(&self.detected_interface())
    }

    /// The effective deploy interface. `autodetect` selects `ramdisk` for an ISO or a kernel,
    /// `bootc` if there are `bootc` options, `custom-agent` if there are deploy steps but no image,
    /// and otherwise `direct`.
    pub(crate) fn detected_interface(&self) -> DeployInterface {
        if self.deploy_interface != DeployInterface::Autodetect {
            self.deploy_interface
        } else if self.boot_iso.is_some() || self.network_boot.is_some() {
            DeployInterface::Ramdisk
        } else if self.bootc.is_some() {
            DeployInterface::Bootc
        } else if self.image.is_none() && !self.deploy_steps.is_empty() {
            DeployInterface::CustomAgent
        } else {
            DeployInterface::Direct
        }
    }

    /// Checks that the request has every field that its deploy interface needs, and none that the
    /// interface would ignore.
    fn check_content(&self) -> Result<(), Invalid> {
        let takes_bootc = [DeployInterface::Bootc, DeployInterface::Autodetect];
        if !takes_bootc.contains(&self.deploy_interface) {
            self.refuse("bootc", self.bootc.as_ref().map(|_| ""))?;
        }
        match self.deploy_interface {
            DeployInterface::Direct => {
                self.refuse_ramdisk()?;
                match (&self.image, self.image_download_source) {
                    (None, _) => {
                        Err(Invalid::new("image", "", "is required with deploy_interface `direct`"))
                    }
                    (Some(_), ImageDownloadSource::Local) => Ok(()),
                    (Some(image), source) => image.check_download_source(source),
                }
            }
            DeployInterface::Ansible => self.refuse_ramdisk(),
            DeployInterface::CustomAgent => {
                self.refuse_ramdisk()?;
                self.refuse("partitions", self.partitions.as_ref().map(|_| ""))
            }
            DeployInterface::Bootc => {
                self.refuse_ramdisk()?;
                self.refuse("partitions", self.partitions.as_ref().map(|_| ""))?;
                if self.image_download_source != ImageDownloadSource::default() {
                    let given = self.image_download_source.into_str();
                    self.refuse("image_download_source", Some(given))?;
                }
                self.bootc.iter().try_for_each(BootcOptions::check)?;
                let missing =
                    || Invalid::new("image", "", "is required with deploy_interface `bootc`");
                self.image.as_ref().ok_or_else(missing)?.check_container()
            }
            DeployInterface::Anaconda => {
                self.refuse_ramdisk()?;
                self.refuse("partitions", self.partitions.as_ref().map(|_| ""))?;
                let missing =
                    || Invalid::new("image", "", "is required with deploy_interface `anaconda`");
                self.installation.as_ref().map(drop).ok_or_else(missing)
            }
            DeployInterface::Noop => {
                self.refuse_ramdisk()?;
                self.refuse("partitions", self.partitions.as_ref().map(|_| ""))?;
                self.refuse("config_drive", self.config_drive.as_ref().map(|_| ""))
            }
            DeployInterface::Fake => Ok(()),
            DeployInterface::Autodetect => self.detected().check_content(),
            DeployInterface::Ramdisk => {
                self.refuse("image", self.image.as_ref().map(|image| image.source.as_str()))?;
                self.refuse("partitions", self.partitions.as_ref().map(|_| ""))?;
                self.refuse("root_device", self.root_device.keys().next().map(String::as_str))?;
                self.check_ramdisk()
            }
        }
    }

    /// Checks that there is exactly one boot source, and that the machine can read it.
    fn check_ramdisk(&self) -> Result<(), Invalid> {
        match (&self.boot_iso, &self.network_boot) {
            (None, None) => {
                let reason =
                    "is required with deploy_interface `ramdisk`, or kernel and ramdisk are";
                Err(Invalid::new("boot_iso", "", reason))
            }
            (Some(iso), None) if is_on_share(iso) => refuse_password("boot_iso", iso),
            (Some(iso), None) => check_instance_url("boot_iso", iso),
            (None, Some(boot)) => {
                check_instance_url("kernel", &boot.kernel)?;
                check_instance_url("ramdisk", &boot.ramdisk)
            }
            (Some(_), Some(boot)) => {
                let reason = "is given together with boot_iso: the machine can boot one of them";
                Err(Invalid::new("kernel", &boot.kernel, reason))
            }
        }
    }

    /// Checks that a machine with this boot interface can boot what is requested.
    ///
    /// # Errors
    /// [`Invalid`] naming the required boot interface.
    pub fn check_bootable_by(&self, boot: BootInterface) -> Result<(), Invalid> {
        const EITHER: &str = "`ipxe` or `redfish-virtual-media`";
        let is_ramdisk = self.boot_iso.is_some() || self.network_boot.is_some();
        match (&self.boot_iso, &self.network_boot, &self.installation) {
            (Some(iso), ..) if is_on_share(iso) && !boot.is_virtual_media() => {
                needs_interface("boot_iso", iso, "`redfish-virtual-media`", boot)
            }
            (Some(iso), ..) if !boot.boots_iso() => needs_interface("boot_iso", iso, EITHER, boot),
            (_, Some(asked), _) if !boot.boots_kernel() => {
                needs_interface("kernel", &asked.kernel, EITHER, boot)
            }
            (.., Some(installation)) if boot != BootInterface::Ipxe => {
                needs_interface("kernel", &installation.installer().kernel, "`ipxe`", boot)
            }
            _ if is_ramdisk && self.config_drive.is_some() && !boot.is_virtual_media() => {
                needs_interface("config_drive", "", "`redfish-virtual-media`", boot)
            }
            _ => Ok(()),
        }
    }

    /// Rejects the fields that only `ramdisk` uses.
    fn refuse_ramdisk(&self) -> Result<(), Invalid> {
        self.refuse("boot_iso", self.boot_iso.as_deref())?;
        self.refuse("kernel", self.network_boot.as_ref().map(|boot| boot.kernel.as_str()))
    }

    /// Rejects a field that is set but would be ignored.
    fn refuse(&self, field: &str, given: Option<&str>) -> Result<(), Invalid> {
        let Some(value) = given else { return Ok(()) };
        let reason = format!("is not used by deploy_interface `{}`", self.deploy_interface);
        Err(Invalid::new(field, value, reason))
    }
}

fn needs_interface(
    field: &str,
    value: &str,
    needed: &str,
    actual: BootInterface,
) -> Result<(), Invalid> {
    Err(Invalid::new(
        field,
        value,
        format!("needs boot_interface {needed}, and the node's is `{actual}`"),
    ))
}

/// A file that a `ramdisk` deployment boots may also be on the image cache's host.
pub(crate) fn check_instance_url(field: &'static str, url: &str) -> Result<(), Invalid> {
    match url.strip_prefix(FILE_SCHEME) {
        Some(path) if path.len() > 1 && path.starts_with('/') => Ok(()),
        Some(_) => {
            Err(Invalid::new(field, url, "names no absolute path, as file:///srv/live.iso does"))
        }
        None if url.starts_with("http") => check_boot_url(field, url),
        None => Err(Invalid::new(
            field,
            url,
            "is not a URL that begins with http://, https:// or file://",
        )),
    }
}

/// Whether the URL names a file on an NFS or SMB share, which only a BMC can mount.
fn is_on_share(url: &str) -> bool {
    ["nfs://", "smb://", "cifs://"]
        .iter()
        .any(|scheme| url.strip_prefix(scheme).is_some_and(|rest| rest.contains('/')))
}

/// Validates a URL that the BMC or the firmware will fetch.
pub(crate) fn check_boot_url(field: &'static str, url: &str) -> Result<(), Invalid> {
    let rest = ["http://", "https://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    if rest.is_none_or(str::is_empty) {
        let reason = "is not a URL that begins with http:// or https://, by which machines read it";
        return Err(Invalid::new(field, url, reason));
    }
    // The URL becomes one word of a boot script. Characters that the script would interpret must be
    // percent-encoded in a URL anyway (RFC 3986).
    if url.contains("${") || !url.chars().all(|it| it.is_ascii_graphic()) {
        let reason = "holds a character that is percent-encoded in URLs, or `${`";
        return Err(Invalid::new(field, url, reason));
    }
    refuse_password(field, url)
}

impl KernelAndRamdisk {
    /// Checks that a machine can fetch both URLs, and that they are safe in a boot script.
    ///
    /// # Errors
    /// [`Invalid`] naming `kernel` or `ramdisk`.
    pub fn check_urls(&self) -> Result<(), Invalid> {
        check_boot_url("kernel", &self.kernel)?;
        check_boot_url("ramdisk", &self.ramdisk)
    }
}

impl ImageSpec {
    /// Checks that the agent can download the image from `source`.
    fn check_download_source(&self, source: ImageDownloadSource) -> Result<(), Invalid> {
        if source.effective_for(Some(self)) != source {
            return Err(Invalid::new(
                "image.source",
                &self.source,
                "cannot be read by the agent; use image_download_source `local`",
            ));
        }
        Ok(())
    }
}
