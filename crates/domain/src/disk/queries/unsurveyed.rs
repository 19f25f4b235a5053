//! The root disk for ironic-python-agent, which reports no disks before it writes. It gets the id
//! of the disk that the record suggests, and so verifies it on the machine.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{last_survey, rules, work};
use crate::disk::DiskHints;
use crate::disk::selection::{Hints, has_operator, selected};
use crate::disk::survey::identity::{id_hint, missing, stable_hints};
use crate::disk::survey::{
    Fate, Home, Location, MediumKind, Place, RootRequest, RootVolume, Source, Survey, Work, Writer,
    lasting, plan,
};
use crate::inspection::Disk;
use crate::machine::State;
use crate::model::{Problem, Reason};
use crate::node::Node;

/// The root device hints for ironic-python-agent, which reports no disks before it writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PythonAgentRoot {
    pub hints: Hints,
    /// The disk whose id, position or size they include. The agent writes that one, or none.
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
    let Some(mut request) = work(state, node).root else { return Ok(root) };
    let mut survey =
        Survey { source: Source::PythonAgent, ..last_survey(state, node).into_owned() };
    survey.disks.iter_mut().for_each(|it| it.contents = None);
    let listing = survey.plain_disks();
    if let Some(disk) = state.previewed_disks(node.id).and_then(|it| it.written()) {
        root.hints = id_hint(disk, &listing).into_iter().collect();
        root.disk = Some(disk.clone());
        return Ok(root);
    }
    if let Some(RootVolume { volume, device, .. }) = default_volume(&request) {
        // That agent can be told nothing else of a volume whose id is unknown.
        let id = device.as_ref().and_then(Disk::id_hint);
        root.hints = id.or_else(|| size_hint(&volume.disk)).into_iter().collect();
        return Ok(root);
    }
    let kept = request.home_to_keep().and_then(Home::disk);
    let is_listed = |it: &&Disk| missing(std::slice::from_ref(it), &listing).is_empty();
    if let Some(home) = kept.filter(|it| request.is_own || is_listed(it)) {
        return Ok(on_system_disk(home, &request.hints, &survey));
    }
    if state.survey(node.id).is_none() && node.disks().is_empty() {
        let is_adopted = |it: &Home| it.place == Place::Unknown(Writer::Adoption);
        let is_open = request.home_to_keep().is_some_and(is_adopted) && request.hints.is_empty();
        let is_ambiguous =
            is_open && state.replaces_system(node) && lists_several_disks(state, node);
        return if is_ambiguous { Err(unknown_system_disk()) } else { Ok(root) };
    }
    let has_lost_home = kept.is_some();
    let hints = DiskHints::parse("root_device", &request.hints)?;
    // Where the system's disk is unknown, only a rebuild of an adopted system needs a hint.
    request.home.take_if(|it| match it.place {
        Place::Disk(_) => false,
        Place::Unknown(writer) => writer != Writer::Adoption || !state.replaces_system(node),
    });
    let is_rebuild = request.home.is_some();
    let planned = plan(&survey, &rules(state, node)?, &Work::new(Some(request), Fate::Kept));
    if let Some(refusal) = planned.refusal.filter(|_| has_lost_home && planned.root.is_none()) {
        return Err(refusal);
    }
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
            return Err(unknown_system_disk());
        }
        None => {
            // Without an id, its size at least keeps the rebuild off a data disk.
            let is_open = is_rebuild && !hints.name_one_disk() && survey.disks.len() > 1;
            root.hints.extend(suggested.filter(|_| is_open).and_then(size_hint));
        }
    }
    Ok(root)
}

fn unknown_system_disk() -> Problem {
    let message = "ironic-python-agent cannot tell which disk holds the system that this rebuild \
                   replaces; name it with a root_device hint such as serial";
    Problem::new(Reason::AmbiguousRootDevice, message)
}

/// Whether the BMC has listed more than one medium that an agent sees, when the node was adopted.
fn lists_several_disks(state: &State, node: &Node) -> bool {
    let listed = state.storage(node.id).disks.survey.iter().flat_map(|it| &it.listed);
    listed.filter(|it| it.kind <= MediumKind::DirectDrive).count() > 1
}

