//! The disk that a kickstart names. The first rule that applies:
//!
//! 1. Without hints, a template that names its disks is left alone. So is the request's own
//!    template, unless a disk is protected or the system's disk is on record.
//! 2. The disk plan chooses from the last survey. The installer gets that disk's id, or else its
//!    position, and stops before it writes if the machine has no such disk.
//! 3. Without a survey, or for a disk with neither, the text of the one hint is translated.
//!
//! No agent runs before an installer, so the disk may have been replaced since the survey. Unless a
//! hint has its id, a disk in the same bay takes its place, if that is none of the other disks.

use uuid::Uuid;

use super::{last_survey, root_request, rules};
use crate::deployment::{Deployment, DeploymentSpec, kickstart_disk};
use crate::disk::selection::{Hints, has_operator, selected};
use crate::disk::survey::identity::{id_hint, is_volume};
use crate::disk::survey::{Fate, Home, Source, Work, plan};
use crate::disk::{DiskHints, DiskPolicy};
use crate::inspection::Disk;
use crate::machine::State;
use crate::model::ids::PlanId;
use crate::model::{Invalid, Problem, Reason};
use crate::node::Node;
use crate::order::decide::provision::deployment_for;

const ID_HINTS: [&str; 3] = ["serial", "wwn", "wwn_with_extension"];

/// A path that no machine has, for the test of a template before a cleaning surveys the disks.
const UNDECIDED: &str = "disk/by-id/undecided";

/// The length of a WWN with `0x`, and without the vendor's extension.
const SHORT_WWN_BYTES: usize = 18;

/// The target of an installation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InstallerDisk {
    /// The path below `/dev`, or a shell pattern. `None` leaves the choice to the template.
    pub path: Option<String>,
    /// The disk, if the plan has chosen one.
    pub disk: Option<Disk>,
    /// The place of its replacement.
    pub bay: Option<Bay>,
}

/// The place in which an installer may take another disk, if the machine lacks the chosen one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bay {
    /// The path below `/dev`.
    pub path: String,
    /// The paths of the other disks, which are no replacement.
    pub others: Vec<String>,
}

/// The disk for the node's deployment with this kickstart template.
///
/// # Errors
/// The plan's refusal, or a [`Problem`] if the installer cannot be kept off other disks.
pub fn installer_disk(
    state: &State,
    node: &Node,
    template: &str,
) -> Result<InstallerDisk, Problem> {
    let Some(deployment) = node.deployment.as_deref() else { return Ok(InstallerDisk::default()) };
    let policy = DiskPolicy::of(&node.spec)?;
    let hints = &deployment.spec.root_device;
    if deployment.leaves_disks_to(template) {
        return if policy.protects_disks() { Err(at_risk()) } else { Ok(InstallerDisk::default()) };
    }
    if node.pending_deployment().is_some() {
        return Ok(InstallerDisk { path: Some(UNDECIDED.to_owned()), ..InstallerDisk::default() });
    }
    let is_own = deployment.spec.installation.as_ref().is_some_and(|it| it.ks_template.is_some());
    let request = root_request(state, node);
    let has_record = request.home_to_keep().and_then(Home::disk).is_some();
    if is_own && hints.is_empty() && !has_record && !policy.protects_disks() {
        return Ok(InstallerDisk::default());
    }
    let is_adopted = state.system(node).is_some_and(|it| it.is_adopted);
    if is_adopted && hints.is_empty() && !has_record && state.known_disks(node).is_empty() {
        let message = "the disks of an adopted system are unknown, and an installer would take \
                       them all; name its disk with a root_device hint such as serial";
        return Err(Problem::new(Reason::AmbiguousRootDevice, message));
    }
    let listing = last_survey(state, node).plain_disks();
    let disk = planned(state, node)?;
    let position = disk.as_ref().and_then(position);
    let Some(id) = disk.as_ref().and_then(|it| id_path(it, &listing)) else {
        let path = match position {
            Some(position) => Some(position),
            None => translated(node, deployment, &policy)?,
        };
        return Ok(InstallerDisk { path, disk, bay: None });
    };
    let others =
        listing.iter().filter(|it| Some(&it.by_path) != disk.as_ref().map(|it| &it.by_path));
    let others: Option<Vec<_>> = others.map(|it| id_path(it, &listing)).collect();
    let is_fixed = has_id(hints) || state.previewed_disks(node.id).is_some();
    let bay = position.zip(others).filter(|_| !is_fixed).map(|(path, others)| Bay { path, others });
    Ok(InstallerDisk { path: Some(id), disk, bay })
}

/// Checks that the node's deployment would get a disk, as far as that does not depend on a
/// template that only its conductor has.
///
/// # Errors
/// Those of [`installer_disk`].
pub fn check_installer_disk(state: &State, node: &Node) -> Result<(), Problem> {
    let Some(spec) = node.deployment.as_ref().map(|it| &it.spec) else { return Ok(()) };
    if spec.installation.is_none()
        || (spec.root_device.is_empty() && !DiskPolicy::of(&node.spec)?.protects_disks())
    {
        return Ok(());
    }
    installer_disk(state, node, "").map(drop)
}

/// [`check_installer_disk`], for a request to deploy a node that has no deployment.
///
/// # Errors
/// Those of [`installer_disk`].
pub fn check_installer_request(
    state: &State,
    node: &Node,
    spec: &DeploymentSpec,
) -> Result<(), Problem> {
    if spec.installation.is_none() || node.deployment.is_some() {
        return Ok(());
    }
    let mut node = node.clone();
    node.deployment = deployment_for(state, PlanId::new(Uuid::nil()), &node, spec).ok();
    check_installer_disk(state, &node)
}

