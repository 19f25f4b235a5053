//! Compares a requested deployment with the system on a machine.

use crate::machine::State;
use crate::model::node::{
    ConfigDrive, DeployInterface, Deployment, DeploymentSpec, DiskHints, ImageChecksum, Node,
};
use crate::model::order::Content;

/// The name of the part that says what is installed or booted.
pub const SOURCE: &str = "source";

/// The parts of a request that a system does not match.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Comparison {
    /// The parts that differ.
    pub different: Vec<&'static str>,
    /// The parts that the record of the system does not tell.
    pub unknown: Vec<&'static str>,
}

/// Compares the parts that decide what is on the disks. `content` is that of the request, as far as
/// it is known. `None` if the node has no system.
#[must_use]
pub fn compare(
    state: &State,
    node: &Node,
    wanted: &DeploymentSpec,
    content: &Content,
) -> Option<Comparison> {
    let system = state.system(node)?;
    let running = system.deployment;
    let wanted = &wanted.detected();
    let mut comparison = Comparison::default();
    let mut note = |part, is_same| match is_same {
        Some(true) => {}
        Some(false) => comparison.different.push(part),
        None => comparison.unknown.push(part),
    };
    let is_undescribed = system.is_adopted && running.source().is_none();
    let is_same_source = same_source(wanted, &running.spec);
    note(SOURCE, (is_same_source || !is_undescribed).then_some(is_same_source));
    if is_same_source {
        let images = content.image_for(node, wanted).zip(running.image.as_ref());
        let is_same = images.map(|(wanted, running)| wanted.has_same_content(running));
        note("image checksum", is_same.or_else(|| same_checksum(wanted, &running.spec)));
    }
    // An adoption need not describe more than the source.
    for (part, is_same) in other_parts(state, node, wanted, running, system.is_adopted) {
        note(part, (is_same || !system.is_adopted).then_some(is_same));
    }
    Some(comparison)
}

fn same_source(wanted: &DeploymentSpec, running: &DeploymentSpec) -> bool {
    let source = |spec: &DeploymentSpec| {
        (
            spec.image.as_ref().map(|it| it.source.clone()),
            spec.boot_iso.clone(),
            spec.network_boot.as_ref().map(|it| (it.kernel.clone(), it.ramdisk.clone())),
            spec.installation.as_ref().map(|it| it.source.clone()),
        )
    };
    source(wanted) == source(running)
}

fn same_checksum(wanted: &DeploymentSpec, running: &DeploymentSpec) -> Option<bool> {
    use ImageChecksum::{Digest, File};
    let checksum = |spec: &DeploymentSpec| spec.image.as_ref().and_then(|it| it.checksum.clone());
    match (checksum(wanted), checksum(running)) {
        (None, _) => Some(true),
        (Some(File { url }), Some(File { url: own })) => Some(url == own),
        (Some(Digest { algorithm, value }), Some(Digest { algorithm: used, value: own })) => {
            (algorithm == used).then(|| value == own)
        }
        (Some(_), _) => None,
    }
}

fn other_parts(
    state: &State,
    node: &Node,
    wanted: &DeploymentSpec,
    running: &Deployment,
    is_adopted: bool,
) -> [(&'static str, bool); 8] {
    let own = &running.spec;
    let drive = own.config_drive.clone().unwrap_or_default();
    let drive_has = |same: fn(&ConfigDrive, &ConfigDrive) -> bool| {
        wanted.config_drive.as_ref().is_none_or(|wanted| same(wanted, &drive))
    };
    let root = state.parts(node.id).system.system_disk(node, state.feature_level);
    let hints = DiskHints::parse("", &wanted.root_device).ok();
    let is_on_root = root.zip(hints).is_some_and(|((disk, _), hints)| hints.selects(&disk));
    let is_same_disk =
        wanted.root_device.is_empty() || wanted.root_device == own.root_device || is_on_root;
    // A rebuild does not repeat a step that deletes volumes.
    let steps = |spec: &DeploymentSpec| {
        spec.deploy_steps.iter().filter(|it| !it.deletes_volumes()).cloned().collect::<Vec<_>>()
    };
    let is_same_interface = wanted.deploy_interface == own.deploy_interface
        || (is_adopted && own.deploy_interface == DeployInterface::Noop);
    let options = |spec: &DeploymentSpec| {
        (
            spec.bootc.clone().unwrap_or_default(),
            spec.network_boot.as_ref().map(|it| it.arguments.clone()),
            spec.installation.clone(),
        )
    };
    [
        ("user data", drive_has(|a, b| a.user_data == b.user_data)),
        ("network data", drive_has(|a, b| a.network_data == b.network_data)),
        ("meta data", drive_has(|a, b| a.meta_data == b.meta_data)),
        (
            "config drive",
            drive_has(|a, b| (&a.vendor_data, &a.files) == (&b.vendor_data, &b.files)),
        ),
        ("root device hints", is_same_disk),
        ("partitions", wanted.partitions == own.partitions),
        ("deploy steps", steps(wanted) == steps(own)),
        ("deployment options", is_same_interface && options(wanted) == options(own)),
    ]
}
