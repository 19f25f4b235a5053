//! Completes a rebuild with the fields of the previous deployment that only the message can show
//! to be absent. [`Terms::inherit`] adds the others, also for rollouts.

use bessemer_domain::Invalid;
use bessemer_domain::model::node::{
    DeployInterface, Deployment, DeploymentSpec, ImageType, Node, glance_image,
};
use bessemer_domain::model::order::{Part, Terms};
use bessemer_proto::v1;
use bessemer_wire::deployment::spec_to_proto;

use super::resolve::is_image_name;

pub(crate) fn reset_terms(names: &[String], is_rebuild: bool) -> Result<Terms, Invalid> {
    if let Some(name) = names.first().filter(|_| !is_rebuild) {
        return Err(Invalid::new("reset", name, "applies only to a rebuild; omit it"));
    }
    let mut terms = Terms::default();
    terms.reset = names.iter().map(|name| name.parse()).collect::<Result<_, _>>()?;
    Ok(terms)
}

fn keep<T: Default + PartialEq>(field: &mut T, old: T) {
    if *field == T::default() {
        *field = old;
    }
}

pub(crate) fn names_source(spec: &v1::DeploymentSpec) -> bool {
    spec.image.is_some() || !spec.boot_iso.is_empty() || !spec.kernel.is_empty()
}

/// `None` repeats `previous`. A request that `is_from_instance_info` is complete, as in Ironic,
/// except for the root disk and an absent config drive.
pub(crate) fn complete(
    given: Option<v1::DeploymentSpec>,
    previous: &Deployment,
    terms: &mut Terms,
    is_from_instance_info: bool,
) -> Option<v1::DeploymentSpec> {
    terms.replaces = Some(previous.id);
    let mut new = given.or_else(|| (!terms.reset.is_empty()).then(Default::default))?;
    if is_from_instance_info {
        terms.reset.extend(new.config_drive.as_ref().map(|_| Part::ConfigDrive));
        if !new.deploy_interface.is_empty() {
            terms.reset.extend([
                Part::DeploySteps,
                Part::Partitions,
                Part::BootWait,
                Part::Options,
            ]);
            return Some(new);
        }
    }
    let old = spec_to_proto(&previous.spec);
    // An adoption may have no source, and an ISO does not suit the interface of an image.
    let is_same_kind = if new.deploy_interface.is_empty() {
        !names_source(&new)
            || (names_source(&old)
                && new.image.is_some() == old.image.is_some()
                && previous.spec.deploy_interface != DeployInterface::Noop)
    } else {
        new.deploy_interface == old.deploy_interface
    };
    if !is_same_kind {
        return Some(new);
    }
    let repeats_source = !names_source(&new);
    if repeats_source {
        new.image.clone_from(&old.image);
        new.boot_iso = old.boot_iso;
    }
    if new.boot_iso.is_empty() && (repeats_source || terms.keeps(Part::Options)) {
        keep(&mut new.kernel, old.kernel);
        keep(&mut new.ramdisk, old.ramdisk);
    }
    if terms.keeps(Part::Options) {
        keep(&mut new.deploy_interface, old.deploy_interface);
        if !new
            .image
            .as_ref()
            .is_some_and(|it| is_image_name(&it.source) && glance_image(&it.source).is_none())
        {
            keep(&mut new.image_download_source, old.image_download_source);
        }
        if !new.kernel.is_empty() {
            keep(&mut new.kernel_arguments, old.kernel_arguments);
        }
        if let Some(old) = old.anaconda {
            let new = new.anaconda.get_or_insert_default();
            keep(&mut new.stage2, old.stage2);
            keep(&mut new.ks_template, old.ks_template);
        }
    }
    if let Some(old) = old.partitions.filter(|_| terms.keeps(Part::Partitions)) {
        keep_partitions(&mut new, old);
    }
    Some(new)
}

fn keep_partitions(spec: &mut v1::DeploymentSpec, old: v1::PartitionLayout) {
    let Some(image) = &mut spec.image else { return };
    keep(&mut image.image_type, ImageType::Partition.as_str().to_owned());
    if image.image_type == ImageType::Partition.as_str() {
        let new = spec.partitions.get_or_insert_default();
        keep(&mut new.root_gb, old.root_gb);
        keep(&mut new.swap_mb, old.swap_mb);
        keep(&mut new.ephemeral_gb, old.ephemeral_gb);
        keep(&mut new.ephemeral_format, old.ephemeral_format);
        keep(&mut new.preserve_ephemeral, old.preserve_ephemeral);
    }
}

/// `spec` is `given` after it was checked.
pub(crate) fn inherit(
    node: &Node,
    given: &v1::DeploymentSpec,
    mut spec: DeploymentSpec,
    terms: &Terms,
) -> Result<DeploymentSpec, Invalid> {
    // The steps of the allocation's templates are not a request to replace the others.
    let is_implied = given.deploy_steps.is_empty() && given.traits.is_empty();
    let implied = if is_implied { std::mem::take(&mut spec.deploy_steps) } else { Vec::new() };
    let mut spec = terms.inherit(node, spec)?;
    keep(&mut spec.deploy_steps, implied);
    Ok(spec)
}
