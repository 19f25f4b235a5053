//! The provision verbs.

use crate::bmc::{POWER_CHANGE_LIMIT, PowerTarget};
use crate::deployment::{DeployInterface, Deployment, DeploymentSpec};
use crate::machine::decide::decision::Decision;
use crate::machine::{Command, Event, State, Subject};
use crate::model::ids::PlanId;
use crate::model::{ErrorKind, Invalid, RequestError};
use crate::node::decide::refuse_protected;
use crate::node::{Node, NodeSpec, ProvisionState, Trigger, Verb};
use crate::order::{Action, DeployOrder};
use crate::plan::rules::{interface_of, is_cleaned};
use crate::plan::{Plan, PlanKind, PlannedStep, Step, check_clean_steps, check_service_steps};
use crate::tenant::InheritedLabels;

#[expect(clippy::too_many_lines, reason = "it has one arm for each verb")]
pub(crate) fn decide(state: &State, command: &Command, node: &Node, verb: &Action) -> Decision {
    let Some(name) = verb.verb() else { unreachable!("{verb:?} is no provision verb") };
    if name == Verb::Abort && state.has_failed_before_writing(node) {
        return revert(state, command, node);
    }
    if let Action::Adopt(order) = verb
        && state.can_adopt_again(node)
    {
        refuse_protected(node, name.into_str())?;
        let mut events = vec![Event::DeploymentCleared {}];
        events.extend(adopt(state, command, node, &order.spec)?);
        return Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect());
    }
    let to = after(node, name)?;
    check_interfaces(node, verb)?;
    let events = match verb {
        Action::Manage if to == ProvisionState::Verifying => {
            vec![change(node, name, to), started(Plan::verify(command.id))]
        }
        Action::Manage if node.provision.state == ProvisionState::AdoptFailed => {
            vec![Event::DeploymentCleared {}, change(node, name, to)]
        }
        Action::Manage => vec![change(node, name, to)],
        Action::Inspect => {
            let is_out_of_band = node.spec.interface("inspect").ends_with("redfish");
            let plan = if is_out_of_band { Plan::inspect_out_of_band } else { Plan::inspect };
            vec![change(node, name, to), started(plan(command.id))]
        }
        Action::Adopt(order) => adopt(state, command, node, &order.spec)?,
        Action::Clean(steps) => {
            refuse_in_maintenance(node, name)?;
            clean(state, command, node, to, steps)?
        }
        Action::Provide => provide(state, command, node, to)?,
        Action::ProvideAndDeploy(order) => {
            let provided = provide(state, command, node, to)?;
            crate::deployment::decide::provide_and_deploy::request(
                state,
                command,
                node,
                &order.spec,
                provided,
            )?
        }
        Action::Deploy(order) | Action::Rebuild(order) => {
            if name == Verb::Rebuild {
                refuse_protected(node, name.into_str())?;
            }
            let spec = if order.is_repeat { &repeated(state, node)? } else { &order.spec };
            let labels = state.labels_of(node, command.project.as_deref(), verb);
            deploy(state, command.id, node, name, spec, labels.as_ref())?
        }
        Action::Undeploy => {
            refuse_protected(node, name.into_str())?;
            replaced(node, name, to, Plan::undeploy(command.id, is_left_running(state, node)))
        }
        Action::Rescue { password_hash } => {
            refuse_in_maintenance(node, name)?;
            let password_hash = password_hash.clone();
            let mut events = vec![Event::RescueRequested { password_hash }];
            events.extend(replaced(node, name, to, Plan::rescue(command.id)));
            events
        }
        Action::Unrescue => {
            refuse_in_maintenance(node, name)?;
            let plan = Plan::unrescue(command.id, interface_of(node));
            replaced(node, name, to, way_back(state, node, plan))
        }
        Action::Service(steps) => {
            refuse_in_maintenance(node, name)?;
            check_service_steps("service_steps", steps)?;
            let is_running = runs_instance(node) || state.is_system_untouched(node.id);
            replaced(
                node,
                name,
                to,
                Plan::service(command.id, steps, interface_of(node), is_running),
            )
        }
        Action::Unhold => crate::plan::decide::step::unheld(state, command, node)?,
        Action::Abort => abort(state, command, node, to)?,
        Action::Stage(_) | Action::Power { .. } | Action::Management(_) => Vec::new(),
    };
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}

fn adopt(
    state: &State,
    command: &Command,
    node: &Node,
    spec: &DeploymentSpec,
) -> Result<Vec<Event>, RequestError> {
    refuse_in_maintenance(node, Verb::Adopt)?;
    Ok(vec![
        requested(state, command.id, node, spec)?,
        change(node, Verb::Adopt, ProvisionState::Adopting),
        started(Plan::adopt(command.id)),
    ])
}

