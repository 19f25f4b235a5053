//! A client's commands for one node of a rollout. Both are idempotent.

use super::known_rollout;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{NodeId, RolloutId};
use crate::model::{ErrorKind, Invalid};
use crate::rollout::rules::{label_of, stages};
use crate::rollout::{Rollout, Stage};

fn stage_of(state: &State, rollout: &Rollout, node: NodeId) -> Result<Stage, Invalid> {
    let found = stages(state, rollout).find(|it| it.0 == node).map(|it| it.1);
    found.ok_or_else(|| {
        let reason = format!("is not in rollout {}", rollout.label());
        Invalid::new("node", &label_of(state, node), reason)
    })
}

/// A release before the node's turn, or while the rollout is paused, applies when the turn comes.
pub(crate) fn release(state: &State, id: RolloutId, node: NodeId) -> Decision {
    let rollout = known_rollout(state, id)?;
    let turns = rollout.turns.as_ref().filter(|it| it.schedule.options.waits_for_release);
    let turns = turns
        .ok_or_else(|| Invalid::new("rollout", &rollout.label(), "does not wait for releases"))?;
    if stage_of(state, rollout, node)? != Stage::Pending || turns.released.contains(&node) {
        return Ok(Vec::new());
    }
    if rollout.standing.is_final() {
        return Err(ErrorKind::RolloutNotRunning {
            rollout: rollout.label(),
            state: rollout.standing.as_str().to_owned(),
            verb: "release".to_owned(),
        }
        .into());
    }
    Ok(vec![(Subject::Rollout(id), Event::RolloutNodeReleased { node })])
}

pub(crate) fn skip(state: &State, id: RolloutId, node: NodeId, reason: &str) -> Decision {
    let rollout = known_rollout(state, id)?;
    let reason = reason.to_owned();
    let event = match stage_of(state, rollout, node)? {
        Stage::Pending => Some(Event::RolloutNodeSkipped { node, reason }),
        Stage::Failed => {
            let counts = rollout.turns.as_ref().is_some_and(|it| !it.dismissed.contains(&node));
            counts.then_some(Event::RolloutNodeDismissed { node, reason })
        }
        Stage::Skipped => None,
        Stage::Deploying | Stage::Checking | Stage::Succeeded => {
            let reason = format!("has had its turn in rollout {}, or has it now", rollout.label());
            return Err(Invalid::new("node", &label_of(state, node), reason).into());
        }
    };
    Ok(Vec::from_iter(event.map(|event| (Subject::Rollout(id), event))))
}
