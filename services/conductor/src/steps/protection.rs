//! Resolves the node's disk policy for a task of the agent, or for a change of controller volumes.

use bessemer_domain::model::disks::{Hints, selected};
use bessemer_domain::model::node::{DiskPolicy, HardwareType, Node};
use bessemer_domain::model::survey::identity::{Recognized, recognize, stable_hints};
use bessemer_domain::model::survey::{DiskRules, Location, Source, Survey};
use bessemer_domain::queries::disks;
use bessemer_domain::{Reason, State};
use bessemer_hardware::WantedVolume;
use bessemer_proto::v1;
use bessemer_wire::survey::policy_to_proto;
use serde_json::json;

use super::context::{Context, bmc, node_of, read};
use super::job::{Failure, Job};
use crate::agent::sessions::Session;
use crate::bmc::hidden;
use crate::bmc::storage::{Protected, Storage, Unresolved, matches_any, names_one_disk};

impl From<Unresolved> for Failure {
    fn from(error: Unresolved) -> Self {
        Self::new(Reason::ProtectedDiskAtRisk, error.to_string())
    }
}

pub(super) async fn storage(context: &Context, job: &Job) -> Result<Storage, Failure> {
    let bmc = bmc(context, job)?;
    Ok(Storage {
        volumes: job.retry(|| bmc.volumes()).await?,
        drives: job.retry(|| bmc.drives()).await?,
    })
}

/// The names in `target_raid_config`, which are protected once the volumes exist.
fn planned_volumes(node: &Node) -> Vec<String> {
    let config = json!(node.spec.target_raid_config.as_ref().map(|config| config.to_json()));
    let disks = config["logical_disks"].as_array().into_iter().flatten();
    disks.filter_map(|disk| disk["volume_name"].as_str().map(str::to_owned)).collect()
}

/// The local disks with a cluster file system, other than the system's. A RAID step keeps them.
pub(super) fn shared_disks(state: &State, node: &Node) -> Vec<Hints> {
    let is_allowed = node.spec.erases_shared_file_systems() == Ok(true);
    let Some(survey) = state.remaining_survey(node.id).filter(|_| !is_allowed) else {
        return Vec::new();
    };
    let listing = survey.plain_disks();
    let root = state.root_disk(node).map(|it| recognize(&it, &listing, &listing));
    let replaced =
        state.replaced_system(node.id).map(|it| it.find(&listing, survey)).unwrap_or_default();
    let shared = survey.disks.iter().enumerate().filter(|(index, it)| {
        it.location == Location::Local
            && !replaced.contains(index)
            && root != Some(Recognized::At(*index))
            && it.contents.as_ref().is_some_and(|it| !it.cluster_file_system.is_empty())
    });
    shared.map(|(_, it)| stable_hints(&it.disk, &listing)).collect()
}

/// The last survey by an agent, without the disks that a change of volumes has affected since.
pub(super) fn remaining_survey(state: &State, node: &Node) -> Survey {
    let seen = state.remaining_survey(node.id).cloned();
    let seen = seen.unwrap_or_else(|| disks::last_survey(state, node).into_owned());
    if seen.source == Source::Bmc { Survey::default() } else { seen }
}

/// Whether the entry lists more ids than it matches disks. The others may be drives of a volume.
fn has_unmatched_id(entry: &Hints, seen: &Survey) -> bool {
    let ids = entry.iter().filter(|(key, _)| *key == "serial" || key.starts_with("wwn"));
    let listed = ids.map(|(_, value)| value.matches("<or>").count()).max();
    listed.is_some_and(|it| it > selected(entry, &seen.plain_disks()).len())
}

/// The step is about to create the `wanted` volumes, and `also` has more disks to keep.
pub(super) async fn for_controller(
    context: &Context,
    job: &Job,
    wanted: &[WantedVolume],
    also: Vec<Hints>,
) -> Result<Protected, Failure> {
    let node = node_of(context, job)?;
    let mut policy = context.cluster.replica.look(|state| state.disk_policy(&node))?;
    policy.skip.extend(also);
    policy.skip.extend(read(context, job, shared_disks)?);
    let storage =
        if policy.protects_disks() { storage(context, job).await? } else { Storage::default() };
    let mut created = planned_volumes(&node);
    created.extend(wanted.iter().filter_map(|it| it.name.clone()));
    let seen = read(context, job, remaining_survey)?;
    Ok(storage.protected(&policy, &seen, &created)?)
}

