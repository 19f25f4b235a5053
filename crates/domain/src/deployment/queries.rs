//! Compares a requested deployment with the system on a machine.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use strum::IntoStaticStr;

use crate::deployment::{ConfigDrive, DeployInterface, Deployment, DeploymentSpec, ImageChecksum};
use crate::disk::DiskHints;
use crate::machine::State;
use crate::node::Node;
use crate::order::Content;

/// The name of the part that says what is installed or booted.
pub const SOURCE: &str = "source";

/// The name of the part that says which bytes the source has.
pub const CHECKSUM: &str = "image checksum";

/// The parts of a request that a system does not match.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Comparison {
    /// The parts that differ.
    pub different: Vec<&'static str>,
    /// The parts that are missing from the record of the system.
    pub unknown: Vec<&'static str>,
    /// The parts of its config drive that are still sealed, because their key is missing.
    pub sealed: Vec<&'static str>,
}

/// What to do with a system, given the deployment that is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Verdict {
    /// It is that deployment.
    Matches,
    /// It is kept, although parts differ or are unknown.
    Keep,
    /// It may have another image, so only the user can decide.
    Unknown,
    /// It is overwritten.
    Replace,
}

/// The differences for which a user wants a system overwritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Only another source, as in Metal3.
    Source,
    /// Any part that is known to differ.
    Difference,
    /// Any part that may differ.
    Doubt,
}

impl Verdict {
    /// Judges the parts of a [`Comparison`].
    #[must_use]
    pub fn of(different: &[String], unknown: &[String], is_adopted: bool, policy: Policy) -> Self {
        let has = |parts: &[String], name| parts.iter().any(|part| part == name);
        // An adoption often names an image without its checksum.
        let may_be_other_image = !is_adopted && has(unknown, CHECKSUM);
        match policy {
            _ if different.is_empty() && unknown.is_empty() => Self::Matches,
            Policy::Doubt => Self::Replace,
            Policy::Difference if !different.is_empty() => Self::Replace,
            Policy::Source if has(different, SOURCE) => Self::Replace,
            Policy::Difference if may_be_other_image => Self::Unknown,
            _ if has(unknown, SOURCE) => Self::Unknown,
            Policy::Source | Policy::Difference => Self::Keep,
        }
    }
}

impl Policy {
    /// The policy of a request with these options.
    #[must_use]
    pub const fn new(reinstall: bool, follows_source: bool) -> Self {
        match (reinstall, follows_source) {
            (true, _) => Self::Doubt,
            (false, true) => Self::Source,
            (false, false) => Self::Difference,
        }
    }
}

/// A request, with what is known about its image and about that of the system.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The checked request, with the steps of today's deploy templates.
    pub spec: &'a DeploymentSpec,
    /// Its content, as far as it is known.
    pub content: &'a Content,
    /// The names of the steps that the request has itself.
    pub own_steps: &'a [String],
    /// The digest that the source of the system's image had, in hexadecimal.
    pub running_digest: Option<&'a str>,
}

impl<'a> Request<'a> {
    /// A request without steps of its own, for a system whose source digest is not known.
    #[must_use]
    pub const fn new(spec: &'a DeploymentSpec, content: &'a Content) -> Self {
        Self { spec, content, own_steps: &[], running_digest: None }
    }
}

/// Compares the parts that decide what is on the disks. `None` if the node has no system.
#[must_use]
pub fn compare(state: &State, node: &Node, request: Request<'_>) -> Option<Comparison> {
    let system = state.system(node)?;
    let running = system.deployment;
    let wanted = &request.spec.detected();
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
        let images = request.content.image_for(node, wanted).zip(running.image.as_ref());
        let is_same = images.map(|(wanted, running)| wanted.has_same_content(running));
        let listed = state.storage(node.id).source_checksum(node, running.id);
        note(CHECKSUM, is_same.or_else(|| same_checksum(request, running, listed)));
    }
    // An adoption need not describe more than the source.
    let own_drive = running.spec.config_drive.clone().unwrap_or_default();
    let mut sealed = Vec::new();
    for (part, is_same) in wanted.config_drive.iter().flat_map(|it| drive_parts(it, &own_drive)) {
        if is_same != Some(true) && own_drive.has_sealed_parts() {
            sealed.push(part);
        } else {
            note(part, is_same.filter(|is_same| *is_same || !system.is_adopted));
        }
    }
    for (part, is_same) in other_parts(wanted, running, system.is_adopted) {
        note(part, (is_same || !system.is_adopted).then_some(is_same));
    }
    let is_same = same_hints(state, node, wanted, &running.spec);
    note("root device hints", is_same.filter(|is_same| *is_same || !system.is_adopted));
    let is_same = same_steps(request, &running.spec);
    note("deploy steps", is_same.filter(|is_same| *is_same || !system.is_adopted));
    Some(Comparison { sealed, ..comparison })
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

