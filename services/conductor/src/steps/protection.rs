//! Resolves the node's disk policy for a task of the agent, or for a change of controller volumes.

use bessemer_domain::Reason;
use bessemer_domain::model::disks::{Hints, selected};
use bessemer_domain::model::node::{DiskPolicy, HardwareType, Node};
use bessemer_proto::v1;
use bessemer_wire::machine::disk_policy_to_proto;
use serde_json::json;

use super::context::{Context, bmc, node_of};
use super::job::{Failure, Job};
use crate::agent::sessions::Session;
use crate::bmc::storage::{Protected, Storage, Unresolved, names_one_disk};

impl From<Unresolved> for Failure {
    fn from(error: Unresolved) -> Self {
        Self::new(Reason::ProtectedDiskAtRisk, error.to_string())
    }
}

pub(super) async fn storage(context: &Context, job: &Job) -> Result<Storage, Failure> {
    let bmc = bmc(context, job)?;
    Ok(Storage {
        volumes: job.persist(|| bmc.volumes()).await?,
        drives: job.persist(|| bmc.drives()).await?,
    })
}

/// The names in `target_raid_config`, which are protected once the volumes exist.
fn planned_volumes(node: &Node) -> Vec<String> {
    let config = json!(node.spec.target_raid_config.as_ref().map(|config| config.to_json()));
    let disks = config["logical_disks"].as_array().into_iter().flatten();
    disks.filter_map(|disk| disk["volume_name"].as_str().map(str::to_owned)).collect()
}

/// `created` names the volumes that the step is about to create.
pub(super) async fn for_controller(
    context: &Context,
    job: &Job,
    mut created: Vec<String>,
) -> Result<Protected, Failure> {
    let node = node_of(context, job)?;
    let policy = context.cluster.replica.look(|state| state.disk_policy(&node))?;
    let storage =
        if policy.protects_disks() { storage(context, job).await? } else { Storage::default() };
    created.extend(planned_volumes(&node));
    Ok(storage.protected(&policy, node.disks(), &created)?)
}

pub(super) async fn for_agent(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<v1::DiskPolicy, Failure> {
    let node = node_of(context, job)?;
    let given = context.cluster.replica.look(|state| state.disk_policy(&node))?;
    // Disks that appeared after the agent's greeting are in the recorded inventory.
    let seen = std::cmp::max_by_key(node.disks(), &session.inventory.disks, |disks| disks.len());
    let is_unmatched = |entry: &&Hints| names_one_disk(entry) && selected(entry, seen).is_empty();
    let asks_bmc = node.spec.hardware_type().is_some_and(HardwareType::is_redfish)
        && (!given.skip_volumes.is_empty() || given.skip.iter().any(|it| is_unmatched(&it)));
    // Without the BMC's answer such an entry matches nothing, which stops the task.
    let storage =
        if asks_bmc { storage(context, job).await.unwrap_or_default() } else { Storage::default() };
    let policy = storage.for_agent(&given, seen)?;
    if !session.examines_disks {
        check_other_agent(session, &given, &policy)?;
        if let Some(entry) = policy.skip.iter().find(is_unmatched).filter(|_| !seen.is_empty()) {
            let message = format!(
                "properties.skip_block_devices has {}, which matches no disk",
                json!(entry)
            );
            return Err(Failure::new(Reason::ProtectedDiskMissing, message));
        }
    }
    let mut required_volumes = policy.skip_volumes.clone();
    if !node.uses_raid_controller() || !storage.drives.is_empty() {
        required_volumes.retain(|name| !planned_volumes(&node).contains(name));
    }
    Ok(v1::DiskPolicy {
        required_volumes,
        erase_shared_file_systems: node.spec.erases_shared_file_systems()?,
        ..disk_policy_to_proto(policy)
    })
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
