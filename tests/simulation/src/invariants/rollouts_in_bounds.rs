//! A rollout stays within its limit of machines in flight, deploys no machine twice, and either
//! ends or reports what it waits for.
//!
//! An unbounded rollout of a bad image breaks the whole fleet, and a stuck one leaves it partly
//! updated.

use std::collections::BTreeSet;

use bessemer_domain::model::ids::PlanId;
use bessemer_domain::model::rollout::{Rollout, Standing};
use bessemer_domain::queries::rollout;
use bessemer_domain::{Event, SealedEvent, State};

use super::{Verdict, Violation};

const NAME: &str = "rollouts_in_bounds";

/// The ids of all deployments requested so far.
#[derive(Debug, Default)]
pub(crate) struct RolloutsInBounds {
    deployments: BTreeSet<PlanId>,
}

impl RolloutsInBounds {
    /// Checks an event. `state` is the state after its command.
    pub(crate) fn happened(&mut self, state: &State, event: &SealedEvent) -> Verdict {
        if let Event::DeploymentRequested { deployment } = &event.record.event
            && !self.deployments.insert(deployment.id)
        {
            let what = format!("{} gets deployment {} again", event.record.subject, deployment.id);
            return Err(Violation::new(NAME, what));
        }
        state.rollouts().try_for_each(|rollout| in_bounds(state, rollout))
    }
}

fn in_bounds(state: &State, rollout: &Rollout) -> Verdict {
    let broken = |what: &str| {
        let (id, standing, in_flight) = (rollout.id, &rollout.standing, rollout.in_flight.len());
        let what = format!("rollout {id}, {standing:?}, with {in_flight} in flight: {what}");
        Err(Violation::new(NAME, what))
    };
    let (limits, in_flight) = (rollout.spec.limits, rollout.in_flight.len());
    let (canary, succeeded) = (limits.canary as usize, rollout.succeeded());
    if in_flight > limits.max_in_flight as usize {
        return broken("exceeds max_in_flight");
    }
    if succeeded < canary && in_flight + succeeded > canary {
        return broken("other nodes started before the canary succeeded");
    }
    if rollout.standing == Standing::Running && in_flight == 0 {
        return broken("cannot make progress");
    }
    let is_over = rollout.standing.is_final() && in_flight == 0;
    let waits = rollout::waiting_on(state, rollout).filter(|waits| !waits.what.is_empty());
    if waits.is_none() && !is_over {
        return broken("does not report what it waits for");
    }
    Ok(())
}
