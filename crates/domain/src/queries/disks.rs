//! The inputs of a disk plan for a node's running order, and the disk that an image will go to.

use std::borrow::Cow;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::machine::State;
use crate::machine::rules::cleaning::is_cleaned;
use crate::machine::rules::expectation::plans_of;
use crate::model::disks::{Hints, selected};
use crate::model::node::{DeployInterface, Disk, DiskHints, Node, PlanKind, Step, StepStatus};
use crate::model::survey::identity::{has_similar_size, id_hint, is_volume, stable_hints};
use crate::model::survey::{
    DiskRules, Fate, KnownDisks, Purpose, RootRequest, Source, Survey, Work, plan,
};
use crate::model::{Invalid, Problem, Reason};

/// The last survey, or else what the inventory shows. It informs a preview, and chooses no disk.
#[must_use]
pub fn last_survey<'a>(state: &'a State, node: &Node) -> Cow<'a, Survey> {
    let from_inventory =
        || node.inventory.as_deref().map(Survey::from_inventory).unwrap_or_default();
    state.survey(node.id).map_or_else(|| Cow::Owned(from_inventory()), Cow::Borrowed)
}

/// What agents have seen of the node's disks.
#[must_use]
pub fn known(state: &State, node: &Node) -> KnownDisks {
    let disks = &state.current_storage(node).disks;
    let survey = disks.survey.as_deref().cloned();
    let survey = survey.unwrap_or_else(|| last_survey(state, node).into_owned());
    let erasure = state.last_erasure(node.id).filter(|_| disks.is_erased);
    KnownDisks {
        survey: if survey.source == Source::Bmc { Survey::default() } else { survey },
        missing: disks.missing.clone(),
        erased: erasure.map(|it| it.report.erasure.erased_disks()),
    }
}

/// What is known once the running step has taken this survey.
#[must_use]
pub fn known_after(state: &State, node: &Node, survey: Survey) -> KnownDisks {
    let purpose = match &node.plan {
        Some(plan) if plan.kind == PlanKind::Inspect => Purpose::Inspection,
        Some(plan) if plan.last_erasure().is_some() => Purpose::Erasure,
        Some(_) | None => Purpose::Other,
    };
    let mut after = known(state, node).after(survey, purpose);
    // No erase report would ever name them, and so end the list.
    if purpose == Purpose::Inspection && !is_cleaned(state, node) {
        after.missing.clear();
    }
    after
}

/// The node's rules. No volume is required, because only its BMC knows those of a controller.
///
/// # Errors
/// [`Invalid`] naming the property.
pub fn rules(state: &State, node: &Node) -> Result<DiskRules, Invalid> {
    Ok(DiskRules {
        policy: state.disk_policy(node)?,
        required_volumes: Vec::new(),
        included: node.spec.included_disks()?,
        erase_shared_file_systems: node.spec.erases_shared_file_systems()?,
    })
}

/// The choice of the root disk for the node's deployment.
#[must_use]
pub fn root_request(state: &State, node: &Node) -> RootRequest {
    let kept = state.root_disk(node);
    let mut earlier = state.known_disks(node);
    earlier.extend(kept.clone().filter(|it| has_unseen_twin(node, it, &earlier)));
    RootRequest {
        hints: node.deployment.as_ref().map(|it| it.spec.root_device.clone()).unwrap_or_default(),
        kept,
        earlier,
        replaced: state.replaced_system(node.id),
        is_own: false,
    }
}

/// Whether a RAID step has made another volume of the size of a disk without an id, and no agent
/// has seen both. The one that remains after a failure could be either.
fn has_unseen_twin(node: &Node, disk: &Disk, known: &[Disk]) -> bool {
    let has_size = |size_bytes| has_similar_size(disk, &Disk { size_bytes, ..Disk::default() });
    let volumes = node.machine.volumes.iter().filter(|it| has_size(it.size_bytes)).count();
    let seen = known.iter().filter(|it| has_size(it.size_bytes)).count();
    id_hint(disk, known).is_none() && volumes > seen.max(1)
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
    Work::new(is_choosable.then(|| root_request(state, node)), others)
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
#[non_exhaustive]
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
    if let Some(kept) = request.kept {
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
        _ if request.replaced.is_some_and(|it| !it.disks.is_empty()) => Destination::Unknown,
        [] => Destination::Unknown,
        [disk] if hints.is_some_and(|it| it.identify_one_disk()) => {
            Destination::Disk(Box::new(disk.clone()))
        }
        _ => Destination::Inventory,
    }
}

