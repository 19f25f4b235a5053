//! Rollouts.

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Verb;
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::rollout::{
    self, HealthCheck, HealthCheckKind, KeyLimit, Limits, ON_REQUEST, Rollout, RolloutSpec,
    RolloutWork, Schedule, Selection, Stage, Standing,
};
use bessemer_domain::selector::{Field, Selector};
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1::health_check::{CallBack, Kind};
use bessemer_proto::{message, v1};

use crate::text::{DESCRIPTION_CHARACTERS_MAX, SHORT_CHARACTERS_MAX, bounded};
use crate::{deployment, spec, time};

/// The default timeout of a health check.
const HEALTH_LIMIT_SECONDS_DEFAULT: u32 = 300;

/// The rollout as a message, without its nodes.
#[must_use]
pub fn to_proto(state: &State, rollout: &Rollout) -> v1::Rollout {
    let Limits { canary, max_in_flight, max_failed_percent } = rollout.spec.limits;
    let check = rollout.spec.health_check.as_ref();
    let deployment = rollout.spec.order().map(|order| &order.spec);
    let mut message = v1::Rollout {
        metadata: Some(v1::Metadata {
            id: rollout.id.to_string(),
            name: rollout.spec.name.as_ref().map(ToString::to_string).unwrap_or_default(),
            created_at: Some(time::to_proto(rollout.created_at)),
            updated_at: Some(time::to_proto(rollout.updated_at)),
        }),
        spec: Some(v1::RolloutSpec {
            verb: rollout.spec.verb().to_string(),
            deployment: deployment.map(deployment::shown_spec),
            canary,
            no_canary: canary == 0,
            max_in_flight,
            max_failed_percent: Some(max_failed_percent),
            health_check: check.map(health_check_to_proto),
            ..v1::RolloutSpec::default()
        }),
        status: Some(status(state, rollout)),
        version: rollout.version,
    };
    if let Some(turns) = rollout.turns.as_ref() {
        add_schedule(&mut message, &turns.schedule, turns.dismissed.len());
        let warning = |name| format!("runbook {name} has changed; the rollout runs its old steps");
        let edited = rollout::queries::edited_runbooks(state, rollout);
        message.status.get_or_insert_default().warnings.extend(edited.map(warning));
    }
    message
}

/// Adds the options to a rollout's spec, and applies their limits to its worst case. `dismissed` is
/// the number of failed nodes that have given up their places.
fn add_schedule(message: &mut v1::Rollout, schedule: &Schedule, dismissed: usize) {
    if let Some(most) = schedule.capacity().and_then(|it| u32::try_from(it + dismissed).ok()) {
        let status = message.status.get_or_insert_default();
        status.failed_max = status.failed_max.min(most);
    }
    let options = &schedule.options;
    let limit = |it: &KeyLimit| message!(v1::KeyLimit { key: it.key.to_string(), max: it.max });
    let spec = message.spec.get_or_insert_default();
    spec.runbooks = options.runbooks.iter().map(|it| it.name.to_string()).collect();
    spec.key_limits = options.key_limits.iter().map(limit).collect();
    spec.wait_for_release = options.waits_for_release;
    spec.release_within_seconds = options.release_within_seconds.unwrap_or_default();
}

/// The limits and conditions on a turn's start, beyond `max_in_flight`, for display.
#[must_use]
pub fn conditions_in_words(spec: &v1::RolloutSpec) -> Vec<String> {
    let limit = |it: &v1::KeyLimit| format!("{} for each {}, failed ones included", it.max, it.key);
    let release = spec.wait_for_release.then(|| match spec.release_within_seconds {
        0 => "each only after its release".to_owned(),
        seconds => {
            let limit = crate::quantity::duration(std::time::Duration::from_secs(seconds.into()));
            format!("each after its release, or after a wait of {limit}")
        }
    });
    spec.key_limits.iter().map(limit).chain(release).collect()
}

