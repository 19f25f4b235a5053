//! What a rebuild keeps of the deployment that it replaces.
//!
//! [`Terms::kept`] decides it for every field. The result is merged into the request in two
//! phases: [`Terms::complete`] before the request is checked, and `inherit_from` after.

use std::collections::BTreeMap;

use super::{ImageRequest, Part, PartitionRequest, SourceRequest, Terms};
use crate::model::Invalid;
use crate::model::node::{
    BootcOptions, ConfigDrive, DeployInterface, Deployment, DeploymentSpec, ImageType,
    PartitionLayout, RequestedStep,
};

/// The values of the previous deployment that the terms do not reset.
struct Kept {
    interface: DeployInterface,
    source: SourceRequest,
    root_device: BTreeMap<String, String>,
    config_drive: Option<ConfigDrive>,
    deploy_steps: Vec<RequestedStep>,
    partitions: Option<PartitionLayout>,
    bootc: Option<BootcOptions>,
    boot_timeout_seconds: Option<u32>,
}

impl Terms {
    /// The pattern names every field, so that a new one does not compile without a rule.
    fn kept(&self, previous: &Deployment) -> Kept {
        let spec = previous.asked();
        let mut source = SourceRequest::from(&spec);
        let DeploymentSpec {
            // In `source`, and kept if the request names no source.
            image: _,
            boot_iso: _,
            // In `source`. Their options are kept as `Part::Options`.
            network_boot: _,
            installation: _,
            image_download_source: _,
            deploy_interface,
            root_device,
            config_drive,
            mut deploy_steps,
            partitions,
            bootc,
            boot_timeout_seconds,
        } = spec;
        if !self.keeps(Part::Options) {
            source.deploy_interface.clear();
            source.download_source.clear();
            source.kernel_arguments.clear();
            source.installer = None;
        }
        source.partitions.take_if(|_| !self.keeps(Part::Partitions));
        // Once the step has made the volumes, running it again would delete their data.
        let is_written = previous.write.is_some() || previous.install.is_some();
        deploy_steps.retain(|it| !is_written || it.step != "raid.apply_configuration");
        Kept {
            interface: deploy_interface,
            source,
            root_device: self.unless_reset(Part::RootDisk, root_device),
            config_drive: self.unless_reset(Part::ConfigDrive, config_drive),
            deploy_steps: self.unless_reset(Part::DeploySteps, deploy_steps),
            partitions: self.unless_reset(Part::Partitions, partitions),
            bootc: self.unless_reset(Part::Options, bootc),
            boot_timeout_seconds: self.unless_reset(Part::BootWait, boot_timeout_seconds),
        }
    }

    fn unless_reset<T: Default>(&self, part: Part, value: T) -> T {
        if self.keeps(part) { value } else { T::default() }
    }

    /// Completes a request with the source and options of the previous deployment.
    #[must_use]
    pub fn complete(&self, previous: &Deployment, mut new: SourceRequest) -> SourceRequest {
        let Kept { interface, source: mut old, .. } = self.kept(previous);
        let repeats_source = !new.names_source();
        // An adoption may have no source, and an ISO does not suit the interface of an image.
        let is_same_kind = if new.deploy_interface.is_empty() {
            repeats_source
                || (old.names_source()
                    && new.image.is_some() == old.image.is_some()
                    && interface != DeployInterface::Noop)
        } else {
            new.deploy_interface == interface.as_str()
        };
        if !is_same_kind {
            return new;
        }
        if let Some((installation, image)) =
            previous.spec.installation.as_ref().zip(new.image.as_ref())
            && installation.source.url() != image.source
        {
            [old.kernel, old.ramdisk] = installation.foreign_installer();
        }
        if repeats_source {
            new.image = old.image;
            new.boot_iso = old.boot_iso;
        }
        if new.boot_iso.is_empty() && (repeats_source || self.keeps(Part::Options)) {
            fill(&mut new.kernel, old.kernel);
            fill(&mut new.ramdisk, old.ramdisk);
        }
        fill(&mut new.deploy_interface, old.deploy_interface);
        if !new.image.as_ref().is_some_and(|it| ImageRequest::is_prepared(&it.source)) {
            fill(&mut new.download_source, old.download_source);
        }
        if !new.kernel.is_empty() || old.installer.is_some() {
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
        let is_same_interface = interface == old.interface;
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
            fill(&mut new.boot_timeout_seconds, old.boot_timeout_seconds);
            // The drive carries the report.
            fill(
                &mut new.config_drive,
                (interface != DeployInterface::Ramdisk).then(ConfigDrive::default),
            );
        }
        let no_sizes = PartitionLayout { root_gib: None, swap_mib: None, ephemeral: None };
        if new.partitions == Some(no_sizes) {
            new.partitions = old.partitions.or(new.partitions);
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
            Part::BootWait => own.boot_timeout_seconds = spec.boot_timeout_seconds,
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

fn fill_partitions(request: &mut SourceRequest, old: PartitionRequest) {
    let Some(image) = &mut request.image else { return };
    fill(&mut image.image_type, ImageType::Partition.as_str().to_owned());
    if image.image_type == ImageType::Partition.as_str() {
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
