//! What a rebuild keeps of the deployment that it replaces.
//!
//! [`Reset::kept`] decides it for every field. The result is merged into the request in two phases:
//! the source before the request is checked, and the rest after.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::input::non_empty;
use super::{DeploymentInput, Source};
use crate::deployment::{
    ConfigDrive, DeployInterface, Deployment, DeploymentSpec, ImageInput, ImageType,
    PartitionInput, PartitionLayout,
};
use crate::model::Invalid;

/// A part of a deployment that a rebuild keeps unless it is replaced or reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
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

/// The parts of the previous deployment that a rebuild does not keep.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Reset(pub BTreeSet<Part>);

impl<const N: usize> From<[Part; N]> for Reset {
    fn from(parts: [Part; N]) -> Self {
        Self(parts.into())
    }
}

impl Reset {
    /// Whether a rebuild keeps this part.
    #[must_use]
    pub fn keeps(&self, part: Part) -> bool {
        !self.0.contains(&part)
    }

    /// The previous request without the parts that are reset. The pattern names every field, so
    /// that a new one does not compile without a rule.
    fn kept(&self, previous: &Deployment) -> DeploymentInput {
        let mut kept = DeploymentInput::from(&previous.asked());
        let DeploymentInput {
            // These are kept if the request names no source, and else as `Part::Options`.
            source: _,
            ramdisk: _,
            // A deployment has their steps instead.
            traits: _,
            kernel_arguments,
            interface,
            download_source,
            installer,
            partitions,
            bootc,
            config_drive,
            root_device,
            deploy_steps,
            boot_timeout_seconds,
            has_exact_boot_timeout,
        } = &mut kept;
        for part in &self.0 {
            match part {
                Part::RootDisk => *root_device = BTreeMap::new(),
                Part::ConfigDrive => *config_drive = None,
                Part::DeploySteps => deploy_steps.clear(),
                Part::Partitions => *partitions = None,
                Part::BootWait => (*boot_timeout_seconds, *has_exact_boot_timeout) = (None, false),
                Part::Options => {
                    (*interface, *download_source, *kernel_arguments) = (None, None, None);
                    (*installer, *bootc) = (None, None);
                }
                Part::Content => {}
            }
        }
        // Once the step has made the volumes, running it again would delete their data.
        if previous.write.is_some() || previous.install.is_some() {
            deploy_steps.retain(|step| step.step != "raid.apply_configuration");
        }
        kept
    }

    /// Completes a request with the source and options of the previous deployment.
    #[must_use]
    pub fn complete(&self, previous: &Deployment, mut new: DeploymentInput) -> DeploymentInput {
        let old = self.kept(previous);
        let interface = previous.spec.deploy_interface;
        let is_same_kind = match (new.interface, &new.source) {
            (Some(named), _) => named == interface,
            (None, None) => true,
            // An adoption may have no source, and an ISO does not suit the interface of an image.
            (None, Some(_)) => {
                old.source.is_some()
                    && new.image().is_some() == old.image().is_some()
                    && interface != DeployInterface::Noop
            }
        };
        if !is_same_kind {
            return new;
        }
        let [kernel, ramdisk] = match (&previous.spec.installation, new.image()) {
            (Some(installation), Some(image)) if installation.source.url() != image.source => {
                installation.foreign_installer().map(|url| non_empty(&url))
            }
            _ => [old.kernel().map(str::to_owned), old.ramdisk],
        };
        match &mut new.source {
            None => {
                new.source = old.source;
                fill(&mut new.ramdisk, ramdisk);
            }
            Some(Source::Image { kernel: own, .. }) if self.keeps(Part::Options) => {
                fill(own, kernel);
                fill(&mut new.ramdisk, ramdisk);
            }
            Some(Source::Kernel(_)) if self.keeps(Part::Options) => fill(&mut new.ramdisk, ramdisk),
            Some(_) => {}
        }
        fill(&mut new.interface, old.interface);
        if !new.image().is_some_and(ImageInput::is_prepared) {
            fill(&mut new.download_source, old.download_source);
        }
        if new.kernel().is_some() || old.installer.is_some() {
            fill(&mut new.kernel_arguments, old.kernel_arguments);
        }
        if let Some(old) = old.installer {
            let new = new.installer.get_or_insert_default();
            fill(&mut new.stage2, old.stage2);
            fill(&mut new.ks_template, old.ks_template);
        }
        if let Some(old) = old.partitions {
            fill_partitions(&mut new, old);
        }
        new
    }

