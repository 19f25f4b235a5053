//! The commands that a project may give for its nodes.

use super::{
    Refusal, check_cleaned, check_own_deployment, check_own_system, check_owner, check_released,
    denied, grants, is_seen,
};
use crate::machine::{CommandBody, ProvisionVerb, State};
use crate::model::ids::NodeId;
use crate::model::network::is_network_key;
use crate::model::node::{
    DeployInterface, FieldChange, ManagementChange, Node, NodeSpec, PowerState, PowerTarget,
    ProvisionState,
};
use crate::model::{FeatureLevel, Rejection};

const NEEDS_ALL_NODES: &str = "that requires access to all nodes";

/// The keys of `driver_info` that select the site's keys, files, cleaning or control.
const SITE_KEYS: [&str; 5] = [
    "ansible_key_file",
    "cleaning_runbook",
    "directory",
    "fail_on_binding_failure",
    "observe_only",
];

/// Refuses a command that a caller with this project may not give.
///
/// # Errors
/// The [`Refusal`].
pub fn check_change(
    project: Option<&str>,
    state: &State,
    node: NodeId,
    body: &CommandBody,
) -> Result<(), Refusal> {
    let Some(name) = project else { return Ok(()) };
    let missing = || {
        Refusal::Rejected(Rejection::NotFound {
            kind: "node".to_owned(),
            reference: node.to_string(),
        })
    };
    let node = state.node(node).filter(|node| is_seen(project, node)).ok_or_else(missing)?;
    check_released(project, state, node)?;
    if reaches_disks(body.order()) || starts_medium(node, body.order()) {
        check_cleaned(project, state, node)?;
    }
    check_relation(name, state, node, body)?;
    // This adoption trusts its caller that the machine runs a system, and not the agent.
    if matches!(body.order(), CommandBody::Provision { verb: ProvisionVerb::Adopt(_), .. })
        && state.attachment(node.id).is_stale
        && node.spec.separates_tenants()
        && state.feature_level >= FeatureLevel::ISOLATES_TENANTS
    {
        let reason = "it may still run the agent from before a restore; power it off first, or \
                      ask an operator to adopt it";
        return Err(denied(project, "adopt", node, reason));
    }
    grants::check_order(name, state, node, body)
}

/// Checks that the project is the node's owner or its system's user, as the command requires.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new command is denied to projects")]
fn check_relation(
    name: &str,
    state: &State,
    node: &Node,
    body: &CommandBody,
) -> Result<(), Refusal> {
    let project = Some(name);
    let as_owner = |action| check_owner(project, action, node);
    let as_user = |action| as_owner(action).and_then(|()| check_own_system(project, state, node));
    match body.order() {
        CommandBody::Provision {
            verb: ProvisionVerb::Undeploy | ProvisionVerb::Abort | ProvisionVerb::Manage,
            ..
        }
        | CommandBody::CallBack { .. } => Ok(()),
        CommandBody::Provision {
            verb: ProvisionVerb::Deploy(_) | ProvisionVerb::Rebuild(_) | ProvisionVerb::Adopt(_),
            ..
        }
        | CommandBody::ProvideAndDeploy { .. } => {
            check_own_deployment(project, state, node)?;
            // From `manageable`, the order cleans the node first.
            if node.provision.state == ProvisionState::Manageable && !state.needs_power_off(node) {
                return Ok(());
            }
            check_cleaned(project, state, node)
        }
        CommandBody::SetPower { target: PowerTarget::Nmi, .. } => as_user("send an NMI to"),
        CommandBody::SetPower { boot_device: Some(_), .. } => as_user("set the boot device of"),
        CommandBody::SetManagement { change: ManagementChange::Indicator(_), .. } => {
            as_owner("set the indicator of")
        }
        CommandBody::SetPower { .. } => Ok(()),
        CommandBody::Provision { .. }
        | CommandBody::SetManagement { .. }
        | CommandBody::AttachVif { .. }
        | CommandBody::DetachVif { .. } => check_own_system(project, state, node),
        CommandBody::SetMaintenance { .. } => as_owner("set the maintenance of"),
        CommandBody::StageImage { .. } => as_owner("stage an image on"),
        CommandBody::UpdateNode { changes, .. } if changes.iter().all(is_of_instance) => {
            check_own_system(project, state, node)
        }
        CommandBody::UpdateNode { changes, .. } => {
            as_owner("change more than the instance_info of")?;
            check_update(name, state, node, changes)
        }
        _ => Err(denied(project, body.name(), node, NEEDS_ALL_NODES)),
    }
}

