//! The inputs of a disk plan for a node's running order, and the disk that an image will go to.

pub(crate) mod added;
pub(crate) mod installer;
mod unsurveyed;

use std::borrow::Cow;

pub use self::added::{added_disks, check_added_disks};
pub use self::installer::{
    Bay, InstallerDisk, check_installer_disk, check_installer_request, installer_disk,
};
pub use self::unsurveyed::{PythonAgentRoot, for_python_agent, python_agent_root};
use crate::deployment::DeployInterface;
use crate::disk::DiskHints;
use crate::disk::selection::{Hints, selected};
use crate::disk::survey::identity::{is_volume, stable_hints};
use crate::disk::survey::protection::listed_ids;
use crate::disk::survey::{
    DiskRules, Fate, Home, KnownDisks, ListedMedium, MediumKind, Place, Purpose, Relocation,
    RootRequest, Source, Survey, Work, Writer, plan,
};
use crate::inspection::Disk;
use crate::machine::State;
use crate::model::{Invalid, Problem, Reason};
use crate::node::Node;
use crate::order::Part;
use crate::order::rules::expectation::plans_of;
use crate::plan::{PlanKind, Step, StepStatus};

/// The last survey, or else what the inventory shows. It informs a preview, and chooses no disk.
#[must_use]
pub fn last_survey<'a>(state: &'a State, node: &Node) -> Cow<'a, Survey> {
    let from_inventory =
        || node.inventory.as_deref().map(Survey::from_inventory).unwrap_or_default();
    state.survey(node.id).map_or_else(|| Cow::Owned(from_inventory()), Cow::Borrowed)
}

/// Checks the disks other than the root disk that have a config drive. cloud-init may read any of them.
///
/// # Errors
/// If one is a local disk that the node does not protect.
pub fn check_config_drives(state: &State, node: &Node, others: &[Disk]) -> Result<(), Problem> {
    let survey = last_survey(state, node);
    let cleaning = plan(&survey, &rules(state, node)?, &Work::new(None, Fate::Erased));
    let mut disks = survey.disks.iter().zip(cleaning.fates).filter(|it| it.1.fate == Fate::Erased);
    let Some((found, _)) = disks.find(|it| others.iter().any(|other| other.name == it.0.disk.name))
    else {
        return Ok(());
    };
    let message = format!(
        "disk {} has an old config drive, from which the new system could take its name and keys; \
         nothing was written. To accept that, protect the disk",
        found.disk
    );
    Err(Problem::new(Reason::ConflictingDisk, message))
}

/// The node's disks, as agents have seen them.
#[must_use]
pub fn known(state: &State, node: &Node) -> KnownDisks {
    let disks = &state.storage(node.id).disks;
    let survey = disks.surveyed().cloned();
    let survey = survey.unwrap_or_else(|| last_survey(state, node).into_owned());
    let erasure = state.last_erasure(node.id).filter(|_| disks.is_erased);
    KnownDisks {
        survey: if survey.source == Source::Bmc { Survey::default() } else { survey },
        missing: disks.missing.clone(),
        erased: erasure.map(|it| it.report.erasure.erased_disks()),
    }
}

/// The known disks once the running step has taken this survey.
#[must_use]
pub fn known_after(state: &State, node: &Node, mut survey: Survey) -> KnownDisks {
    state.root_volume(node.id).iter().for_each(|it| it.label(&mut survey));
    let purpose = match &node.plan {
        Some(plan) if plan.kind == PlanKind::Inspect => Purpose::Inspection,
        Some(plan) if plan.last_erasure().is_some() => Purpose::Erasure,
        Some(_) | None => Purpose::Other,
    };
    let mut known = known(state, node);
    let last = last_survey(state, node);
    if last.source == Source::Bmc {
        let drive = |it| ListedMedium::new("", it, MediumKind::Drive);
        known.survey.listed.extend(last.plain_disks().into_iter().map(drive));
    }
    let at_adoption =
        state.storage(node.id).disks.survey.as_ref().filter(|it| it.source == Source::Bmc);
    if let Some(list) = at_adoption.filter(|_| known.survey.listed.is_empty()) {
        known.survey.listed.clone_from(&list.listed);
    }
    let earlier = &known.survey;
    survey.lacks_history =
        state.home(node).is_some_and(|it| it.place == Place::Unknown(Writer::Adoption))
            && (earlier.lacks_history || (earlier.disks.is_empty() && earlier.listed.is_empty()));
    known.after(survey, purpose)
}