/// The rules for the disks of `survey`, which gets the names of the protected controller volumes.
pub(super) async fn for_survey(
    context: &Context,
    job: &Job,
    session: &Session,
    survey: &mut Survey,
) -> Result<DiskRules, Failure> {
    let (rules, storage) = resolve(context, job, session, survey).await?;
    storage.name_volumes(survey);
    Ok(rules)
}

pub(super) async fn for_agent(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<v1::DiskPolicy, Failure> {
    let seen = read(context, job, |state, node| match state.survey(node.id) {
        Some(survey) => survey.clone(),
        // Disks that appeared after the agent's greeting are in the recorded inventory.
        None if node.disks().len() > session.inventory.disks.len() => {
            disks::last_survey(state, node).into_owned()
        }
        None => Survey::from_inventory(&session.inventory),
    })?;
    let (rules, _) = resolve(context, job, session, &seen).await?;
    read(context, job, |state, node| {
        policy_to_proto(rules, &disks::root_request(state, node), state.previewed_disks(node.id))
    })
}

/// The node's rules, with each protected volume of a controller as the disk that the agent sees.
async fn resolve(
    context: &Context,
    job: &Job,
    session: &Session,
    seen: &Survey,
) -> Result<(DiskRules, Storage), Failure> {
    let node = node_of(context, job)?;
    let mut rules = read(context, job, disks::rules)??;
    let given = rules.policy.clone();
    let is_unmatched = |entry: &&Hints| names_one_disk(entry) && !matches_any(entry, seen);
    let is_redfish = node.spec.hardware_type().is_some_and(HardwareType::is_redfish);
    let asks_bmc = is_redfish
        && (!given.skip_volumes.is_empty() || given.skip.iter().any(|it| is_unmatched(&it)));
    let storage = if is_redfish && given.skip.iter().any(|it| has_unmatched_id(it, seen)) {
        storage(context, job).await?
    } else if asks_bmc {
        // Without the BMC's answer such an entry matches nothing, which stops the task.
        storage(context, job).await.unwrap_or_default()
    } else {
        Storage::default()
    };
    rules.policy = storage.for_agent(&given, seen)?;
    let is_incomplete = hidden::may_omit_volume(&storage, seen);
    let unresolved = given.skip.iter().find(|it| has_unmatched_id(it, seen));
    if let Some(entry) = unresolved.filter(|_| is_incomplete && rules.policy == given) {
        return Err(Unresolved::Entry(json!(entry).to_string()).into());
    }
    hidden::make_optional(&storage, &mut rules.policy, seen);
    if !session.examines_disks {
        check_other_agent(session, &given, &rules.policy)?;
        if let Some(entry) =
            rules.policy.skip.iter().find(is_unmatched).filter(|_| !seen.disks.is_empty())
        {
            let message = format!(
                "properties.skip_block_devices has {}, which matches no disk",
                json!(entry)
            );
            return Err(Failure::new(Reason::ProtectedDiskMissing, message));
        }
    }
    if !rules.included.is_empty() && !session.surveys_disks {
        let message = "this agent cannot honour properties.erase_block_devices; boot a current \
                       Bessemer deploy ramdisk";
        return Err(Failure::new(Reason::AgentTooOld, message));
    }
    rules.required_volumes.clone_from(&rules.policy.skip_volumes);
    if !node.uses_raid_controller() || !(storage.drives.is_empty() || is_incomplete) {
        // A BMC may omit a volume for a while, so one that has been created is still required.
        let was_created = |name: &String| node.machine.volumes.iter().any(|it| it.name == *name);
        rules.required_volumes.retain(|it| was_created(it) || !planned_volumes(&node).contains(it));
    }
    Ok((rules, storage))
}

/// ironic-python-agent reads the node's properties, and not the policy of a task.
fn check_other_agent(
    session: &Session,
    given: &DiskPolicy,
    needed: &DiskPolicy,
) -> Result<(), Failure> {
    if given == needed && (session.honours_disk_policy || !given.protects_disks()) {
        return Ok(());
    }
    let message = "this agent cannot honour these entries of properties.skip_block_devices; boot \
                   a current Bessemer deploy ramdisk";
    Err(Failure::new(Reason::AgentTooOld, message))
}