/// Refuses work that needs an interface that the node has switched off.
fn check_interfaces(node: &Node, verb: &Action) -> Result<(), Invalid> {
    let check = |kind: &str| node.spec.check_enabled(kind);
    match verb {
        Action::Inspect => check("inspect"),
        Action::Rescue { .. } => check("rescue"),
        Action::Clean(steps) => steps.iter().try_for_each(|step| check(step.interface())),
        Action::Service(steps) => steps.iter().try_for_each(|step| check(step.by_interface().0)),
        Action::Manage
        | Action::Adopt(_)
        | Action::Provide
        | Action::Deploy(_)
        | Action::Rebuild(_)
        | Action::Undeploy
        | Action::Abort
        | Action::Unrescue
        | Action::ProvideAndDeploy(_)
        | Action::Stage(_)
        | Action::Power { .. }
        | Action::Management(_)
        | Action::Unhold => Ok(()),
    }
}

/// The state that the verb leads to from the node's current state.
fn after(node: &Node, verb: Verb) -> Result<ProvisionState, RequestError> {
    let state = node.provision.state;
    state.after(Trigger::Verb(verb)).ok_or_else(|| {
        ErrorKind::IllegalTransition {
            node: node.label(),
            state,
            verb: verb.to_string(),
            allowed: state.verbs(),
        }
        .into()
    })
}

/// Checks that a rollout could deploy the node now. `spec` itself must already be validated.
pub(crate) fn check_turn(
    state: &State,
    node: &Node,
    verb: Verb,
    spec: &DeploymentSpec,
) -> Result<(), RequestError> {
    state.check_controlled(node)?;
    after(node, verb)?;
    if verb == Verb::Rebuild {
        refuse_protected(node, verb.into_str())?;
    }
    refuse_in_maintenance(node, verb)?;
    let fits = state.with_hints(node, spec).and_then(|spec| node.check_fit(&spec));
    Ok(fits.map_err(|invalid| invalid.under("deployment"))?)
}

/// Deploys a node for a rollout, with a deployment id that the rollout can recognise. With
/// `awaits_boot`, the plan waits for the system's boot report, although the request does not.
pub(crate) fn deploy_in_turn(
    state: &State,
    id: PlanId,
    node: &Node,
    verb: Verb,
    order: &DeployOrder,
    awaits_boot: bool,
) -> Result<Vec<Event>, RequestError> {
    let mut spec = order.spec.clone();
    let awaits_boot = awaits_boot && spec.boot_timeout_seconds.is_none() && spec.boots_system();
    // The config drive tells cloud-init to report in. A ramdisk's BMC may have no drive for it.
    if awaits_boot && spec.detected().deploy_interface != DeployInterface::Ramdisk {
        spec.config_drive.get_or_insert_default();
    }
    let mut events = deploy(state, id, node, verb, &spec, order.labels.as_ref())?;
    for event in &mut events {
        if awaits_boot && let Event::PlanStarted { plan } = event {
            let wait = Step::WaitForBoot(DeploymentSpec::DEFAULT_BOOT_TIMEOUT_SECONDS);
            plan.steps.push(PlannedStep::new(wait));
        }
    }
    Ok(events)
}

/// Starts a plan, aborting any plan in progress.
fn replaced(node: &Node, verb: Verb, to: ProvisionState, plan: Plan) -> Vec<Event> {
    let mut events = aborted(node, verb);
    events.extend([change(node, verb, to), started(plan)]);
    events
}

/// The request for a repeat of the node's deployment. It is the stored one, because the rights to
/// its sources follow from its sealed values.
fn repeated(state: &State, node: &Node) -> Result<DeploymentSpec, Invalid> {
    let Some(spec) = state.repeated_request(node) else {
        let reason = format!("is required: node {} holds none to repeat", node.label());
        return Err(Invalid::new("deployment", "", reason));
    };
    state.check_repeat(node).map(|()| spec)
}

/// Aborts the work in progress. If the work has ended without returning the machine to its deployed
/// system, boots that system.
fn abort(
    state: &State,
    command: &Command,
    node: &Node,
    to: ProvisionState,
) -> Result<Vec<Event>, RequestError> {
    let verb = Verb::Abort;
    if to.is_transient() {
        refuse_in_maintenance(node, verb)?;
        let plan = Plan::abort_service(command.id, interface_of(node));
        return Ok(replaced(node, verb, to, way_back(state, node, plan)));
    }
    // A firmware write must finish. The exception is maintenance: no conductor works on the node
    // then, and a node whose conductors are gone must be recoverable.
    if node.maintenance.is_none()
        && let Some((.., planned)) = node.current_step()
        && planned.writes_firmware()
    {
        return Err(ErrorKind::Busy {
            node: node.label(),
            work: format!("{} writes its firmware", planned.step),
            verb: verb.to_string(),
        }
        .into());
    }
    let mut events = aborted(node, verb);
    if node.current_step().is_some_and(|(plan, ..)| plan.kind == PlanKind::Stage) {
        events.extend(crate::deployment::decide::stage::reverted(node));
    } else {
        events.push(change(node, verb, to));
    }
    events.extend(node.pending_deployment().map(|_| Event::DeploymentCleared {}));
    // Software that the plan started on the machine must not outlive the plan.
    if node.current_step().is_some_and(|(plan, ..)| state.is_held_by(node, plan)) {
        events.push(power_off(state));
    }
    Ok(events)
}

