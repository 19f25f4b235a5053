//! The order of a node's folds, and where the subjects that have kept their form differed.

use super::{Change, LEVEL_5, LEVEL_6, LEVEL_7, Record, Tenancy};
use crate::bmc::fold::power;
use crate::deployment::Deployment;
use crate::deployment::fold::source_rights;
use crate::machine::Event;
use crate::machine::record::{Parts, Tenures};
use crate::network::{self, Attachment};
use crate::node::fold::{faults, warnings};
use crate::node::{Node, ProvisionState, Trigger};
use crate::order::PRIVATE_PARTS;
use crate::plan::PlanKind;
use crate::{agent, bmc};

pub(super) fn fold(old: &mut Record, parts: &mut Parts, node: &mut Node, change: &Change<'_>) {
    let previous = old.storage.previous_deployment();
    old.tenancy.fold(node, previous, change);
    source_rights::fold(&mut parts.source_rights, node, previous, change);
    parts.firmware.fold(node, &parts.work.step_notes, change);
    parts.firmware.digest = None;
    parts.firmware.has_restarted = false;
    warnings::fold(&mut parts.warnings, node, change);
    let ended = old.storage.fold(node, parts.hold.as_ref(), change);
    if change.level >= LEVEL_7 {
        fold_inheritance(parts, &old.tenancy, node, ended, change);
        power::fold(&mut parts.is_power_from_backup, change);
    }
    fold_agent(parts, node, change);
    faults::fold(node, change);
    bmc::fold::fold(node, parts.hold.as_ref(), old.tenancy.uncleaned.is_some(), change);
    fold_departure(&mut parts.network, node, change);
    let ends_adoption = matches!(
        change.event(),
        Event::ProvisionStateChanged { from: ProvisionState::Adopting, .. }
    );
    if change.level >= LEVEL_7 || !ends_adoption {
        network::fold::fold(&mut parts.network, change);
    }
    parts.fold_last_subjects(node, change);
    if change.level < LEVEL_6 {
        *parts = Parts::default();
    }
}

fn fold_agent(parts: &mut Parts, node: &mut Node, change: &Change<'_>) {
    if change.level >= LEVEL_6 {
        parts.agent.fold(node, parts.hold.as_ref(), &mut parts.warnings, change);
        parts.agent.boot.take_if(|_| change.level < LEVEL_7);
        return;
    }
    parts.agent.fold_binding(node, change);
    if parts.agent.is_outdated {
        agent::fold::forbid_reuse(node);
    }
    node.machine.early_boot.take_if(|_| change.level < LEVEL_5);
}

/// Without labels, the private parts of a deployment ended with its lessee.
fn fold_inheritance(
    parts: &mut Parts,
    tenancy: &Tenancy,
    node: &Node,
    ended: Option<Box<Deployment>>,
    change: &Change<'_>,
) {
    let inheritance = &mut parts.inheritance;
    if let Some((own, ended)) = node.deployment.as_ref().zip(ended)
        && ended.id != own.id
        && (ended.spec.uses_disks() || inheritance.earlier.is_none())
    {
        let user = tenancy.deployments.get(&ended.id);
        inheritance.earlier = Some(ended);
        if user.is_some_and(|it| *it != node.spec.lessee) {
            inheritance.replace(PRIVATE_PARTS, own);
        }
    }
    match (change.event(), &node.deployment) {
        (Event::NodeUpdated { spec, .. }, Some(own)) if spec.lessee != node.spec.lessee => {
            inheritance.replace(PRIVATE_PARTS, own);
        }
        (
            Event::ProvisionStateChanged {
                to: ProvisionState::Active, trigger: Trigger::Done, ..
            },
            _,
        ) if node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy) => {
            inheritance.earlier.take_if(|it| !it.spec.uses_disks());
        }
        _ => {}
    }
    inheritance.fold(node, None, &Tenures::default(), change);
}

/// At level 7, a medium ended with its project, and VIFs stayed with the tenant that had them.
fn fold_departure(attachment: &mut Attachment, node: &mut Node, change: &Change<'_>) {
    let Event::NodeUpdated { spec, .. } = change.event() else { return };
    if change.level < LEVEL_7
        || (&spec.owner, &spec.lessee) == (&node.spec.owner, &node.spec.lessee)
    {
        return;
    }
    let has_left = node.spec.departed(spec).next().is_some();
    if has_left && node.deployment.is_none() && node.management.has_medium() {
        bmc::fold::free_drive(node, change);
    }
    for vif in &mut attachment.vifs {
        if vif.project.is_empty() || vif.project == node.spec.owner {
            node.spec.tenant().clone_into(&mut vif.project);
        }
    }
}