    /// Completes a checked request with the rest of what it keeps.
    pub(crate) fn inherit_from(
        &self,
        previous: &Deployment,
        mut new: DeploymentSpec,
    ) -> Result<DeploymentSpec, Invalid> {
        let mut old = self.kept(previous);
        // New SSH keys replace those of root.
        let has_keys = new.config_drive.as_ref().is_some_and(|it| !it.ssh_keys().is_empty());
        if has_keys {
            old.bootc.iter_mut().for_each(|it| it.authorized_keys.clear());
        }
        let interface = new.detected().deploy_interface;
        let is_same_interface = interface == previous.spec.deploy_interface;
        if !is_same_interface && !new.uses_disks() {
            return Ok(new);
        }
        fill(&mut new.root_device, old.root_device);
        if let Some(old) = old.config_drive {
            new.config_drive = Some(match new.config_drive {
                Some(new) => merge_drives(old, new)?,
                None => old,
            });
        }
        if old.boot_timeout_seconds.is_some() {
            if new.boot_timeout_seconds.is_none() {
                new.boot_timeout_seconds = old.boot_timeout_seconds;
                new.has_exact_boot_timeout = old.has_exact_boot_timeout;
            }
            // The drive carries the report.
            fill(
                &mut new.config_drive,
                (interface != DeployInterface::Ramdisk).then(ConfigDrive::default),
            );
        }
        if new.partitions == Some(PartitionLayout::default()) && old.partitions.is_some() {
            new.partitions.clone_from(&previous.spec.partitions);
        }
        if !is_same_interface {
            return Ok(new);
        }
        fill(&mut new.deploy_steps, old.deploy_steps);
        if let Some(old) = old.bootc {
            let new = new.bootc.get_or_insert_with(|| old.clone());
            fill(&mut new.authorized_keys, old.authorized_keys);
            fill(&mut new.tpm2_luks, old.tpm2_luks);
            fill(&mut new.filesystem, old.filesystem);
        }
        Ok(new)
    }
}

impl Deployment {
    /// Replaces a part by that of a later deployment.
    pub(crate) fn take_part(&mut self, part: Part, later: &Self) {
        let (own, spec) = (&mut self.spec, &later.spec);
        match part {
            Part::RootDisk => {
                own.root_device.clone_from(&spec.root_device);
                self.hinted_by_node = later.hinted_by_node;
            }
            Part::ConfigDrive => own.config_drive.clone_from(&spec.config_drive),
            Part::DeploySteps => own.deploy_steps.clone_from(&spec.deploy_steps),
            Part::Partitions => own.partitions.clone_from(&spec.partitions),
            Part::BootWait => {
                own.boot_timeout_seconds = spec.boot_timeout_seconds;
                own.has_exact_boot_timeout = spec.has_exact_boot_timeout;
            }
            Part::Options => {
                own.bootc.clone_from(&spec.bootc);
                let template = spec.installation.as_ref().and_then(|it| it.ks_template.as_ref());
                own.installation.iter_mut().for_each(|it| it.ks_template = template.cloned());
            }
            Part::Content => {}
        }
    }
}

/// Sets a field that is absent.
fn fill<T: Default + PartialEq>(field: &mut T, old: T) {
    if *field == T::default() {
        *field = old;
    }
}

fn fill_partitions(request: &mut DeploymentInput, old: PartitionInput) {
    let Some(image) = request.image_mut() else { return };
    fill(&mut image.image_type, ImageType::Partition.into_str().to_owned());
    if image.image_type == ImageType::Partition.into_str() {
        let new = request.partitions.get_or_insert_default();
        fill(&mut new.root_gb, old.root_gb);
        fill(&mut new.swap_mb, old.swap_mb);
        fill(&mut new.ephemeral_gb, old.ephemeral_gb);
        fill(&mut new.ephemeral_format, old.ephemeral_format);
        fill(&mut new.preserve_ephemeral, old.preserve_ephemeral);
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