/// `listed` is the digest that the system's checksum file had, if the record has it.
fn same_checksum(
    request: Request<'_>,
    running: &Deployment,
    listed: Option<&ImageChecksum>,
) -> Option<bool> {
    let own = running.spec.image.as_ref().and_then(|it| it.checksum.as_ref());
    let asked = request.spec.image.as_ref().and_then(|it| it.checksum.as_ref());
    if asked.is_none() || asked == own {
        return Some(true);
    }
    let wanted = digest(request.content.checksum.as_ref().or(asked)?)?;
    let raw = running.image.as_ref().filter(|it| it.source_format == "raw");
    let known = [
        own.and_then(digest),
        listed.and_then(digest),
        request.running_digest,
        raw.map(|it| it.raw_hash_value.as_str()),
    ];
    // The length of a digest identifies its algorithm.
    known.into_iter().flatten().find(|it| it.len() == wanted.len()).map(|it| it == wanted)
}

/// Other hints that select the system's disk too are no reason to overwrite it.
fn same_hints(
    state: &State,
    node: &Node,
    wanted: &DeploymentSpec,
    running: &DeploymentSpec,
) -> Option<bool> {
    if wanted.root_device.is_empty() || wanted.root_device == running.root_device {
        return Some(true);
    }
    let storage = state.storage(node.id);
    let root = storage.system.home().and_then(|it| it.disk());
    let hints = DiskHints::parse("", &wanted.root_device).ok();
    let is_on_root = root.zip(hints).is_some_and(|(disk, hints)| hints.selects(disk));
    (!is_on_root).then_some(false)
}

fn digest(checksum: &ImageChecksum) -> Option<&str> {
    if let ImageChecksum::Digest { value, .. } = checksum { Some(value) } else { None }
}

/// The record does not distinguish a template's steps from the request's, so only a missing step of
/// the request is a difference. A rebuild does not repeat a step that deletes volumes.
fn same_steps(request: Request<'_>, running: &DeploymentSpec) -> Option<bool> {
    let steps = |spec: &DeploymentSpec| {
        spec.deploy_steps.iter().filter(|it| !it.deletes_volumes()).cloned().collect::<Vec<_>>()
    };
    let wanted = steps(request.spec);
    let running = steps(running);
    let mut own =
        wanted.iter().filter(|it| request.own_steps.iter().any(|name| it.step.ends_with(name)));
    if own.any(|step| !running.contains(step)) {
        Some(false)
    } else {
        (wanted == running).then_some(true)
    }
}

fn drive_parts(wanted: &ConfigDrive, own: &ConfigDrive) -> [(&'static str, Option<bool>); 4] {
    [
        ("user data", same_user_data(wanted, own)),
        ("network data", Some(wanted.network_data == own.network_data)),
        ("meta data", Some(wanted.meta_data == own.meta_data)),
        ("config drive", Some(wanted.vendor_data == own.vendor_data && wanted.files == own.files)),
    ]
}

/// Line ends and byte-order marks are no reason to overwrite a system: its record may have
/// converted them.
fn same_user_data(wanted: &ConfigDrive, own: &ConfigDrive) -> Option<bool> {
    let normalized = |drive: &ConfigDrive| {
        let bytes = BASE64.decode(drive.user_data.as_ref()?).ok()?;
        Some(String::from_utf8_lossy(&bytes).replace(['\r', '\u{feff}'], ""))
    };
    if wanted.user_data == own.user_data {
        return Some(true);
    }
    (normalized(wanted) != normalized(own)).then_some(false)
}

fn other_parts(
    wanted: &DeploymentSpec,
    running: &Deployment,
    is_adopted: bool,
) -> [(&'static str, bool); 2] {
    let own = &running.spec;
    // `preserve` applies to one rebuild, and is not a property of the disk.
    let partitions = |spec: &DeploymentSpec| {
        let mut layout = spec.partitions.clone()?;
        layout.ephemeral.iter_mut().for_each(|it| it.preserve = false);
        Some(layout)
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
    // Versions up to 0.3.0 stored a request with its derived values.
    let derived = |spec: &DeploymentSpec| options(&spec.clone().with_derived_values());
    let has_same_options = options(wanted) == options(own) || derived(wanted) == derived(own);
    [
        ("partitions", partitions(wanted) == partitions(own)),
        ("deployment options", is_same_interface && has_same_options),
    ]
}
