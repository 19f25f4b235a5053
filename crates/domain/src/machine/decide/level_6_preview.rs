//! FROZEN: do not change what this file computes, not even a word.
//!
//! At feature level 6, an order with `--expect` carries digests of its preview, and `decide`
//! computes them again. They cover display words and the choice of a root disk. With any other
//! result, a replay would reject a command that the log has accepted, and members would diverge.
//! This is therefore a copy of the preview as 0.2.0 had it. Corrections go into `queries::preview`.

use serde_json::json;
use sha2::{Digest, Sha256};

use crate::machine::rules::cleaning::is_cleaned;
use crate::machine::rules::network::add_network_steps;
use crate::machine::{Event, State, Subject};
use crate::model::disks::selected;
use crate::model::node::{
    DeployInterface, Deployment, Disk, ImageChecksum, Node, Plan, PlanKind, Step,
};
use crate::model::{Invalid, Topic};

const PARTS: [&str; 5] = ["id", "machine", "occupant or state", "disks", "image or steps"];

/// The event for an order whose preview still holds.
pub(super) fn confirm(
    state: &State,
    events: &[(Subject, Event)],
    expected: &str,
) -> Result<(Subject, Event), Invalid> {
    if !(PARTS.len() - 1..=PARTS.len()).contains(&expected.split('-').count()) {
        return Err(Invalid::new("expected_facts", expected, "are not those of a preview"));
    }
    let (before, after) = state.dry_run(events)?;
    let node = after.node(before.id).unwrap_or(before);
    let facts = digests(state, before, &after, node)?;
    let pairs = expected.split('-').zip(facts.split('-')).zip(PARTS);
    let changed: Vec<_> =
        pairs.filter(|((old, new), _)| old != new).map(|(_, name)| name).collect();
    if changed.is_empty() {
        return Ok((Subject::Node(node.id), Event::PreviewConfirmed { facts }));
    }
    let reason = format!(
        "differs from the preview in: {}. Nothing was done; preview it again",
        changed.join(", ")
    );
    Err(Invalid::new("node", &node.label(), reason))
}

/// `before` is the node in `state`, and `node` is the same node in the state `after` the order.
pub(crate) fn digests(
    state: &State,
    before: &Node,
    after: &State,
    node: &Node,
) -> Result<String, Invalid> {
    let plans = plans(after, node);
    let deploys = plans.iter().any(|it| [PlanKind::Deploy, PlanKind::Stage].contains(&it.kind));
    let deployment = node.deployment.as_deref().filter(|_| deploys);
    let steps: Vec<_> = plans.iter().flat_map(|plan| &plan.steps).map(|it| &it.step).collect();
    let fates = fates(after, node, deployment, &steps)?;
    let mut disks: Vec<_> =
        fates.iter().map(|(it, fate)| (&it.wwn, &it.serial, it.size_bytes, fate)).collect();
    disks.sort_unstable();

    let identity = before.identity();
    let kinds: Vec<_> = plans.iter().map(|plan| plan.kind).collect();
    let steps: Vec<_> = steps.into_iter().map(Step::name).collect();
    let policy = after.disk_policy(node).unwrap_or_default();
    let hints = deployment.map(|it| &it.spec.root_device);
    let content = deployment.and_then(|it| {
        digest(it, after.source_checksum(node.id)).or_else(|| it.source().map(str::to_owned))
    });
    let power = node.power.request.as_ref().filter(|_| steps.is_empty()).map(|it| it.target);
    let parts = [
        json!(node.id),
        json!([
            identity.uuid,
            identity.serials,
            state.warnings(node.id).contains_key(&Topic::Machine)
        ]),
        json!([
            before.deployment.as_ref().map(|it| it.id),
            before.allocation,
            before.spec.owner,
            before.spec.lessee,
            before.provision.since
        ]),
        json!([disks, kinds, hints, policy.skip, policy.skip_volumes]),
        json!([content, steps, power]),
    ];
    Ok(parts.map(|part| hex::encode(&Sha256::digest(part.to_string())[..6])).join("-"))
}