fn health_check_to_proto(check: &HealthCheck) -> v1::HealthCheck {
    let kind = match &check.kind {
        HealthCheckKind::Url(url) => Kind::Url(url.clone()),
        HealthCheckKind::Command(name) => Kind::Command(name.clone()),
        HealthCheckKind::CallBack {} => Kind::CallBack(CallBack {}),
    };
    v1::HealthCheck { kind: Some(kind), limit_seconds: check.limit_seconds }
}

/// A human-readable description of a check's condition and timeout.
#[must_use]
pub fn health_check_in_words(check: &v1::HealthCheck) -> String {
    let passed = match &check.kind {
        Some(Kind::Url(url)) => format!("{url} answers"),
        Some(Kind::Command(name)) => format!("health command `{name}` succeeds"),
        Some(Kind::CallBack(CallBack {})) => "it is reported healthy".to_owned(),
        None => "it passes a check that this version does not know".to_owned(),
    };
    format!("{passed}, within {} s of `active`", check.limit_seconds)
}

fn status(state: &State, rollout: &Rollout) -> v1::RolloutStatus {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let reason = match &rollout.standing {
        Standing::Stopped(reason) => reason.clone(),
        Standing::Running | Standing::Paused | Standing::Aborted | Standing::Completed => {
            String::new()
        }
    };
    v1::RolloutStatus {
        state: rollout.standing.as_str().to_owned(),
        reason,
        warnings: Vec::from_iter(rollout.spec.order().and_then(|it| it.first_boot_warning.clone())),
        pending_count: count(rollout.pending()),
        in_flight_count: count(rollout.in_flight.len()),
        succeeded_count: count(rollout.succeeded()),
        failed_count: count(rollout.failures.len()),
        skipped_count: count(rollout.plan.skipped.len()),
        refusal: String::new(),
        restarts: Vec::new(),
        missed_count: count(rollout.missed()),
        failed_max: count(rollout.spec.limits.failures_max(rollout.plan.nodes.len())),
        waiting_on: rollout::queries::waiting_on(state, rollout).map(|wait| v1::WaitingOn {
            what: wait.what,
            since: Some(time::to_proto(wait.since)),
            until: wait.until.map(time::to_proto),
            ..Default::default()
        }),
        nodes: Vec::new(),
        created_by: rollout.created_by.clone(),
    }
}

/// The rollout as a message, with every node.
#[must_use]
pub fn whole_to_proto(state: &State, rollout: &Rollout) -> v1::Rollout {
    let mut message = to_proto(state, rollout);
    if let Some(status) = &mut message.status {
        status.nodes = stages(state, rollout).map(|it| turn_to_proto(state, rollout, it)).collect();
    }
    message
}

/// [`node_to_proto`], with the states that only a rollout with options has.
#[must_use]
pub fn turn_to_proto(
    state: &State,
    rollout: &Rollout,
    item: (NodeId, Stage, &str),
) -> v1::RolloutNode {
    let mut node = node_to_proto(state, item);
    let Some(turns) = rollout.turns.as_ref() else { return node };
    node.awaits_reading = turns.unread.contains(&item.0);
    if turns.awaits_release(item.0) {
        "waiting".clone_into(&mut node.state);
    } else if turns.dismissed.contains(&item.0) {
        node.reason += " (its place is free again)";
    } else if item.1 == Stage::Deploying && rollout.spec.runs_runbooks() {
        "running".clone_into(&mut node.state);
    }
    node
}

/// One item of [`Rollout::stages`] as a message.
#[must_use]
pub fn node_to_proto(state: &State, (id, stage, reason): (NodeId, Stage, &str)) -> v1::RolloutNode {
    let name = state.node(id).and_then(|node| node.name.as_ref());
    v1::RolloutNode {
        node_id: id.to_string(),
        name: name.map(ToString::to_string).unwrap_or_default(),
        state: stage.into_str().to_owned(),
        reason: reason.to_owned(),
        awaits_reading: false,
    }
}

