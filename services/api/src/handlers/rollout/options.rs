//! The runbooks, the limits for keys and the wait for releases of a rollout request.

use std::time::SystemTime;

use bessemer_domain::firmware::baseline::Baseline;
use bessemer_domain::rollout::queries::edited_runbooks;
use bessemer_domain::rollout::{KeyLimit, Rollout, RolloutOptions, Standing};
use bessemer_domain::{Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::{quantity, time};

/// The most differences that a plan names for one node.
const DIFFERENCES_MAX: usize = 3;

pub(super) fn from_proto(
    state: &State,
    request: &v1::CreateRolloutRequest,
) -> Result<RolloutOptions, RequestError> {
    let Some(spec) = &request.spec else { return Ok(RolloutOptions::default()) };
    let mut options = RolloutOptions {
        waits_for_release: spec.wait_for_release,
        release_within_seconds: Some(spec.release_within_seconds).filter(|seconds| *seconds > 0),
        ..RolloutOptions::default()
    };
    for name in &spec.runbooks {
        let runbook =
            state.runbook(name).ok_or_else(|| RequestError::not_found("runbook", name))?;
        options.runbooks.push(runbook.spec.clone());
    }
    for limit in &spec.key_limits {
        let key = limit.key.parse().map_err(|it: Invalid| it.under("spec.key_limits"))?;
        options.key_limits.push(KeyLimit::new(key, limit.max));
    }
    Ok(options)
}

/// A runbook that was edited after a failure is most likely a correction, and a resume would send
/// the faulty image to the next machine.
pub(super) fn check_resume(state: &State, rollout: &Rollout) -> Result<(), Invalid> {
    let is_stopped = matches!(rollout.standing, Standing::Stopped(_));
    let Some(name) = edited_runbooks(state, rollout).next().filter(|_| is_stopped) else {
        return Ok(());
    };
    let reason = format!(
        "has stopped, and would resume with the steps that runbook {name} had before it was \
         changed; abort it, and start another"
    );
    Err(Invalid::new("rollout", &rollout.label(), reason))
}

/// Gives each pending node of a plan its drift as the reason.
pub(super) fn add_drift(state: &State, options: &RolloutOptions, nodes: &mut [v1::RolloutNode]) {
    let baselines: Vec<_> = options.runbooks.iter().map(|it| Baseline::of(&it.steps)).collect();
    for planned in nodes.iter_mut().filter(|it| it.reason.is_empty()) {
        let Some(node) = planned.node_id.parse().ok().and_then(|id| state.node(id)) else {
            continue;
        };
        let Some(baseline) = options.runbook_of(node).map(|it| &baselines[it]) else { continue };
        let values = state.firmware_values(node.id);
        if values.is_none() && !baseline.is_empty() {
            "its firmware has not been read".clone_into(&mut planned.reason);
            continue;
        }
        if let Some(values) = values.filter(|it| baseline.is_met(Some(*it))) {
            let age = quantity::age(Some(&time::to_proto(values.read_at)), SystemTime::now());
            planned.reason =
                format!("had no drift {age} ago; it is skipped if a new reading agrees");
            planned.awaits_reading = true;
            continue;
        }
        let differences = baseline.differences(values);
        let named = differences.iter().take(DIFFERENCES_MAX).map(ToString::to_string);
        let rest = differences.len().saturating_sub(DIFFERENCES_MAX);
        let more = (rest > 0).then(|| format!("{rest} more"));
        let stale = values.filter(|it| it.is_stale).map(|_| "its reading is stale".to_owned());
        planned.reason = Vec::from_iter(named.chain(more).chain(stale)).join("; ");
    }
}