/// `reboot` restarts the machine into its deployed system. That is spared a machine
/// that has booted nothing else.
fn way_back(state: &State, node: &Node, reboot: Plan) -> Plan {
    let has_own_system = state.is_system_untouched(node.id)
        || (node.provision.state == ProvisionState::ServiceFailed && runs_instance(node));
    if has_own_system {
        return Plan::power_on(reboot.id, reboot.kind);
    }
    reboot
}

fn provide(
    state: &State,
    command: &Command,
    node: &Node,
    to: ProvisionState,
) -> Result<Vec<Event>, RequestError> {
    if let Some(reason) = &node.spec.retired {
        return Err(ErrorKind::Retired {
            node: node.label(),
            reason: reason.clone(),
            verb: Verb::Provide.to_string(),
        }
        .into());
    }
    let into = change(node, Verb::Provide, to);
    if !is_cleaned(state, node) {
        return Ok(vec![
            into,
            Event::ProvisionStateChanged {
                from: to,
                to: ProvisionState::Available,
                trigger: Trigger::Done,
                target: None,
            },
        ]);
    }
    Ok(vec![into, started(state.cleaning_plan(command.id, node))])
}

/// Whether the machine is believed to run its deployed system: nothing else has been booted since.
/// A service plan of only requested steps runs without leaving that system.
fn runs_instance(node: &Node) -> bool {
    let has_booted_nothing = |plan: &Plan| {
        let is_requested = |it: &PlannedStep| it.step.asked().is_some();
        !plan.touches_machine()
            || ([PlanKind::Service, PlanKind::AbortService].contains(&plan.kind)
                && plan.steps.iter().all(is_requested))
    };
    node.provision.state == ProvisionState::Active
        || node.plan.as_ref().is_none_or(has_booted_nothing)
}

/// Whether the machine keeps running after an undeploy. A `noop` deployment is managed externally
/// and is left running, unless cleaning follows.
fn is_left_running(state: &State, node: &Node) -> bool {
    interface_of(node) == DeployInterface::Noop && runs_instance(node) && !is_cleaned(state, node)
}

/// Manual cleaning with the operator's steps. The node returns to `manageable`.
fn clean(
    state: &State,
    command: &Command,
    node: &Node,
    to: ProvisionState,
    steps: &[Step],
) -> Result<Vec<Event>, RequestError> {
    if steps.is_empty() {
        return Err(Invalid::new("clean_steps", "", "is required: at least one step").into());
    }
    if steps.contains(&Step::CreateRaid) && node.spec.target_raid_config.is_none() {
        let reason = "makes the arrays of target_raid_config, which is not set; set it first";
        return Err(Invalid::new("clean_steps", Step::CreateRaid.name(), reason).into());
    }

    let steps = &steps.iter().map(|step| step.on(node)).collect::<Vec<_>>();
    if steps.contains(&Step::CreateRaid)
        && !steps.contains(&Step::DeleteRaid)
        && let Some(array) = node.raid.first()
    {
        let reason = format!(
            "would make arrays of disks that form {} already; add delete_configuration",
            array.device
        );
        return Err(Invalid::new("clean_steps", Step::CreateRaid.name(), reason).into());
    }
    let plan = state.manual_cleaning_plan(command.id, steps);
    let plugin_steps: Vec<_> = steps.iter().filter_map(|it| it.asked().cloned()).collect();
    check_clean_steps("plugin_steps", &plugin_steps)?;
    let change = Event::ProvisionStateChanged {
        from: node.provision.state,
        to,
        trigger: Trigger::Verb(Verb::Clean),
        target: Some(ProvisionState::Manageable),
    };
    Ok(vec![change, started(plan)])
}

fn deploy(
    state: &State,
    id: PlanId,
    node: &Node,
    verb: Verb,
    spec: &DeploymentSpec,
    labels: Option<&InheritedLabels>,
) -> Result<Vec<Event>, RequestError> {
    check_no_system(state, node, verb).map_err(|reason| {
        Invalid::new("node", &node.label(), format!("{reason}; `abort` returns to it"))
    })?;
    let mut events = vec![checked_request(state, id, node, verb, spec)?];
    state.check_same_tenant(node, labels)?;
    let plan = state.deploy_plan(id, node, spec);
    events.extend(deployment_started(node, node.provision.state, verb, plan));
    Ok(events)
}

