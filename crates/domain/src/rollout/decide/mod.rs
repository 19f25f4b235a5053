//! Rollouts: node selection, operator commands, and progress in response to other events.

mod canary;
pub(crate) mod runbook;
mod turns;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::runbook::Runbooks;

pub(crate) use self::turns::{release, skip};
use crate::conductor;
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Command, Event, State, Subject};
use crate::machine::{RecordedBinding, RecordedRollout};
use crate::model::ids::{ConductorId, Incarnation, NodeId, PlanId, RolloutId};
use crate::model::{Cause, ErrorKind, Invalid, RequestError};
use crate::node::{Node, Verb};
use crate::order::decide::{occupant, operation, provision};
use crate::order::{Action, AllocationCondition, DeployOrder, Order};
use crate::rollout::rules::{Next, due_check, next_move, node_result, schedule, stages};
use crate::rollout::{
    HealthCheckKind, NODES_MAX, NotDeployed, Rollout, RolloutOptions, RolloutPlan, RolloutSpec,
    RolloutVerb, RolloutWork, Stage, Standing,
};

/// The number of ended rollouts kept in the state. The event history keeps all.
const ENDED_MAX: usize = 20;

pub(crate) fn create(
    state: &State,
    id: RolloutId,
    spec: &RolloutSpec,
    options: &RolloutOptions,
    nodes: &[NodeId],
    image_bytes: Option<u64>,
) -> Decision {
    let taken = |field: &str, value: String, holder: String| ErrorKind::AlreadyExists {
        field: field.to_owned(),
        value,
        holder,
    };
    if state.rollout(id).is_some() || state.forgotten_rollouts.contains_key(&id) {
        let holder = "a rollout; ids are not reused".to_owned();
        return Err(RequestError::new(taken("id", id.to_string(), holder), Cause::IdUsed));
    }
    let mut under_way = state.rollouts().filter(|other| !other.standing.is_final());
    let same_name = |other: &&Rollout| spec.name.is_some() && other.spec.name == spec.name;
    if let Some(other) = under_way.find(same_name) {
        return Err(taken(
            "name",
            other.label(),
            format!("rollout {}, which has not ended", other.id),
        )
        .into());
    }
    let plan = plan(state, spec, options, nodes, image_bytes)?;
    plan.check_not_empty()?;
    let schedule = schedule::of(state, spec, options, &plan.nodes);
    let created =
        Event::RolloutCreated { spec: Box::new(RecordedRollout::of(spec)), plan: Box::new(plan) };
    let mut events = vec![(Subject::Rollout(id), created)];
    if let Some(schedule) = schedule.map(Arc::new) {
        events.push((Subject::Rollout(id), Event::RolloutScheduled { schedule }));
    }
    events.extend(forgotten(state));
    let terms = Box::new(RecordedBinding::of(spec));
    if *terms != RecordedBinding::default() {
        events.push((Subject::Rollout(id), Event::RolloutTermsRecorded { terms }));
    }
    Ok(events)
}

/// The events that remove the oldest ended rollouts beyond [`ENDED_MAX`].
fn forgotten(state: &State) -> impl Iterator<Item = (Subject, Event)> {
    let is_over = |it: &&Rollout| it.standing.is_final() && it.in_flight.is_empty();
    let mut ended: Vec<_> =
        state.rollouts().filter(is_over).map(|it| (it.updated_at, it.id)).collect();
    ended.sort_unstable();
    let too_many = (ended.len() + 1).saturating_sub(ENDED_MAX);
    let oldest = ended.into_iter().take(too_many);
    oldest.map(|(_, id)| (Subject::Rollout(id), Event::RolloutForgotten {}))
}

