//! The terms of an order, and what a rebuild keeps of the deployment that it replaces.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Content;
use crate::model::Invalid;
use crate::model::ids::CommandId;
use crate::model::node::{ConfigDrive, DeployInterface, DeploymentSpec, Node, PartitionLayout};

/// What an order is bound to.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Terms {
    /// The parts of the previous deployment that a rebuild does not keep.
    pub reset: BTreeSet<Part>,
    /// The deployment from which the request was completed, and which the node must still have.
    pub replaces: Option<CommandId>,
    /// The bytes to deploy, as far as they are known.
    pub content: Content,
    /// The facts of a preview, which must still hold.
    pub expected: Option<String>,
    /// Why the user data or SSH keys will have no effect. It becomes a warning of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_boot_warning: Option<String>,
    /// Whether an allocation may get only a node that its owner owns or leases.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub own_nodes_only: bool,
}

/// A part of a deployment that a rebuild keeps unless it is replaced or reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Part {
    /// The disk, and the root device hints of the request.
    RootDisk,
    /// The config drive.
    ConfigDrive,
    /// The additional deploy steps.
    DeploySteps,
    /// The partition sizes.
    Partitions,
    /// The wait for the boot report.
    BootWait,
    /// The deploy interface, the download source, and the options of bootc, anaconda and kernel.
    Options,
    /// The bytes that the image's source had.
    Content,
}

impl FromStr for Part {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let reason = "is not one of: root-disk, config-drive, deploy-steps, partitions, boot-wait, \
                      options, content";
        serde_json::from_value(name.into()).map_err(|_| Invalid::new("reset", name, reason))
    }
}

impl Terms {
    /// Whether a rebuild keeps this part.
    #[must_use]
    pub fn keeps(&self, part: Part) -> bool {
        !self.reset.contains(&part)
    }

    /// Completes a rebuild with what it keeps of the node's deployment. Idempotent.
    ///
    /// # Errors
    /// [`Invalid`] if the config drives cannot be merged.
    pub fn inherit(&self, node: &Node, mut new: DeploymentSpec) -> Result<DeploymentSpec, Invalid> {
        use DeployInterface::{Fake, Noop, Ramdisk};
        let Some(old) = node.deployment.as_ref().map(|it| it.asked()) else { return Ok(new) };
        let interface = new.detected().deploy_interface;
        let is_same_interface = interface == old.deploy_interface;
        if !is_same_interface && [Fake, Noop, Ramdisk].contains(&interface) {
            return Ok(new);
        }
        if self.keeps(Part::RootDisk) && new.root_device.is_empty() {
            new.root_device = old.root_device;
        }
        if let Some(old) = old.config_drive.filter(|_| self.keeps(Part::ConfigDrive)) {
            new.config_drive = Some(match new.config_drive {
                Some(new) => merge_drives(old, new)?,
                None => old,
            });
        }
        if self.keeps(Part::BootWait) && old.boot_timeout_seconds.is_some() {
            new.boot_timeout_seconds = new.boot_timeout_seconds.or(old.boot_timeout_seconds);
            // The drive carries the report.
            new.config_drive =
                new.config_drive.or_else(|| (interface != Ramdisk).then(ConfigDrive::default));
        }
        if self.keeps(Part::DeploySteps) && is_same_interface && new.deploy_steps.is_empty() {
            new.deploy_steps = old.deploy_steps;
            // Once it has made the volumes, running it again would delete their data.
            let is_written = node
                .deployment
                .as_ref()
                .is_some_and(|it| it.write.is_some() || it.install.is_some());
            new.deploy_steps.retain(|it| !is_written || it.step != "raid.apply_configuration");
        }
        let no_sizes = PartitionLayout { root_gib: None, swap_mib: None, ephemeral: None };
        if self.keeps(Part::Partitions) && new.partitions == Some(no_sizes) {
            new.partitions = old.partitions.or(new.partitions);
        }
        if let Some(old) = old.bootc.filter(|_| self.keeps(Part::Options) && is_same_interface) {
            let new = new.bootc.get_or_insert_with(|| old.clone());
            if new.authorized_keys.is_empty() {
                new.authorized_keys = old.authorized_keys;
            }
            new.tpm2_luks |= old.tpm2_luks;
            new.filesystem = new.filesystem.or(old.filesystem);
        }
        Ok(new)
    }
}

/// Each document, and each key of the meta data, replaces the old one. Files replace everything.
fn merge_drives(mut old: ConfigDrive, new: ConfigDrive) -> Result<ConfigDrive, Invalid> {
    if !new.files.is_empty() {
        return Ok(new);
    }
    let mut paths = old.files.iter().flat_map(|file| &file.paths);
    if new != ConfigDrive::default() && paths.any(|path| path == "openstack/latest/meta_data.json")
    {
        let reason = "cannot be merged into the current one, which was given as a whole volume; \
                      replace that with --reset config-drive";
        return Err(Invalid::new("deployment.config_drive", "", reason));
    }
    old.meta_data.extend(new.meta_data);
    old.network_data = new.network_data.or(old.network_data);
    old.user_data = new.user_data.or(old.user_data);
    old.vendor_data = new.vendor_data.or(old.vendor_data);
    Ok(old)
}
