//! Keeps work that would change a machine away from `observe_only` nodes, and resets their records.

use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::check_idle;
use crate::machine::{CommandBody, Event, State, Subject};
use crate::model::{Invalid, RequestError};
use crate::node::rules::observe_only::{FIELD, own_setting};
use crate::node::{Node, NodeSpec, ProvisionState, Trigger};
use crate::plan::{Plan, PlanKind};
use crate::site::SiteCommand;
use crate::site::settings::OBSERVE_ONLY;

pub(crate) fn check(
    state: &State,
    body: &CommandBody,
    events: &[(Subject, Event)],
) -> Result<(), RequestError> {
    if observes_site(body) {
        let mut affected = state.nodes().filter(|it| own_setting(&it.spec) == Ok(None));
        affected.try_for_each(|node| check_at_rest(state, node))?;
    }
    // The VIFs of a node without a deployment are only a record.
    if let CommandBody::AttachVif { node, .. } | CommandBody::DetachVif { node, .. } = body
        && let Some(node) = state.node(*node).filter(|it| it.deployment.is_some())
    {
        state.check_controlled(node)?;
    }
    for (subject, event) in events {
        if let Event::NodeCreated { spec, .. } = event {
            own_setting(spec)?;
        }
        let Subject::Node(id) = subject else { continue };
        let Some(node) = state.node(*id) else { continue };
        if let Event::NodeUpdated { spec, .. } = event {
            check_update(state, node, spec)?;
        }
        if changes_machine(event) {
            state.check_controlled(node)?;
        }
    }
    Ok(())
}

fn observes_site(body: &CommandBody) -> bool {
    let enables = |change: &SiteCommand| {
        matches!(change, SiteCommand::Set { values }
            if values.get(OBSERVE_ONLY.name).is_some_and(|it| it.as_deref() == Some("true")))
    };
    matches!(body, CommandBody::ChangeSite { changes } if changes.iter().any(enables))
}

fn changes_machine(event: &Event) -> bool {
    matches!(event, Event::PowerRequested { .. } | Event::ManagementRequested { .. })
        || matches!(event, Event::PlanStarted { plan } if !only_reads(plan))
}

fn only_reads(plan: &Plan) -> bool {
    [PlanKind::Verify, PlanKind::Adopt, PlanKind::Inspect].contains(&plan.kind)
        && !plan.steps.iter().any(|it| it.step.touches_machine())
}

fn check_update(state: &State, node: &Node, spec: &NodeSpec) -> Result<(), RequestError> {
    let setting = own_setting(spec)?;
    let sets_boot_device = spec.boot_device.is_some() && spec.boot_device != node.spec.boot_device;
    match (state.is_observe_only(&node.spec), state.is_observe_only(spec)) {
        (false, true) => check_at_rest(state, node),
        // A client that replaces all of `driver_info` must not take a machine over by accident.
        (true, _) if setting.is_none() && own_setting(&node.spec) != Ok(None) => {
            let reason = "cannot be removed while it is true; keep it, or set it to false";
            Err(Invalid::new(FIELD, "", reason).into())
        }
        (true, true) if sets_boot_device => state.check_controlled(node),
        _ => Ok(()),
    }
}

fn check_at_rest(state: &State, node: &Node) -> Result<(), RequestError> {
    let has_request = node.power.request.is_some()
        || !node.management.requests.is_empty()
        || state.attachment(node.id).due_move().is_some();
    // It could not be ejected for the next tenant. After a restore, it may be gone already.
    let has_tenants_medium = node.management.has_medium()
        && node.deployment.is_none()
        && !node.spec.tenant().is_empty()
        && !state.is_held(node.id);
    let obstacle = if node.current_step().is_some_and(|(plan, ..)| !only_reads(plan)) {
        "an operation runs; wait for it, or abort it"
    } else if has_request {
        "a request to its BMC or switch is pending; wait for it"
    } else if node.machine.idle.is_some() {
        "it runs an idle agent; power it off"
    } else if has_tenants_medium {
        "it is unused and has a tenant's virtual medium; detach that"
    } else {
        return Ok(());
    };
    Err(Invalid::new("node", &node.label(), format!("cannot become observe_only while {obstacle}"))
        .into())
}

/// Forgets the facts that the other system may have outdated, so that they can be imported again.
pub(crate) fn reset(state: &State, node: &Node) -> Decision {
    if !state.is_observe_only(&node.spec) {
        return Err(
            Invalid::new("node", &node.label(), "can be reset only with observe_only").into()
        );
    }
    check_idle(node, "reset")?;
    super::refuse_protected(node, "reset")?;
    let attachment = state.attachment(node.id);
    let detached = attachment.vifs.iter().map(|vif| Event::VifDetached { id: vif.id.clone() });
    let mut events: Vec<_> = detached.collect();
    events.extend((!attachment.is_empty()).then_some(Event::NetworkForgotten {}));
    events.extend(node.deployment.as_ref().map(|_| Event::DeploymentCleared {}));
    let from = node.provision.state;
    let to = ProvisionState::Enroll;
    let change = Event::ProvisionStateChanged { from, to, trigger: Trigger::Done, target: None };
    events.extend((from != to).then_some(change));
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}