/// Computes which nodes a rollout started now would include and skip. `image_bytes` is the image's
/// size on disk, if known.
pub(crate) fn plan(
    state: &State,
    spec: &RolloutSpec,
    options: &RolloutOptions,
    nodes: &[NodeId],
    image_bytes: Option<u64>,
) -> Result<RolloutPlan, RequestError> {
    check_request(spec, options).map_err(|invalid| invalid.under("spec"))?;
    let runbooks = Runbooks::new(options);
    if nodes.len() > NODES_MAX {
        let reason = format!("are more than {NODES_MAX}");
        return Err(Invalid::new("nodes", &nodes.len().to_string(), reason).into());
    }
    let under_way = state.rollouts().filter(|other| !other.standing.is_final());
    let elsewhere: BTreeMap<_, _> = under_way
        .flat_map(|other| {
            let to_come = &other.plan.nodes[other.begun..];
            to_come.iter().chain(&other.in_flight).map(move |node| (*node, other))
        })
        .collect();
    let check_eligible = |node: &Node| -> Result<(), String> {
        if let Some(other) = elsewhere.get(&node.id) {
            return Err(format!("is part of rollout {}, which has not ended", other.label()));
        }
        if state.is_held(node.id) {
            return Err("is held since a restore".to_owned());
        }
        let allocation = spec.skips_allocated.then_some(AllocationCondition::Unallocated);
        state.check_allocation(node, allocation).map_err(|unmet| unmet.to_string())?;
        check_selected(state, node, spec)?;
        let Some(order) = spec.order() else { return runbooks.check(state, node) };
        check_fit(state, node, spec)?;
        provision::check_no_system(state, node, spec.verb())?;
        if let RolloutWork::Rebuild(order) = &spec.work {
            check_tenant(state, node, order).map_err(|refused| stored_text(&refused))?;
        }
        let inventory = node.inventory.as_deref();
        match inventory.and_then(|inventory| inventory.too_small_for(image_bytes?)) {
            Some(reason) => Err(reason),
            None => provision::check_turn(state, node, spec.verb(), &order.spec)
                .map_err(|refused| stored_text(&refused)),
        }
    };
    let mut seen = BTreeSet::new();
    let mut plan = RolloutPlan { nodes: Vec::new(), skipped: Vec::new() };
    for id in nodes.iter().filter(|id| seen.insert(**id)) {
        match check_eligible(known(state, *id)?) {
            Ok(()) => plan.nodes.push(*id),
            Err(reason) => plan.skipped.push(NotDeployed { node: *id, reason }),
        }
    }
    // A canary should try every image, and a failed machine takes its place in a limit before a
    // healthy one is put at risk.
    if *options != RolloutOptions::default() {
        plan.nodes.sort_by_cached_key(|id| {
            let node = state.node(*id)?;
            let images = runbooks.images_needed(state, node);
            let is_down = node.provision.state.is_failure() && !options.key_limits.is_empty();
            Some(Reverse((images, is_down)))
        });
    }
    Ok(plan)
}

/// Refuses to rebuild a node for another tenant than its system's.
fn check_tenant(state: &State, node: &Node, order: &DeployOrder) -> Result<(), RequestError> {
    if !state.has_changed_hands(node) {
        return state.check_same_tenant(node, None);
    }
    let mut order = Box::new(order.clone());
    // An order that cannot be completed counts as inheriting everything, and fails in its turn.
    state.complete_rebuild(node, None, &mut order).ok();
    state.check_same_tenant(node, state.labels_of(node, None, &Action::Rebuild(order)).as_ref())
}

/// A rebuild keeps a running system where it is, fit or not.
fn check_fit(state: &State, node: &Node, spec: &RolloutSpec) -> Result<(), String> {
    match (&spec.work, state.unfit_by(node)) {
        (RolloutWork::Deploy(_), Some(source)) => {
            Err(format!("has a critical alert from `{source}`"))
        }
        _ => Ok(()),
    }
}

fn check_selected(state: &State, node: &Node, spec: &RolloutSpec) -> Result<(), &'static str> {
    let Some(selection) = spec.selection else { return Ok(()) };
    match state.set_aside(node, selection.includes_protected) {
        Some((_, reason)) => Err(reason),
        None => Ok(()),
    }
}

