//! Resolves the node's disk policy for a task of the agent, or for a change of controller volumes.

use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::survey::identity::stable_hints;
use bessemer_domain::disk::survey::protection::{for_devices, has_unmatched_id, is_unmatched};
use bessemer_domain::disk::survey::{DiskRules, Fate, Location, Shortfall, Survey, near_miss};
use bessemer_domain::disk::{self, DiskPolicy, RaidLayout};
use bessemer_domain::node::Node;
use bessemer_domain::plan::Step;
use bessemer_domain::{Reason, State};
use bessemer_hardware::WantedVolume;
use bessemer_proto::v1;
use bessemer_wire::survey::policy_to_proto;
use serde_json::json;

use crate::agent::sessions::Session;
use crate::bmc::storage::Protected;
use crate::steps::common::bmc_media;
use crate::steps::common::context::{Context, node_of, read};
use crate::steps::common::job::{Failure, Job};

/// The names in `target_raid_config`, which are protected once the volumes exist.
fn planned_volumes(node: &Node) -> Vec<String> {
    let layouts = node.spec.target_raid_config.iter().map(|it| RaidLayout::parse(&it.to_json()));
    layouts.flatten().flat_map(|it| it.entries).filter_map(|it| it.volume_name).collect()
}

/// The local disks with a cluster file system, other than the system's. A RAID step keeps them.
pub(crate) fn shared_disks(state: &State, node: &Node) -> Vec<Hints> {
    let is_allowed = node.spec.erases_shared_file_systems() == Ok(true);
    let Some(survey) = state.remaining_survey(node.id).filter(|_| !is_allowed) else {
        return Vec::new();
    };
    let listing = survey.plain_disks();
    let home =
        state.home(node).filter(|_| state.replaces_system(node) || state.system(node).is_some());
    let root =
        home.and_then(|it| it.find(survey, state.missing_disks(node.id), &Shortfall::default()));
    let shared = survey.disks.iter().enumerate().filter(|(index, it)| {
        it.location == Location::Local
            && root != Some(*index)
            && it.contents.as_ref().is_some_and(|it| !it.cluster_file_system.is_empty())
    });
    shared.map(|(_, it)| stable_hints(&it.disk, &listing)).collect()
}

/// The step is about to create the `wanted` volumes, and `also` has more disks to keep.
pub(crate) async fn for_controller(
    context: &Context,
    job: &Job,
    wanted: &[WantedVolume],
    also: Vec<Hints>,
) -> Result<Protected, Failure> {
    let node = node_of(context, job)?;
    let mut policy = context.cluster.replica.look(|state| state.disk_policy(&node))?;
    policy.skip.extend(also);
    policy.skip.extend(read(context, job, shared_disks)?);
    let mut survey = read(context, job, disk::queries::known)?.survey;
    if policy.protects_disks() {
        relist(context, job, &mut survey).await?;
    }
    let mut created = planned_volumes(&node);
    created.extend(wanted.iter().filter_map(|it| it.name.clone()));
    Ok(Protected::new(&survey, &policy, &created)?)
}

/// Gives a survey the BMC's current list.
pub(crate) async fn relist(
    context: &Context,
    job: &Job,
    survey: &mut Survey,
) -> Result<(), Failure> {
    survey.listed = Box::pin(bmc_media::listing(context, job)).await?;
    read(context, job, |state, node| {
        state.root_volume(node.id).iter().for_each(|it| it.label(survey))
    })
}