/// The hints for the system's disk, or for its replacement once the agent has missed it.
fn on_system_disk(home: &Disk, given: &Hints, survey: &Survey) -> PythonAgentRoot {
    let listing = survey.plain_disks();
    // A replacement is recorded without an id.
    let is_in_place = |it: &&Disk| {
        !it.by_path.is_empty() && (&it.by_path, it.size_bytes) == (&home.by_path, home.size_bytes)
    };
    let listed = listing.iter().find(is_in_place).filter(|_| id_hint(home, &[]).is_none());
    let home = listed.unwrap_or(home);
    let fallback = replacement_hints(home, given, survey);
    match fallback {
        Some(hints) if survey.is_outdated => {
            // The next rebuild needs the same guard, and has no id either.
            let Disk { name, size_bytes, by_path, .. } = home.clone();
            let disk = Disk { name, size_bytes, by_path, ..Disk::default() };
            PythonAgentRoot { disk: (hints != *given).then_some(disk), hints, is_optional: false }
        }
        fallback => PythonAgentRoot {
            hints: stable_hints(home, &listing),
            disk: Some(home.clone()),
            is_optional: fallback.is_some(),
        },
    }
}

/// The node as ironic-python-agent gets it, with the hints of [`python_agent_root`]. The disks that
/// are protected by their position are also protected by their id, because it does not stop for an
/// entry that matches no disk. So are the known remote disks, which it would erase like local ones.
#[must_use]
pub fn for_python_agent(state: &State, node: &Node) -> Node {
    let mut bound = node.clone();
    if let (Ok(root), Some(deployment)) = (python_agent_root(state, node), &mut bound.deployment) {
        deployment.spec.root_device = root.hints;
    }
    let ids = state.protected_ids(node).into_iter().map(|(name, value)| json!({ name: value }));
    let added: Vec<_> =
        ids.chain(remote_disks(state, &bound).map(|(name, id)| json!({ name: id }))).collect();
    if !added.is_empty() {
        let properties = &mut Arc::make_mut(&mut bound.spec).properties;
        if let Value::Array(entries) =
            properties.entry("skip_block_devices").or_insert_with(|| json!([]))
        {
            entries.extend(added);
        }
    }
    bound
}

/// The ids of the remote disks that no rule allows to be erased, and that the hints do not select.
fn remote_disks(state: &State, node: &Node) -> impl Iterator<Item = (String, String)> + use<> {
    let survey = last_survey(state, node);
    let planned =
        plan(&survey, &rules(state, node).unwrap_or_default(), &Work::new(None, Fate::Erased));
    let hints = node.deployment.as_ref().map(|it| &it.spec.root_device).filter(|it| !it.is_empty());
    let is_root =
        |disk: &Disk| hints.is_some_and(|it| !selected(it, std::slice::from_ref(disk)).is_empty());
    let disks = survey.disks.iter().zip(planned.fates);
    let remote = disks.filter(|(it, own)| {
        it.location == Location::Remote && own.fate == Fate::Kept && !is_root(&it.disk)
    });
    Vec::from_iter(remote.filter_map(|(it, _)| it.disk.id_hint())).into_iter()
}

/// The root volume, if the request has no hints and no system's disk comes first.
fn default_volume(request: &RootRequest) -> Option<&RootVolume> {
    let has_home = request.home_to_keep().and_then(Home::disk).is_some();
    request.volume.as_ref().filter(|it| request.hints.is_empty() && (it.is_unused || !has_home))
}

fn size_hint(disk: &Disk) -> Option<(String, String)> {
    Some(disk.size_bytes >> 30).filter(|it| *it > 0).map(|it| ("size".to_owned(), it.to_string()))
}

/// Hints for a replacement of the system's disk that can select none of the other known disks.
fn replacement_hints(home: &Disk, hints: &Hints, survey: &Survey) -> Option<Hints> {
    let is_id = |name: &String| name == "serial" || name.starts_with("wwn");
    if hints.keys().any(is_id) && !has_operator(hints) {
        return None;
    }
    let others = missing(&survey.plain_disks(), std::slice::from_ref(home));
    let mut sized = hints.clone();
    sized.extend(size_hint(home));
    // Unlike those, its bay also excludes a disk that was added since the survey.
    let placed = (!home.by_path.is_empty()).then(|| {
        lasting(hints).into_iter().chain([("by_path".to_owned(), home.by_path.clone())]).collect()
    });
    let mut all = placed.into_iter().chain([hints.clone(), sized]);
    all.find(|hints| selected(&lasting(hints), &others).is_empty())
}