fn check_request(spec: &RolloutSpec, options: &RolloutOptions) -> Result<(), Invalid> {
    options.check()?;
    match (spec.runs_runbooks(), options.runbooks.is_empty()) {
        (true, true) => Err(Invalid::new("runbooks", "", "is required")),
        (false, false) => {
            Err(Invalid::new("verb", spec.verb().into_str(), "does not run runbooks"))
        }
        (true, false) | (false, true) => spec.check(),
    }
}

/// The content that the first node of a rollout resolves applies to all of its nodes.
pub(crate) fn resolved_content(
    state: &State,
    events: &[(Subject, Event)],
) -> Vec<(Subject, Event)> {
    let mut recorded = Vec::new();
    for event in events {
        if let (Subject::Node(id), Event::StepCompleted { result, .. }) = event
            && let Some(node) = state.node(*id)
            && let Some(rollout) = state.rollout_of(node)
            && let Some(order) = rollout.spec.order()
        {
            let mut terms = Box::new(RecordedBinding::of(&rollout.spec));
            terms.content.learn(node, result);
            if terms.content != order.content {
                recorded
                    .push((Subject::Rollout(rollout.id), Event::RolloutTermsRecorded { terms }));
            }
        }
    }
    recorded
}

pub(crate) fn steer(
    state: &State,
    command: &Command,
    id: RolloutId,
    verb: RolloutVerb,
) -> Decision {
    let rollout = known_rollout(state, id)?;
    let standing = match verb {
        RolloutVerb::Pause => Standing::Paused,
        RolloutVerb::Resume => Standing::Running,
        RolloutVerb::Abort => Standing::Aborted,
    };
    let accepted = canary::accept(state, command, rollout, verb);
    if rollout.standing == standing {
        return Ok(accepted.collect());
    }
    // A stopped rollout starts no nodes; pausing it would only hide the reason.
    let is_held = verb == RolloutVerb::Pause && matches!(rollout.standing, Standing::Stopped(_));
    if rollout.standing.is_final() || is_held {
        return Err(ErrorKind::RolloutNotRunning {
            rollout: rollout.label(),
            state: rollout.standing.as_str().to_owned(),
            verb: verb.into_str().to_owned(),
        }
        .into());
    }
    let moved = (Subject::Rollout(id), Event::RolloutStateChanged { standing });
    Ok([moved].into_iter().chain(accepted).collect())
}

/// Records a conductor's health check of a node: passed or timed out.
pub(crate) fn report_health(
    state: &State,
    id: RolloutId,
    node: NodeId,
    (conductor, incarnation): (&ConductorId, Incarnation),
    failure: &Option<String>,
) -> Decision {
    let (rollout, known) = (known_rollout(state, id)?, known(state, node)?);
    conductor::decide::check_owner(state, known, conductor, incarnation)?;
    if due_check(state, rollout, node).is_none() {
        let reason = format!("is not being checked for rollout {}", rollout.label());
        return Err(Invalid::new("node", &known.label(), reason).into());
    }
    let failure = failure.clone();
    Ok(vec![(Subject::Rollout(id), Event::RolloutNodeEnded { node, failure })])
}

/// Records a health callback. Idempotent, because a machine that reports its own health may lose
/// the response and retry.
pub(crate) fn call_back(
    state: &State,
    id: RolloutId,
    node: NodeId,
    failure: &Option<String>,
) -> Decision {
    let (rollout, known) = (known_rollout(state, id)?, known(state, node)?);
    let kind = rollout.spec.health_check.as_ref().map(|check| &check.kind);
    if kind != Some(&HealthCheckKind::CallBack {}) {
        let reason = "has no health check by call-back";
        return Err(Invalid::new("rollout", &rollout.label(), reason).into());
    }
    let Some((_, stage, _)) = stages(state, rollout).find(|(its, ..)| *its == node) else {
        let reason = format!("is not in rollout {}", rollout.label());
        return Err(Invalid::new("node", &known.label(), reason).into());
    };
    match (stage, failure) {
        (Stage::Checking, _) => {
            let failure = failure.clone();
            Ok(vec![(Subject::Rollout(id), Event::RolloutNodeEnded { node, failure })])
        }
        (Stage::Succeeded, None) | (Stage::Failed, Some(_)) => Ok(Vec::new()),
        (_, _) => Err(ErrorKind::NotChecking {
            node: known.label(),
            rollout: rollout.label(),
            stage: stage.into_str().to_owned(),
        }
        .into()),
    }
}