fn at_risk() -> Problem {
    let message = "an installer does not read properties.skip_block_devices, and may number the \
                   disks differently: name an unprotected disk by the root device hint `serial`, \
                   `wwn` or `by_path`";
    Problem::new(Reason::ProtectedDiskAtRisk, message)
}

pub(crate) fn has_id(hints: &Hints) -> bool {
    ID_HINTS.iter().any(|it| hints.contains_key(*it)) && !has_operator(hints)
}

/// The plan's root disk. `None` if the record cannot tell.
fn planned(state: &State, node: &Node) -> Result<Option<Disk>, Problem> {
    let request = root_request(state, node);
    let mut survey = last_survey(state, node).into_owned();
    if survey.source == Source::Bmc || survey.is_outdated || survey.disks.is_empty() {
        return Ok(request.home_to_keep().and_then(Home::disk).cloned());
    }
    // A node with a system cannot be inspected, so its new disks are unknown.
    let is_unknown = selected(&request.hints, &survey.plain_disks()).is_empty();
    if state.replaces_system(node) && has_id(&request.hints) && is_unknown {
        return Ok(None);
    }
    // A system may have changed any disk since the survey.
    if request.home.is_some() {
        for contents in survey.disks.iter_mut().flat_map(|it| &mut it.contents) {
            contents.is_blank = false;
            contents.boots_by_bios = false;
            contents.boots_by_uefi = false;
        }
    }
    let work = Work::new(Some(request), Fate::Kept);
    let planned =
        plan(&survey, &rules(state, node)?, &work).approved().map_err(|mut problem| {
            if problem.reason == Reason::NoRootDevice && !state.replaces_system(node) {
                problem.message += "; if a disk has changed since the last inspection or cleaning, \
                                inspect or clean the node again";
            }
            problem
        })?;
    state.previewed_disks(node.id).map_or(Ok(()), |it| it.check(&survey, &planned))?;
    Ok(planned.root.map(|it| survey.disks[it].disk.clone()))
}

/// The path for the text of the hints.
fn translated(
    node: &Node,
    deployment: &Deployment,
    policy: &DiskPolicy,
) -> Result<Option<String>, Problem> {
    let hints = &deployment.spec.root_device;
    let parsed = DiskHints::parse("root_device", hints)?;
    let names_protected = node.disks().iter().any(|it| parsed.matches(it) && policy.skips(it));
    let is_link = hints.get("name").is_some_and(|it| it.contains("/dev/disk/"));
    if policy.protects_disks() && (names_protected || !(parsed.identify_one_disk() || is_link)) {
        return Err(at_risk());
    }
    if let Some(installation) = &deployment.spec.installation {
        installation.check_disks(hints, node.inventory.as_deref())?;
    }
    let is_plain = |it: &str| !it.is_empty() && it.chars().all(is_literal);
    match hints.iter().next().filter(|_| hints.len() == 1) {
        Some((name, id)) if name == "serial" && is_plain(id) => Ok(Some(serial_path(id))),
        Some((name, id)) if name.starts_with("wwn") && is_plain(id) => Ok(Some(wwn_path(id))),
        Some(_) | None => kickstart_disk(hints).map_err(|invalid| {
            let reason = "needs a survey of the disks with an installer: inspect or clean the \
                          node, or give one plain `serial`, `wwn`, `by_path` or `name`";
            Invalid::new(&invalid.field, &invalid.value, reason).into()
        }),
    }
}

/// Whether neither a kickstart nor a shell gives the character a meaning.
fn is_literal(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._:-+".contains(character)
}

/// udev replaces the other characters in its links.
fn pattern(text: &str) -> String {
    text.trim().chars().map(|it| if is_literal(it) { it } else { '?' }).collect()
}

fn position(disk: &Disk) -> Option<String> {
    let name = disk.by_path.strip_prefix("/dev/disk/by-path/")?;
    Some(format!("disk/by-path/{}", pattern(name)))
}

/// udev's link for an id that no other disk of the listing has.
fn id_path(disk: &Disk, listing: &[Disk]) -> Option<String> {
    let (name, id) = id_hint(disk, listing)?;
    if name != "serial" {
        let is_cut = is_volume(disk) && id.len() == SHORT_WWN_BYTES;
        return Some(wwn_path(&id) + if is_cut { "*" } else { "" });
    }
    // The link of an NVMe disk also ends in the number of its namespace.
    let is_number = id.len() < 4 && id.chars().all(|it| it.is_ascii_digit());
    let is_suffix = |it: &Disk| {
        it.serial.strip_suffix(&id).is_some_and(|start| start.ends_with(['-', '_', ' ']))
    };
    // That of a USB disk ends in its LUN.
    let is_usb = disk.by_path.contains("-usb-");
    (!is_number && !is_usb && !listing.iter().any(is_suffix)).then(|| serial_path(&id))
}

/// Labels and BMCs write a WWN in upper case, and with another prefix or none.
fn wwn_path(wwn: &str) -> String {
    let wwn = pattern(wwn).to_ascii_lowercase();
    if ["eui.", "uuid.", "nvme."].iter().any(|it| wwn.starts_with(it)) {
        return format!("disk/by-id/nvme-{wwn}");
    }
    format!("disk/by-id/wwn-0x{}", wwn.trim_start_matches("0x").trim_start_matches("naa."))
}

/// The link begins with the bus and the model, whose spelling only udev knows.
fn serial_path(serial: &str) -> String {
    format!("disk/by-id/*[-_]{}", pattern(serial))
}