/// Refuses `deploy`, which is for free machines, while a failed order has left a system there.
pub(crate) fn check_no_system(state: &State, node: &Node, verb: Verb) -> Result<(), &'static str> {
    if verb == Verb::Deploy && state.can_revert(node) {
        return Err("still has its previous system, which only a rebuild replaces");
    }
    Ok(())
}

pub(crate) fn checked_request(
    state: &State,
    id: PlanId,
    node: &Node,
    verb: Verb,
    spec: &DeploymentSpec,
) -> Result<Event, RequestError> {
    refuse_in_maintenance(node, verb)?;
    requested(state, id, node, spec)
}

pub(crate) fn deployment_started(
    node: &Node,
    from: ProvisionState,
    verb: Verb,
    plan: Plan,
) -> Vec<Event> {
    let to = ProvisionState::Deploying;
    let mut events = vec![
        Event::ProvisionStateChanged {
            from,
            to,
            trigger: Trigger::Verb(verb),
            target: to.target(),
        },
        started(plan),
    ];
    if node.spec.boot_device_persistent {
        let spec = NodeSpec {
            boot_device: None,
            boot_device_persistent: false,
            ..NodeSpec::clone(&node.spec)
        };
        events.push(Event::NodeUpdated { name: node.name.clone(), spec: spec.into() });
    }
    events
}

fn refuse_in_maintenance(node: &Node, verb: Verb) -> Result<(), RequestError> {
    match &node.maintenance {
        Some(maintenance) => Err(ErrorKind::InMaintenance {
            node: node.label(),
            reason: maintenance.reason.clone(),
            verb: verb.to_string(),
        }
        .into()),
        None => Ok(()),
    }
}

/// The event that makes this the node's deployment.
fn requested(
    state: &State,
    id: PlanId,
    node: &Node,
    spec: &DeploymentSpec,
) -> Result<Event, RequestError> {
    Ok(Event::DeploymentRequested { deployment: deployment_for(state, id, node, spec)? })
}

/// The request as it applies to the node, checked against its disks.
pub(crate) fn deployment_for(
    state: &State,
    id: PlanId,
    node: &Node,
    spec: &DeploymentSpec,
) -> Result<Box<Deployment>, RequestError> {
    let has_no_hints = spec.root_device.is_empty();
    let spec = state.with_hints(node, spec)?;
    node.check_deployment(&spec).map_err(|invalid| invalid.under("deployment"))?;
    let hinted_by_node = has_no_hints && !spec.root_device.is_empty();
    let deployment = Deployment { hinted_by_node, ..Deployment::new(id, spec, state.now()) };
    Ok(Box::new(deployment))
}

/// Ends the plan in progress, if there is one.
fn aborted(node: &Node, verb: Verb) -> Vec<Event> {
    node.current_step()
        .map(|(plan, _, step)| Event::PlanAborted {
            message: format!("{} was ended by `{verb}` at step {}", plan.kind, step.step),
        })
        .into_iter()
        .collect()
}

fn change(node: &Node, verb: Verb, to: ProvisionState) -> Event {
    Event::ProvisionStateChanged {
        from: node.provision.state,
        to,
        trigger: Trigger::Verb(verb),
        target: to.target(),
    }
}

fn started(plan: Plan) -> Event {
    Event::PlanStarted { plan: Box::new(plan) }
}

/// Requests a power-off, to stop whatever runs on the machine.
pub(crate) fn power_off(state: &State) -> Event {
    let until = state.now() + POWER_CHANGE_LIMIT;
    Event::PowerRequested { target: PowerTarget::Off, until, boot_device: None }
}

/// Returns to the previous deployment. One that was stopped is booted, as after a service.
fn revert(state: &State, command: &Command, node: &Node) -> Decision {
    use ProvisionState::{Active, Servicing};
    if let Some(finding) = state.lost_system(node) {
        let reason = format!("has no system to return to: {finding}");
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    let moved = |from, trigger, to: ProvisionState| Event::ProvisionStateChanged {
        from,
        to,
        trigger,
        target: to.target(),
    };
    let mut events =
        vec![Event::DeploymentReverted {}, moved(node.provision.state, Trigger::Revert, Active)];
    if let Some(stopped) = state.storage(node.id).stopped_deployment() {
        refuse_in_maintenance(node, Verb::Abort)?;
        events.push(moved(Active, Trigger::Verb(Verb::Service), Servicing));
        events.push(started(Plan::abort_service(command.id, stopped.spec.deploy_interface)));
    }
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}
