//! The commands that a project may give for its nodes.

use super::{
    Refusal, View, check_cleaned, check_erased, check_own_system, check_owner, check_released,
    check_replacement, denied, grants, is_seen,
};
use crate::bmc::{ManagementChange, PowerState, PowerTarget};
use crate::deployment::DeployInterface;
use crate::fitness::{Alert, PARTS, Severity, TENANT};
use crate::machine::{CommandBody, State};
use crate::model::ids::NodeId;
use crate::model::{Cause, Invalid, RequestError};
use crate::network::is_network_key;
use crate::node::{FieldChange, Node, NodeSpec, ProvisionState};
use crate::order::{Action, PRIVATE_PARTS};
use crate::tenant::Item;

pub(super) const NEEDS_ALL_NODES: &str = "that requires access to all nodes";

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
    let node = seen_node(name, state, node)?;
    check_released(project, state, node)?;
    let Some(action) = body.action() else { return check_relation(name, state, node, body) };
    if runs_own_code(action) || starts_medium(node, action) {
        check_erased(project, state, node)?;
    } else if reaches_disks(action) {
        check_cleaned(project, state, node)?;
    }
    check_action(project, state, node, action)?;
    // This adoption trusts its caller that the machine runs a system, and not the agent.
    if matches!(action, Action::Adopt(_))
        && state.attachment(node.id).is_stale
        && node.spec.separates_tenants()
    {
        let reason = "it may still run the agent from before a restore; power it off first, or \
                      ask an operator to adopt it";
        return Err(denied(project, "adopt", node, reason));
    }
    grants::check_order(name, state, node, action)
}

/// Refuses to deploy the instance of the project that `instance_info` names onto another project's
/// node or data. Nova has no project itself, so [`check_change`] does not restrict it.
///
/// # Errors
/// The [`Refusal`].
pub fn check_instance(state: &State, node: &Node) -> Result<(), Refusal> {
    let project = node.spec.instance_project();
    let Some(project) = project.filter(|_| node.provision.state == ProvisionState::Available)
    else {
        return Ok(());
    };
    if !["", project].contains(&node.spec.lessee.as_str()) {
        let reason = "is leased to another project than instance_info.project_id; use another \
                      node, or end the lease";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    if state.is_uncleaned_for(node, project) {
        let reason = state.uncleaned_reason(node);
        return Err(Refusal::Rejected(RequestError::of_node(
            &node.label(),
            Cause::NodeNotCleaned,
            reason,
        )));
    }
    Ok(())
}

pub(super) fn seen_node<'a>(
    project: &str,
    state: &'a State,
    id: NodeId,
) -> Result<&'a Node, Refusal> {
    state
        .node(id)
        .filter(|node| is_seen(Some(project), node))
        .ok_or_else(|| Refusal::Rejected(RequestError::not_found("node", &id.to_string())))
}

/// Checks that the project is the node's owner or its system's user, as the order requires.
fn check_action(
    project: Option<&str>,
    state: &State,
    node: &Node,
    action: &Action,
) -> Result<(), Refusal> {
    let as_owner = |action| check_owner(project, action, node);
    let as_user = |action| as_owner(action).and_then(|()| check_own_system(project, state, node));
    let view = View::new(project, state, node);
    match action {
        Action::Deploy(_) | Action::ProvideAndDeploy(_) | Action::Rebuild(_) | Action::Adopt(_) => {
            check_replacement(project, state, node, inherits(view, action))?;
            // From `manageable`, the order cleans the node first.
            if node.provision.state == ProvisionState::Manageable && !state.needs_power_off(node) {
                return Ok(());
            }
            check_cleaned(project, state, node)
        }
        // An inspection would accept the loss of a disk that can return with its data.
        Action::Inspect
            if state.survey(node.id).is_some_and(|survey| survey.missing_count > 0)
                && !view.admits(&Item::Disks) =>
        {
            let reason = "a disk with an earlier tenant's data is missing; ask an operator to \
                          reconnect it, or to inspect the node";
            Err(denied(project, "inspect", node, reason))
        }
        // It would accept the loss of those parts.
        Action::Inspect if node.machine.alerts.contains_key(PARTS) => as_user("inspect"),
        Action::Power { target: PowerTarget::Nmi, .. } => as_user("send an NMI to"),
        Action::Power { boot_device: Some(_), .. } => as_user("set the boot device of"),
        Action::Management(ManagementChange::Indicator(_)) => as_owner("set the indicator of"),
        Action::Stage(_) => as_owner("stage an image on"),
        Action::Undeploy | Action::Abort | Action::Manage | Action::Power { .. } => Ok(()),
        Action::Inspect
        | Action::Clean(_)
        | Action::Provide
        | Action::Rescue { .. }
        | Action::Unrescue
        | Action::Service(_)
        | Action::Unhold
        | Action::Management(_) => check_own_system(project, state, node),
    }
}