/// The root device hints for ironic-python-agent, which reports no disks before it writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct PythonAgentRoot {
    pub hints: Hints,
    /// The disk whose id they include. The agent writes that one, or none.
    pub disk: Option<Disk>,
    /// Whether the deployment may go to another disk if the machine lacks that one.
    pub is_optional: bool,
}

/// Adds to the deployment's hints the id of the disk that the last survey suggests. The agent then
/// verifies the suggestion on the machine.
///
/// # Errors
/// If a rebuild would leave the choice among several disks to the agent's default rule.
pub fn python_agent_root(state: &State, node: &Node) -> Result<PythonAgentRoot, Problem> {
    let own_hints = |node: &Node| node.deployment.as_ref().map(|it| it.spec.root_device.clone());
    let mut root = PythonAgentRoot {
        hints: own_hints(&state.with_root_disk(node)).unwrap_or_default(),
        ..PythonAgentRoot::default()
    };
    let Some(request) = work(state, node).root.filter(|it| it.kept.is_none()) else {
        return Ok(root);
    };
    if let Some(disk) = state.previewed_disks(node.id).and_then(|it| it.written()) {
        root.hints = id_hint(disk, &request.earlier).into_iter().collect();
        root.disk = Some(disk.clone());
        return Ok(root);
    }
    let mut survey =
        Survey { source: Source::PythonAgent, ..last_survey(state, node).into_owned() };
    survey.disks.iter_mut().for_each(|it| it.contents = None);
    if state.survey(node.id).is_none() && node.disks().is_empty() {
        return Ok(root);
    }
    let hints = DiskHints::parse("root_device", &request.hints)?;
    let is_rebuild = request.replaced.is_some();
    let planned = plan(&survey, &rules(state, node)?, &Work::new(Some(request), Fate::Kept));
    let suggested = planned.root.filter(|_| !survey.is_outdated).map(|it| &survey.disks[it].disk);
    match suggested.and_then(|disk| Some((disk, id_hint(disk, &survey.plain_disks())?))) {
        Some((disk, _)) if hints.identify_one_disk() && !root.hints.contains_key("by_path") => {
            root.disk = Some(disk.clone());
        }
        Some((disk, id)) => {
            root.hints.extend([id]);
            root.disk = Some(disk.clone());
            root.is_optional = !is_rebuild;
        }
        None if is_rebuild
            && suggested.is_none()
            && !hints.name_one_disk()
            && survey.disks.len() > 1 =>
        {
            let message = "ironic-python-agent cannot tell which disk holds the system that this \
                           rebuild replaces; name it with a root_device hint such as serial";
            return Err(Problem::new(Reason::AmbiguousRootDevice, message));
        }
        None => {
            // Without an id, its size at least keeps the rebuild off a data disk.
            let is_open = is_rebuild && !hints.name_one_disk() && survey.disks.len() > 1;
            let gib = suggested.map(|it| it.size_bytes >> 30).filter(|it| is_open && *it > 0);
            root.hints.extend(gib.map(|it| ("size".to_owned(), it.to_string())));
        }
    }
    Ok(root)
}

/// The node as ironic-python-agent gets it, with the hints of [`python_agent_root`]. The disks that
/// are protected by their position are also protected by their id, because it does not stop for an
/// entry that matches no disk.
#[must_use]
pub fn for_python_agent(state: &State, node: &Node) -> Node {
    let mut bound = node.clone();
    if let (Ok(root), Some(deployment)) = (python_agent_root(state, node), &mut bound.deployment) {
        deployment.spec.root_device = root.hints;
    }
    let ids = state.protected_ids(node).into_iter().map(|(name, value)| json!({ name: value }));
    let properties = &mut Arc::make_mut(&mut bound.spec).properties;
    if let Some(Value::Array(entries)) = properties.get_mut("skip_block_devices") {
        entries.extend(ids);
    }
    bound
}