/// Whether the command lets its caller use what is on the disks of a node without a deployment.
const fn reaches_disks(body: &CommandBody) -> bool {
    matches!(
        body,
        CommandBody::Provision { verb: ProvisionVerb::Adopt(_) | ProvisionVerb::Clean(_), .. }
            | CommandBody::SetManagement { .. }
            | CommandBody::SetPower { boot_device: Some(_), .. }
            | CommandBody::StageImage { .. }
    )
}

/// Whether the command may boot the medium of an unused machine.
fn starts_medium(node: &Node, body: &CommandBody) -> bool {
    matches!(body, CommandBody::SetPower { target, .. } if target.state() == PowerState::On)
        && node.deployment.is_none()
        && node.management.has_medium()
}

/// Judges an owner's update by its effect, so that no form of a request evades a rule.
fn check_update(
    name: &str,
    state: &State,
    node: &Node,
    changes: &[FieldChange],
) -> Result<(), Refusal> {
    let project = Some(name);
    let mut spec = NodeSpec::clone(&node.spec);
    changes.iter().for_each(|change| change.apply(&mut None, &mut spec));
    if let Some(field) = changed_site_field(&node.spec, &spec) {
        return Err(denied(project, &format!("change the {field} of"), node, NEEDS_ALL_NODES));
    }
    if let Some(field) = weakened_cleaning(state, &node.spec, &spec) {
        let reason = format!("this {field} would, and {NEEDS_ALL_NODES}");
        return Err(denied(project, "reduce the cleaning of", node, &reason));
    }
    if spec.boot_device.is_some() && spec.boot_device != node.spec.boot_device {
        check_own_system(project, state, node)?;
        check_cleaned(project, state, node)?;
    }
    // A duplicate blocks both nodes.
    let before = state.nodes_on_bmc_of(&node.spec);
    if state.nodes_on_bmc_of(&spec).iter().any(|other| before.iter().all(|it| it.id != other.id)) {
        return Err(denied(project, "set this BMC for", node, "another node has it"));
    }
    grants::check_ramdisk(name, state, node, &spec)
}

fn changed_site_field(old: &NodeSpec, new: &NodeSpec) -> Option<String> {
    let fields = [
        ("owner", old.owner != new.owner),
        ("chassis", old.chassis != new.chassis),
        ("conductor_group", old.conductor_group != new.conductor_group),
        ("shard", old.shard != new.shard),
        ("parent_node", old.parent_node != new.parent_node),
        ("disable_power_off", old.disable_power_off != new.disable_power_off),
        ("network_interface", old.network_backend() != new.network_backend()),
    ];
    let mut keys = old.driver_info.keys().chain(new.driver_info.keys());
    let key = keys.find(|key| {
        (SITE_KEYS.contains(&key.as_str()) || is_network_key(key))
            && old.driver_info.get(*key) != new.driver_info.get(*key)
    });
    let field = fields.into_iter().find(|(_, is_changed)| *is_changed);
    field.map(|(name, _)| name.to_owned()).or_else(|| Some(format!("driver_info.{}", key?)))
}

fn weakened_cleaning(state: &State, old: &NodeSpec, new: &NodeSpec) -> Option<&'static str> {
    let weaknesses = |spec: &NodeSpec| {
        let erases_nothing = [DeployInterface::Noop, DeployInterface::Fake];
        [
            ("automated_clean", spec.automated_clean == Some(false)),
            ("automated_clean", !spec.automated_clean.unwrap_or_else(|| state.automated_clean())),
            ("erase_devices", !spec.erase_devices),
            (
                "deploy_interface",
                spec.deploy_interface.is_some_and(|it| erases_nothing.contains(&it)),
            ),
            ("driver", spec.is_fake()),
        ]
    };
    let mut pairs = weaknesses(old).into_iter().zip(weaknesses(new));
    let weakened = pairs.find(|((_, was_weak), (_, is_weak))| *is_weak && !was_weak);
    weakened.map(|((field, _), _)| field).or_else(|| state.weakened_cleaning_rule(old, new))
}

const fn is_of_instance(change: &FieldChange) -> bool {
    matches!(
        change,
        FieldChange::InstanceInfo(_)
            | FieldChange::InstanceInfoKey(..)
            | FieldChange::InstanceName(_)
    )
}