/// [`check_action`] for a command that is no order.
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
    match body {
        CommandBody::CallBack { .. } => Ok(()),
        CommandBody::SetAlert { source, alert, .. } => {
            if source != TENANT {
                let action = format!("use another source than `{TENANT}` for an alert of");
                check_owner(project, &action, node)?;
            }
            // An earlier tenant's warning must not keep this one from reporting a fault.
            let is_replaceable = |present: &&Alert| {
                source == TENANT && alert.is_some() && present.severity == Severity::Warning
            };
            let present = node.machine.alerts.get(source).filter(|it| !is_replaceable(it));
            match present.and_then(|alert| alert.tenure.as_ref()) {
                Some(tenure) if !tenure.admits(name) => {
                    let reason = "somebody else has raised it; an operator can clear it";
                    Err(denied(project, &format!("change the alert `{source}` of"), node, reason))
                }
                Some(_) | None => Ok(()),
            }
        }
        CommandBody::AttachVif { .. }
        | CommandBody::DetachVif { .. }
        | CommandBody::ReleaseTurn { .. } => check_own_system(project, state, node),
        CommandBody::SetMaintenance { .. } => as_owner("set the maintenance of"),
        CommandBody::HandOverNodes { owner, .. } => {
            as_user("hand over")?;
            match owner.iter().all(|it| it == name) {
                true => Ok(()),
                false => Err(denied(project, "change the owner of", node, NEEDS_ALL_NODES)),
            }
        }
        CommandBody::UpdateNode { changes, .. } => {
            let mut spec = NodeSpec::clone(&node.spec);
            changes.iter().for_each(|change| change.apply(&mut None, &mut spec));
            let is_note = |it| is_of_extra(it) && name != node.spec.owner;
            if changes.iter().all(|it| is_of_instance(it) || is_note(it)) {
                check_own_system(project, state, node)?;
                return check_notes(name, state, node, &spec);
            }
            as_owner("change more than the instance_info and extra of")?;
            check_update(name, state, node, &spec)
        }
        _ => Err(denied(project, body.name(), node, NEEDS_ALL_NODES)),
    }
}

/// Whether the order is completed from a deployment, other than by repeating the caller's own.
fn inherits(view: View<'_, '_>, action: &Action) -> bool {
    let Action::Rebuild(order) = action else { return false };
    if order.is_repeat {
        return view.hides_deployment();
    }
    PRIVATE_PARTS.into_iter().any(|part| order.reset.keeps(part))
}

/// A lessee's keys end with its lease, so it cannot take those of the owner or an operator.
fn check_notes(name: &str, state: &State, node: &Node, spec: &NodeSpec) -> Result<(), Refusal> {
    let mut changed = node.spec.extra.iter().filter(|(key, it)| spec.extra.get(*key) != Some(it));
    let taken = changed.find(|(key, _)| state.label(node, &Item::Extra((*key).clone())).is_empty());
    taken.map_or(Ok(()), |(key, _)| {
        let reason = "the owner or an operator has set it; keep it, and use another key";
        Err(denied(Some(name), &format!("change extra.{key} of"), node, reason))
    })
}

/// Whether the order lets its caller use what is on the disks.
const fn reaches_disks(action: &Action) -> bool {
    matches!(
        action,
        Action::Adopt(_)
            | Action::Clean(_)
            | Action::Rescue { .. }
            | Action::Service(_)
            | Action::Management(_)
            | Action::Power { boot_device: Some(_), .. }
            | Action::Stage(_)
    )
}

/// Whether the order lets its caller read the disks' bytes, with no erasure before.
#[expect(clippy::wildcard_enum_match_arm, reason = "other actions run nothing of the caller's")]
fn runs_own_code(action: &Action) -> bool {
    match action {
        Action::Adopt(_)
        | Action::Rescue { .. }
        | Action::Service(_)
        | Action::Management(ManagementChange::VirtualMedia(Some(_)))
        | Action::Power { boot_device: Some(_), .. } => true,
        Action::Clean(steps) => steps.iter().any(|step| step.requested().is_some()),
        Action::Deploy(order) | Action::Rebuild(order) => {
            !order.is_repeat && !order.spec.installs_system()
        }
        _ => false,
    }
}

/// Whether the order may boot the medium of an unused machine.
fn starts_medium(node: &Node, action: &Action) -> bool {
    matches!(action, Action::Power { target, .. } if target.state() == PowerState::On)
        && node.deployment.is_none()
        && node.management.has_medium()
}

/// Judges an owner's update by its effect, so that no form of a request evades a rule.
pub(super) fn check_update(
    name: &str,
    state: &State,
    node: &Node,
    spec: &NodeSpec,
) -> Result<(), Refusal> {
    let project = Some(name);
    if let Some(field) = changed_site_field(&node.spec, spec) {
        return Err(denied(project, &format!("change the {field} of"), node, NEEDS_ALL_NODES));
    }
    if let Some(field) = weakened_cleaning(state, &node.spec, spec) {
        let reason = format!("this {field} would, and {NEEDS_ALL_NODES}");
        return Err(denied(project, "reduce the cleaning of", node, &reason));
    }
    if spec.boot_device.is_some() && spec.boot_device != node.spec.boot_device {
        check_own_system(project, state, node)?;
        check_erased(project, state, node)?;
    }
    // A duplicate blocks both nodes.
    let before = state.nodes_on_bmc_of(&node.spec);
    if state.nodes_on_bmc_of(spec).iter().any(|other| before.iter().all(|it| it.id != other.id)) {
        return Err(denied(project, "set this BMC for", node, "another node has it"));
    }
    grants::check_ramdisk(name, state, node, spec)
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

const fn is_of_extra(change: &FieldChange) -> bool {
    matches!(change, FieldChange::Extra(_) | FieldChange::ExtraKey(..))
}