pub(crate) async fn for_agent(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<v1::DiskPolicy, Failure> {
    let mut seen = read(context, job, |state, node| match state.survey(node.id) {
        Some(survey) => survey.clone(),
        // Disks that appeared after the agent's greeting are in the recorded inventory.
        None if node.disks().len() > session.inventory.disks.len() => {
            disk::queries::last_survey(state, node).into_owned()
        }
        None => Survey::from_inventory(&session.inventory),
    })?;
    let given = rules(context, job, session, &mut seen).await?;
    let resolved = for_devices(&seen, &given);
    let mut rules = resolved.rules;
    // The choice of the root disk has judged the entries that match nothing.
    let writes_only_root = read(context, job, |state, node| {
        let is_chosen = state.root_disk(node).is_some() && state.home(node).is_some();
        is_chosen && disk::queries::work(state, node).others == Fate::Kept
    })?;
    if writes_only_root && session.kind.is_own() {
        let is_idle =
            |it: &Hints| is_unmatched(it, &seen) || !near_miss::resembled(it, &seen).is_empty();
        rules.policy.skip.retain(|it| !is_idle(it));
        rules.required_volumes.clear();
    } else if let Some(doubt) = resolved.doubt {
        return Err(doubt.into());
    }
    if job.step == Step::EraseDevices && session.kind.is_own() {
        let spared = read(context, job, disk::queries::work)?.spared(&seen);
        let listing = seen.plain_disks();
        rules.policy.skip.extend(spared.iter().map(|it| stable_hints(&it.disk, &listing)));
    }
    if !session.kind.is_own() {
        check_other_agent(&given.policy, &rules.policy)?;
        near_miss::check(&rules.policy, &seen).map_or(Ok(()), Err)?;
        let unmatched = rules.policy.skip.iter().find(|it| is_unmatched(it, &seen));
        if let Some(entry) = unmatched.filter(|_| !seen.disks.is_empty()) {
            let message = format!(
                "properties.skip_block_devices has {}, which matches no disk",
                json!(entry)
            );
            return Err(Failure::new(Reason::ProtectedDiskMissing, message));
        }
    }
    read(context, job, |state, node| {
        // The hints for a chosen disk may also describe one that it has replaced.
        let is_chosen = state.root_disk(node).is_some();
        let earlier = if is_chosen { seen.plain_disks() } else { state.known_disks(node) };
        let left = state.left_disk(node).filter(|it| state.root_disk(node).as_ref() != Some(it));
        let replaced = state.replaced_system(node);
        policy_to_proto(
            rules,
            &earlier,
            replaced.as_ref(),
            left.as_ref(),
            state.previewed_disks(node.id),
        )
    })
}

/// The node's rules. If they may name a volume or a drive, `seen` gets the BMC's current list.
pub(crate) async fn rules(
    context: &Context,
    job: &Job,
    session: &Session,
    seen: &mut Survey,
) -> Result<DiskRules, Failure> {
    let node = node_of(context, job)?;
    let mut rules = read(context, job, disk::queries::rules)??;
    let DiskPolicy { skip, skip_volumes, .. } = &rules.policy;
    let needs_list = skip.iter().any(|it| has_unmatched_id(it, seen));
    let uses_list = !skip_volumes.is_empty() || skip.iter().any(|it| is_unmatched(it, seen));
    if bmc_media::has_listing(&node) && (needs_list || uses_list) {
        // Without the BMC's answer such an entry matches nothing, which stops the task.
        seen.listed.clear();
        relist(context, job, seen).await.or_else(|it| if needs_list { Err(it) } else { Ok(()) })?;
    }
    if !rules.included.is_empty() && !session.kind.is_own() {
        let message = "this agent cannot honour properties.erase_block_devices; boot a current \
                       Bessemer deploy ramdisk";
        return Err(Failure::new(Reason::AgentTooOld, message));
    }
    rules.required_volumes.clone_from(&rules.policy.skip_volumes);
    if !node.uses_raid_controller() || !(seen.listed.is_empty() || seen.view().may_omit_volume()) {
        // A BMC may omit a volume for a while, so one that has been created is still required.
        let was_created = |name: &String| node.machine.volumes.iter().any(|it| it.name == *name);
        rules.required_volumes.retain(|it| was_created(it) || !planned_volumes(&node).contains(it));
    }
    Ok(rules)
}

/// ironic-python-agent reads the node's properties, and not the policy of a task.
fn check_other_agent(given: &DiskPolicy, needed: &DiskPolicy) -> Result<(), Failure> {
    if given == needed {
        return Ok(());
    }
    let message = "this agent cannot honour these entries of properties.skip_block_devices; boot \
                   a current Bessemer deploy ramdisk";
    Err(Failure::new(Reason::AgentTooOld, message))
}