fn plans(state: &State, node: &Node) -> Vec<Plan> {
    let Some((plan, ..)) = node.current_step() else { return Vec::new() };
    let cleans = plan.kind == PlanKind::Undeploy && is_cleaned(state, node);
    let cleaning = cleans.then(|| state.cleaning_plan(plan.id, node));
    let pending = node.pending_deployment().map(|it| Plan::deploy(it.id, &it.spec));
    let mut plans: Vec<_> = [plan.clone()].into_iter().chain(cleaning).chain(pending).collect();
    plans.iter_mut().for_each(|plan| add_network_steps(state, node, plan));
    plans
}

fn fates<'a>(
    state: &State,
    node: &'a Node,
    deployment: Option<&Deployment>,
    steps: &[&Step],
) -> Result<Vec<(&'a Disk, &'static str)>, Invalid> {
    let has = |test: fn(&Step) -> bool| steps.iter().any(|step| test(step));
    let writes = has(|it| {
        matches!(
            it,
            Step::WriteImage | Step::ExecuteBootcInstall | Step::RunPlaybook | Step::RunInstaller
        )
    });
    let is_open = deployment
        .is_some_and(|it| it.spec.deploy_interface == DeployInterface::CustomAgent)
        || has(|it| {
            it.interface() == "raid"
                || matches!(it, Step::Plugin(_) | Step::RunPlaybook | Step::RunInstaller)
        });
    let others = match has(|it| matches!(it, Step::EraseDevices | Step::EraseDevicesMetadata)) {
        true => "erased",
        false if is_open => "at risk",
        false => "kept",
    };
    let disks = node.inventory.as_ref().map_or(&[][..], |it| &it.disks);
    if !writes && others == "kept" {
        return Ok(disks.iter().map(|disk| (disk, others)).collect());
    }
    let policy = state.disk_policy(node)?;
    let free: Vec<_> = disks.iter().filter(|disk| !policy.skips(disk)).cloned().collect();
    let root = deployment.filter(|_| writes).and_then(|it| root(state, node, it, &free));
    let fate = |disk: &Disk| match disk {
        _ if policy.skips(disk) => "protected",
        _ if root == Some(disk) => "written",
        _ => others,
    };
    Ok(disks.iter().map(|disk| (disk, fate(disk))).collect())
}

/// The only disk that qualifies as the root disk.
fn root<'a>(
    state: &State,
    node: &Node,
    deployment: &Deployment,
    free: &'a [Disk],
) -> Option<&'a Disk> {
    let hints = &deployment.spec.root_device;
    let matching = match state.root_disk(node) {
        Some(kept) => Vec::from_iter(kept.find_in(free)),
        None => selected(hints, free),
    };
    if !hints.is_empty() || matching.len() == 1 {
        return matching.into_iter().min_by_key(|Disk { name, wwn, serial, .. }| {
            (!name.starts_with("/dev/md"), wwn.is_empty(), wwn, serial.is_empty(), serial, name)
        });
    }
    if let Some(array) = matching.iter().find(|disk| disk.name == "/dev/md0") {
        return Some(array);
    }
    let size = matching.iter().map(|disk| disk.size_bytes).filter(|size| *size >= 4 << 30).min()?;
    let mut smallest = matching.into_iter().filter(|disk| disk.size_bytes == size);
    smallest.next().filter(|_| smallest.next().is_none())
}

fn digest(deployment: &Deployment, listed: Option<&ImageChecksum>) -> Option<String> {
    if let Some(ImageChecksum::Digest { algorithm, value }) =
        listed.or(deployment.spec.image.as_ref()?.checksum.as_ref())
    {
        return Some(format!("{algorithm}:{value}"));
    }
    if let Some(image) = &deployment.image {
        if image.lacks_digest() {
            return Some(format!("id:{}", image.id));
        }
        return Some(format!("{}:{}", image.raw_hash_algo, image.raw_hash_value));
    }
    let reference = deployment
        .container
        .as_ref()
        .map(|it| it.reference.as_str())
        .or_else(|| deployment.source())?;
    Some(format!("sha256:{}", reference.rsplit_once("@sha256:")?.1))
}
