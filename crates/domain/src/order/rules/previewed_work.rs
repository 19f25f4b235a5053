//! Holds a running order to the steps and settings that its preview has shown. The digests are
//! stored format.

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::expectation::plans_of;
use crate::disk::DiskPolicy;
use crate::machine::{Event, State, Subject};
use crate::model::secret::{is_secret_in, is_secret_key};
use crate::model::{Problem, Reason};
use crate::node::Node;
use crate::order::PreviewedWork;
use crate::plan::{PlanKind, Step, StepStatus};

pub(crate) fn digest(value: &Value) -> String {
    hex::encode(&Sha256::digest(value.to_string())[..6])
}

/// A digest of a secret would let its reader test guesses.
fn without_secrets(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| {
                let is_secret = is_secret_key(key) || is_secret_in(&fields, key);
                (key.clone(), if is_secret { Value::Null } else { without_secrets(value.clone()) })
            });
            Value::Object(fields.collect())
        }
        Value::Array(items) => items.into_iter().map(without_secrets).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    }
}

/// The step's name and, if it has arguments or reads settings of the node, a digest of those.
pub(crate) fn signature(state: &State, node: &Node, step: &Step) -> String {
    let asked = step.asked().filter(|it| step.network().is_none() && !it.args.is_empty());
    let creates_volumes = matches!(step, Step::CreateRaid | Step::CreateVolumes);
    let raid = node.spec.target_raid_config.as_ref().filter(|_| creates_volumes);
    let erases = (*step == Step::EraseDevices).then(|| state.erase_policy(node).ok()).flatten();
    let partitions = node.deployment.as_ref().and_then(|it| it.spec.partitions.as_ref());
    let settings = [
        partitions.filter(|_| *step == Step::WriteImage).map(|it| json!(it)),
        asked.map(|it| without_secrets(json!(it.args))),
        raid.map(|it| json!(it.to_json())),
        erases.and_then(|it| it.minimum_level).map(|level| json!(level)),
    ];
    match settings.into_iter().flatten().next() {
        Some(settings) => format!("{}#{}", step.name(), digest(&settings)),
        None => step.name().to_owned(),
    }
}

fn name_in(signature: &str) -> &str {
    signature.rsplit_once('#').map_or(signature, |(name, _)| name)
}

/// The work of the node's plans. With `pending`, only that which has not started.
fn read(state: &State, node: &Node, pending: bool) -> (PreviewedWork, bool) {
    let plans = plans_of(state, node);
    let steps = plans.iter().flat_map(|plan| &plan.steps);
    let steps = steps.filter(|it| !pending || it.status == StepStatus::Pending).map(|it| &it.step);
    // A lease can end at any moment. The erasure for that destroys nothing that a cleaning leaves usable.
    let is_for_tenant = |step: &Step| {
        *step == Step::EraseDevices
            && plans.first().is_some_and(|it| it.kind == PlanKind::Undeploy)
            && !state.always_erases_all_data(node)
    };
    let steps: Vec<_> = steps
        .filter(|step| !is_for_tenant(step))
        .filter(|step| step.may_write() || (step.asked().is_some() && step.network().is_none()))
        .collect();
    let policy = DiskPolicy::of(&node.spec).unwrap_or_default();
    let protection = json!([policy.skip, policy.skip_volumes, policy.erase_remote_devices]);
    let work = PreviewedWork {
        steps: steps.iter().map(|step| signature(state, node, step)).collect(),
        protection: digest(&protection),
    };
    (work, steps.iter().any(|step| step.may_write()))
}

/// The work of an order that has these events.
pub(crate) fn of_order(state: &State, events: &[(Subject, Event)]) -> Option<PreviewedWork> {
    let (before, after) = state.dry_run(events).ok()?;
    Some(read(&after, after.node(before.id)?, false).0)
}

/// Checks that the node's remaining work is that of its order's preview.
pub(crate) fn check(state: &State, node: &Node) -> Result<(), Problem> {
    let mut running = state.operations.running_on(node.id);
    let previewed = running
        .find_map(|it| it.order.previewed.as_ref().filter(|_| it.order.kind.is_provisioning()));
    let Some(previewed) = previewed else { return Ok(()) };
    let (now, writes) = read(state, node, true);
    // The cleaning of an undeployment is planned at its end. Any other plan is fixed, except for
    // the steps that its agent adds.
    let is_open = node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Undeploy);
    let was_shown = |step: &str| previewed.steps.iter().any(|it| name_in(it) == name_in(step));
    let changed = now
        .steps
        .iter()
        .find(|step| !previewed.steps.contains(step) && (is_open || was_shown(step)));
    let dropped = previewed.steps.iter().find(|step| is_open && !now.steps.contains(step));
    let change = match (changed, dropped) {
        (Some(step), _) if was_shown(step) => {
            format!("the settings of step {} have changed", name_in(step))
        }
        (Some(step), _) => format!("step {} would now run", name_in(step)),
        (None, Some(step)) => format!("step {} would no longer run", name_in(step)),
        (None, None) if writes && now.protection != previewed.protection => {
            "properties.skip_block_devices or erase_remote_devices has changed".to_owned()
        }
        (None, None) => return Ok(()),
    };
    let message = format!("the order differs from its preview: {change}; preview it again");
    Err(Problem::new(Reason::PreviewOutdated, message))
}