/// The rollout's next events after a change to it or to its in-flight `node`. Empty if there is
/// nothing to do.
pub(crate) fn follow(
    state: &State,
    rollout: &Rollout,
    node: Option<NodeId>,
) -> Vec<(Subject, Event)> {
    let of = |event| (Subject::Rollout(rollout.id), event);
    let turns = rollout.turns.as_ref();
    if let Some(node) = node.filter(|node| rollout.in_flight.contains(node)) {
        let ended = |end: Result<(), String>| Event::RolloutNodeEnded { node, failure: end.err() };
        let end = match turns.and_then(|it| it.schedule.runbook_of(node)) {
            Some(runbook) => runbook::end(state, rollout, node, runbook),
            None => node_result(state, rollout, node).map(ended),
        };
        // The search of a schedule is not repeated for each event of a running node.
        if end.is_some() || turns.is_some() {
            let stop = end.as_ref().and_then(|_| canary::stop_if_silent(state, rollout, node));
            return stop.into_iter().chain(end).map(of).collect();
        }
    }
    let moved = |standing| vec![of(Event::RolloutStateChanged { standing })];
    match next_move(state, rollout) {
        Next::Begin(node) => begin(state, rollout, node),
        Next::AwaitRelease(node) => {
            // No client should drain a node that the rollout would then skip.
            let events = begin(state, rollout, node);
            let starts = events.iter().any(|it| matches!(it.1, Event::PlanStarted { .. }));
            if starts { vec![of(Event::RolloutNodeWaiting { node })] } else { events }
        }
        Next::Stop(reason) => moved(Standing::Stopped(reason)),
        Next::Complete => moved(Standing::Completed),
        Next::Wait => Vec::new(),
    }
}

/// Starts a node's turn, under the same rules as any other order.
fn begin(state: &State, rollout: &Rollout, id: NodeId) -> Vec<(Subject, Event)> {
    let schedule = rollout.turns.as_ref().map(|turns| &turns.schedule);
    if let Some(runbook) = schedule.and_then(|schedule| schedule.runbook_of(id)) {
        if let Some(Err(reason)) = state.node(id).map(|it| check_selected(state, it, &rollout.spec))
        {
            let skipped = Event::RolloutNodeSkipped { node: id, reason: reason.to_owned() };
            return vec![(Subject::Rollout(rollout.id), skipped)];
        }
        return runbook::begin(state, rollout, id, runbook);
    }
    if let Some(node) = state.node(id)
        && let Some(change) = reason_to_skip(rollout, node)
    {
        return vec![(Subject::Rollout(rollout.id), occupant::skipped(node, change))];
    }
    if let Some(Err(reason)) = state.node(id).map(|node| check_fit(state, node, &rollout.spec)) {
        return vec![(
            Subject::Rollout(rollout.id),
            Event::RolloutNodeSkipped { node: id, reason },
        )];
    }

    let mut events = vec![(Subject::Rollout(rollout.id), Event::RolloutNodeBegun { node: id })];
    let is_canary = rollout.succeeded() < rollout.spec.limits.canary as usize;
    let origin = (rollout.deployment_of(id), rollout.id);
    let has_key_limits = schedule.is_some_and(|schedule| !schedule.options.key_limits.is_empty());
    let tests_boot = is_canary && rollout.pending() > 1;
    match turn(state, origin, &rollout.spec, id, has_key_limits, tests_boot) {
        Ok(mut asked) => {
            if is_canary {
                crate::boot::decide::mark_canary(&mut asked);
            }
            events.extend(asked);
        }
        Err(refused) => {
            let failure = Some(stored_text(&refused));
            let ended = Event::RolloutNodeEnded { node: id, failure };
            events.push((Subject::Rollout(rollout.id), ended));
        }
    }
    events
}

