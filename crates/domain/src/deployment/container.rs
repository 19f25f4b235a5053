//! Containers that install themselves: deploy interface `bootc`.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use super::ImageSpec;
use crate::model::Invalid;
use crate::model::choice;

/// Maximum size of the SSH keys, which are passed to the container as a file and kept in history.
pub const AUTHORIZED_KEYS_BYTES_MAX: usize = 64 * 1024;

/// Maximum number of bytes kept from the end of an installation's output.
pub const INSTALL_LOG_BYTES_MAX: usize = 16 * 1024;

/// The URL scheme of images in a registry.
const REGISTRY_SCHEME: &str = "oci://";

/// Options passed to the container in addition to the disk: Ironic's `bootc_…` keys of
/// `instance_info`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BootcOptions {
    /// SSH keys that may log in as root, in `authorized_keys` format; empty adds none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub authorized_keys: String,
    /// Whether the root file system is encrypted with a key that the machine's TPM holds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tpm2_luks: bool,
    /// Type of the root file system. If unset, the container's default, or else ext4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filesystem: Option<RootFilesystem>,
}

/// A root file system that bootc can create.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum RootFilesystem {
    Ext4,
    Xfs,
    Btrfs,
}

impl std::str::FromStr for RootFilesystem {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("bootc.filesystem", text)
    }
}

/// The container that a deployment's tag resolved to when the deployment began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PinnedContainer {
    /// `host[:port]/repository@sha256:digest`, with the digest of the manifest or of the
    /// multi-architecture index.
    pub reference: String,
    /// Whether the registry is accessed over HTTP instead of HTTPS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub insecure: bool,
}

/// The result of a container's installation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InstallReport {
    /// The target device.
    pub device: String,
    /// Time from the start of the download to the end of the installation, in the last attempt.
    pub duration_milliseconds: u64,
    /// The end of the output, at most [`INSTALL_LOG_BYTES_MAX`] bytes.
    pub log: String,
}

impl BootcOptions {
    /// Validates each option independently.
    ///
    /// # Errors
    /// [`Invalid`] if the keys are too long or contain a malformed line.
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let field = "bootc.authorized_keys";
        if self.authorized_keys.len() > AUTHORIZED_KEYS_BYTES_MAX {
            let bytes = format!("{} bytes", self.authorized_keys.len());
            let reason = format!("are more than {AUTHORIZED_KEYS_BYTES_MAX}");
            return Err(Invalid::new(field, &bytes, reason));
        }
        // sshd(8), "AUTHORIZED_KEYS FILE FORMAT": options, key type, key, comment.
        let is_key = |line: &str| {
            let line = line.trim();
            line.is_empty() || line.starts_with('#') || line.split_whitespace().count() >= 2
        };
        match self.authorized_keys.lines().find(|line| !is_key(line)) {
            None => Ok(()),
            Some(line) => {
                let reason = "is not a valid authorized_keys line: the key's type and the key";
                Err(Invalid::new(field, line, reason))
            }
        }
    }
}

impl ImageSpec {
    /// Checks that this can be a container image.
    ///
    /// # Errors
    /// [`Invalid`] if the source is not in a registry, or a field that applies only to disk images
    /// is set.
    pub(crate) fn check_container(&self) -> Result<(), Invalid> {
        if !self.source.starts_with(REGISTRY_SCHEME) {
            let reason = "is not in a registry: deploy_interface `bootc` takes oci://HOST/REPOSITORY[:TAG][@DIGEST]";
            return Err(Invalid::new("image.source", &self.source, reason));
        }
        let of_disks = [
            ("image.checksum", self.checksum.as_ref().map(|_| "")),
            ("image.disk_format", self.disk_format.map(|format| format.into_str())),
        ];
        match of_disks.into_iter().find_map(|(field, given)| Some((field, given?))) {
            None => Ok(()),
            Some((field, value)) => {
                let reason = "is of an image of a disk; a container is known by its digest: name it in the source";
                Err(Invalid::new(field, value, reason))
            }
        }
    }
}