/// The node's rules. No volume is required, because only its BMC knows those of a controller.
///
/// # Errors
/// [`Invalid`] naming the property.
pub fn rules(state: &State, node: &Node) -> Result<DiskRules, Invalid> {
    let mut policy = state.disk_policy(node)?;
    // An id among alternatives counts as an entry of its own once its disk is missing.
    let alternatives = policy.skip.iter().filter(|it| listed_ids(it) > 0);
    let lost = alternatives.flat_map(|it| selected(it, state.missing_disks(node.id)));
    let lost: Vec<_> = lost.filter_map(Disk::id_hint).map(|id| [id].into()).collect();
    policy.skip.extend(lost);
    // A write can go on after the disks were reordered, and must still spare these.
    policy.skip.extend(state.protected_ids(node).into_iter().map(|id| [id].into()));
    Ok(DiskRules {
        policy,
        required_volumes: Vec::new(),
        included: node.spec.included_disks()?,
        erase_shared_file_systems: node.spec.erases_shared_file_systems()?,
        ignores_controllers: state
            .erase_policy(node)
            .is_ok_and(|it| !it.ignored_controllers.is_empty()),
    })
}

/// The choice of the root disk for the node's deployment. A disk that is chosen already stands for
/// the system's.
#[must_use]
pub fn root_request(state: &State, node: &Node) -> RootRequest {
    let deployment = node.deployment.as_deref();
    let hints = deployment.map(|it| it.spec.root_device.clone()).unwrap_or_default();
    let chosen = state.root_disk(node).map(|it| Home::new(Place::on(it), hints.clone()));
    let is_rebuild = state.replaces_system(node);
    // A system that runs from memory may have installed another.
    let unknown = || is_rebuild.then(|| Home::new(Place::Unknown(Writer::Adoption), hints.clone()));
    let home = state.home(node).or_else(unknown);
    let is_reset = state.parts(node.id).inheritance.reset.contains(&Part::RootDisk);
    let is_recorded = home.as_ref().is_some_and(|it| it.disk().is_some());
    let relocation = if is_reset && chosen.is_none() {
        Relocation::Reset
    } else if is_rebuild && is_recorded && deployment.is_some_and(|it| it.hinted_by_node) {
        Relocation::ToBlank
    } else {
        Relocation::ByHints
    };
    RootRequest {
        is_own: chosen.is_some(),
        home: chosen.or(home),
        hints,
        relocation,
        volume: state.root_volume(node.id).cloned(),
        missing: state.missing_disks(node.id).to_vec(),
    }
}