/// The events of a node's turn, or of its preview. `origin` has the ids of the deployment and the
/// rollout. `is_canary` is true if other nodes depend on its result.
pub(crate) fn turn(
    state: &State,
    origin: (PlanId, RolloutId),
    spec: &RolloutSpec,
    id: NodeId,
    has_key_limits: bool,
    is_canary: bool,
) -> Decision {
    let (node, verb) = (known(state, id)?, spec.verb());
    let Some(order) = spec.order() else { return Ok(Vec::new()) };
    provision::check_turn(state, node, verb, &order.spec)?;
    let mut order = Box::new(order.clone());
    if order.options.node_network_data {
        let drive = order.spec.config_drive.get_or_insert_default();
        drive.network_data = Some(node.own_network_data()?);
    }
    if verb == Verb::Rebuild {
        state.complete_rebuild(node, None, &mut order)?;
    }
    state.add_drive_for_address(node, &mut order.spec)?;
    let awaits_boot = is_canary && canary::awaits_boot(state, spec, node);
    let mut events = provision::deploy_in_turn(state, origin.0, node, verb, &order, awaits_boot)?;
    for event in &mut events {
        // A limit for racks counts the machines that are down.
        if let Event::PlanStarted { plan } = event
            && has_key_limits
            && verb == Verb::Rebuild
            && plan.steps.iter().any(|planned| planned.step.boots_instance())
        {
            runbook::add_wait(spec, node, plan);
        }
    }
    let mut events = events.into_iter().map(|event| (Subject::Node(id), event)).collect();
    crate::order::decide::bind_deployment(state, node, &order, &mut events);
    let action = if verb == Verb::Rebuild { Action::Rebuild(order) } else { Action::Deploy(order) };
    operation::start_for_turn(state, &Order::new(id, action), origin, &mut events);
    Ok(events)
}

/// The change that takes a node out of the rollout when its turn comes.
fn reason_to_skip(rollout: &Rollout, node: &Node) -> Option<&'static str> {
    // A rollout of version 0.1.0 can have nodes that have changed their tenant.
    let is_taken = !node.is_staging()
        && node.deployment.as_ref().is_some_and(|it| it.requested_at > rollout.created_at);
    if is_taken {
        Some("it was given another deployment")
    } else if node.spec.protected.is_some() {
        Some("it was protected")
    } else {
        // A fault counts as a failure, because the rollout may have caused it.
        let is_set_aside = node.maintenance.as_ref().is_some_and(|it| it.fault.is_none());
        is_set_aside.then_some("it was put into maintenance")
    }
}

/// The text of a rejection inside an event. It is a stored format, so it keeps the empty value that
/// [`Invalid`]'s message omits.
fn stored_text(rejection: &RequestError) -> String {
    if let Some(Invalid { field, value, reason }) = rejection.invalid() {
        format!("{field} `{value}` {reason}")
    } else {
        rejection.kind().to_string()
    }
}

fn known_rollout(state: &State, id: RolloutId) -> Result<&Rollout, RequestError> {
    state.rollout(id).ok_or_else(|| RequestError::not_found("rollout", &id.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_text_keeps_an_empty_value_that_messages_omit() {
        let rejection = RequestError::from(Invalid::new("deploy_steps", "", "is required"));
        assert_eq!(stored_text(&rejection), "deploy_steps `` is required");
        assert_eq!(rejection.to_string(), "deploy_steps is required");
    }
}