/// The spec of a request, with the work that the caller has resolved.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn spec_from_proto(
    request: &v1::CreateRolloutRequest,
    work: RolloutWork,
) -> Result<RolloutSpec, Invalid> {
    let given = request.spec.clone().unwrap_or_default();
    let check = given.health_check.as_ref().map(health_check_from_proto).transpose();
    let selector = match request.selector.as_str() {
        "" => None,
        text => Some(text.parse::<Selector>()?),
    };
    let spec = RolloutSpec {
        name: spec::name_from_proto(&request.name)?,
        work,
        limits: limits_from_proto(&given),
        health_check: check.map_err(|invalid| invalid.under("spec"))?,
        skips_allocated: request.skip_allocated,
        selection: selector
            .map(|selector| Selection { includes_protected: selector.asks_for(Field::Protected) }),
    };
    spec.check().map_err(|invalid| invalid.under("spec"))?;
    Ok(spec)
}

/// Refuses the fields that apply only to deployments, for a request that has `runbooks`.
///
/// # Errors
/// [`Invalid`] naming the first one.
pub fn check_for_runbooks(request: &v1::CreateRolloutRequest) -> Result<(), Invalid> {
    let reason = "does not apply to a rollout of runbooks; omit it";
    let given = request.spec.clone().unwrap_or_default();
    let conflicts = [
        ("spec.deployment", given.deployment.is_some()),
        ("spec.verb", !["", Verb::Service.into_str()].contains(&given.verb.as_str())),
        ("reset", !request.reset.is_empty()),
    ];
    match conflicts.into_iter().find(|(_, is_given)| *is_given) {
        Some((field, _)) => Err(Invalid::new(field, "", reason)),
        None => deployment::options_of_rollout(request).check_unset(reason),
    }
}

fn limits_from_proto(given: &v1::RolloutSpec) -> Limits {
    let usual = Limits::default();
    Limits {
        canary: if given.no_canary { 0 } else { or(given.canary, usual.canary) },
        max_in_flight: or(given.max_in_flight, usual.max_in_flight),
        max_failed_percent: given.max_failed_percent.unwrap_or(usual.max_failed_percent),
    }
}

fn health_check_from_proto(given: &v1::HealthCheck) -> Result<HealthCheck, Invalid> {
    let short = |field: &str, text: &str| bounded(field, text, SHORT_CHARACTERS_MAX);
    let kind = match &given.kind {
        Some(Kind::Url(url)) => HealthCheckKind::Url(short("health_check.url", url)?),
        Some(Kind::Command(name)) => HealthCheckKind::Command(short("health_check.command", name)?),
        Some(Kind::CallBack(CallBack {})) => HealthCheckKind::CallBack {},
        None => {
            let reason = "needs a kind: url, command or call_back";
            return Err(Invalid::new("health_check", "", reason));
        }
    };
    let limit_seconds = or(given.limit_seconds, HEALTH_LIMIT_SECONDS_DEFAULT);
    Ok(HealthCheck { kind, limit_seconds })
}

/// The reported failure; `None` for a healthy node.
///
/// # Errors
/// [`Invalid`] for `reason`, unless exactly one of `healthy` and `reason` is set.
pub fn failure_from_proto(report: &v1::ReportHealthRequest) -> Result<Option<String>, Invalid> {
    let reason = bounded("reason", &report.reason, DESCRIPTION_CHARACTERS_MAX)?;
    match (report.healthy, reason.is_empty()) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(reason)),
        (true, false) => Err(Invalid::new("reason", &reason, "cannot be given for a healthy node")),
        (false, true) => Err(Invalid::new("reason", "", "is required unless the node is healthy")),
    }
}

/// The reason that is recorded for a node that a client skips.
///
/// # Errors
/// [`Invalid`] if `reason` is too long.
pub fn skip_reason_from_proto(request: &v1::RolloutNodeRequest) -> Result<String, Invalid> {
    Ok(match bounded("reason", &request.reason, SHORT_CHARACTERS_MAX)?.as_str() {
        "" => ON_REQUEST.to_owned(),
        reason => format!("{ON_REQUEST}: {reason}"),
    })
}

/// 0 selects the default.
const fn or(given: u32, usual: u32) -> u32 {
    if given == 0 { usual } else { given }
}