/// The changes that the running order's remaining steps make to the disks.
#[must_use]
pub fn work(state: &State, node: &Node) -> Work {
    let plans = plans_of(state, node);
    let steps = plans.iter().flat_map(|plan| &plan.steps);
    let steps: Vec<_> = steps
        .filter(|planned| !matches!(planned.status, StepStatus::Done { .. }))
        .map(|planned| &planned.step)
        .collect();
    let is_external = |step: &&Step| matches!(step, Step::RunPlaybook | Step::RunInstaller);
    let is_raid = |step: &&Step| step.interface() == "raid";
    let write = steps.iter().position(|it| {
        matches!(it, Step::WriteImage | Step::ExecuteBootcInstall) || is_external(it)
    });
    let is_custom = steps.contains(&&Step::Deploy)
        && node
            .deployment
            .as_ref()
            .is_some_and(|it| it.spec.deploy_interface == DeployInterface::CustomAgent);
    let is_open = is_custom
        || steps.iter().any(|it| is_raid(it) || is_external(it) || matches!(it, Step::Plugin(_)));
    let others = match steps
        .iter()
        .any(|it| matches!(it, Step::EraseDevices | Step::EraseDevicesMetadata))
    {
        true => Fate::Erased,
        false if is_open => Fate::AtRisk,
        false => Fate::Kept,
    };
    // The disk that a RAID step is yet to make cannot be chosen.
    let is_choosable = write.is_some_and(|write| !steps[..write].iter().any(is_raid));
    let mut root = is_choosable.then(|| root_request(state, node));
    if others == Fate::Erased && !state.replaces_system(node) {
        root.iter_mut().for_each(|it| it.home = None);
    }
    let starts_with_erasure = plans.first().is_some_and(|it| it.kind == PlanKind::Deploy);
    let last =
        state.last_erasure(node.id).filter(|_| starts_with_erasure && others == Fate::Erased);
    let cleaned = last.map(|it| &it.report.erasure).filter(|it| it.is_detailed());
    // Other programs write only the disk that they are given.
    let is_own_write = write.is_some_and(|it| !is_external(&steps[it]))
        && state.survey(node.id).is_none_or(|it| it.source != Source::PythonAgent);
    let left = state.left_disk(node).filter(|_| is_own_write);
    Work { root, others, cleaned: cleaned.map(|it| it.media.clone()), left }
}

/// Hints for the disks that a RAID step must keep, because the node's system is or may be on them.
/// Empty if the plan is yet to write a system, or removes it.
///
/// # Errors
/// If neither the record nor the last survey shows such a disk.
pub fn system_disks(state: &State, node: &Node) -> Result<Vec<Hints>, Problem> {
    let deployment = state.with_root_disk(node).deployment;
    let Some(deployment) = deployment.filter(|_| node.keeps_system_volume()) else {
        return Ok(Vec::new());
    };
    let survey = last_survey(state, node);
    let listing = survey.plain_disks();
    let hints = &deployment.spec.root_device;
    let is_known = state.root_disk(node).is_some()
        || DiskHints::parse("", hints).is_ok_and(|it| it.identify_one_disk());
    if is_known && !selected(hints, &listing).is_empty() {
        return Ok(vec![hints.clone()]);
    }
    let bootable = survey
        .disks
        .iter()
        .filter(|it| it.contents.as_ref().is_some_and(|it| it.boots_by_bios || it.boots_by_uefi));
    let found: Vec<_> = bootable.map(|it| stable_hints(&it.disk, &listing)).collect();
    if found.is_empty() && deployment.spec.deploy_interface != DeployInterface::Ramdisk {
        let message = "the step keeps the system's volume, and it is not known which one that \
                       is; omit delete_existing, or replace the volumes in a rebuild";
        return Err(Problem::new(Reason::ProtectedDiskAtRisk, message));
    }
    Ok(found)
}

/// The disk that a deployment's image goes to, as far as the inventory can tell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// The disk that a rebuild keeps, or that the hints identify.
    Disk(Box<Disk>),
    /// One of the inventory's disks.
    Inventory,
    /// Possibly a disk that no agent has seen yet.
    Unknown,
}

/// The destination of the node's deployment.
#[must_use]
pub fn destination(state: &State, node: &Node) -> Destination {
    let Some(request) = work(state, node).root else { return Destination::Inventory };
    if let Some(kept) = state.root_disk(node) {
        // A volume may have been expanded.
        return if is_volume(&kept) {
            Destination::Unknown
        } else {
            Destination::Disk(Box::new(kept))
        };
    }
    let hints = DiskHints::parse("", &request.hints).ok();
    match selected(&request.hints, node.disks())[..] {
        // A rebuild that leaves its disk may follow a repair, and cannot follow an inspection.
        _ if state.replaces_system(node) && state.former_disk(node).is_some() => {
            Destination::Unknown
        }
        [] => Destination::Unknown,
        [disk] if hints.is_some_and(|it| it.identify_one_disk()) => {
            Destination::Disk(Box::new(disk.clone()))
        }
        _ => Destination::Inventory,
    }
}
