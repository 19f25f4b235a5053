//! The canary of a rollout that replaces systems and has no health check.
//!
//! It waits for its boot report. A silent system may only lack the means to report, so its node
//! becomes `active`. The rollout stops, and `resume` accepts the canary.

use crate::machine::{Command, Event, State, Subject};
use crate::model::ids::NodeId;
use crate::node::Node;
use crate::node::observation::NO_BOOT_REPORT;
use crate::plan::decide::step::accept_canary;
use crate::rollout::{Rollout, RolloutSpec, RolloutVerb, Standing};

/// Whether the node, as a canary, waits for its boot. The report needs plain HTTP.
pub(super) fn awaits_boot(state: &State, spec: &RolloutSpec, node: &Node) -> bool {
    let url = state.owner(node).and_then(|owner| state.http_url(owner));
    spec.tests_boot() && url.is_some_and(|it| it.starts_with("http://"))
}

/// The stop after the turn of a canary that has not reported. The reason is stored format.
pub(super) fn stop_if_silent(state: &State, rollout: &Rollout, id: NodeId) -> Option<Event> {
    let node = state.node(id).filter(|it| it.is_canary() && has_turn(rollout, it))?;
    let cause = state.step_notes(id).iter().find_map(|it| it.1.strip_prefix(NO_BOOT_REPORT))?;
    let reason = format!(
        "the canary {} has not reported its boot: {cause}. If its system works, `rollout resume` \
         goes on with the other nodes; if not, abort the rollout",
        node.label()
    );
    [Standing::Running, Standing::Paused]
        .contains(&rollout.standing)
        .then_some(Event::RolloutStateChanged { standing: Standing::Stopped(reason) })
}

/// Ends the waits of the canaries that are still silent.
pub(super) fn accept<'a>(
    state: &'a State,
    command: &'a Command,
    rollout: &'a Rollout,
    verb: RolloutVerb,
) -> impl Iterator<Item = (Subject, Event)> + 'a {
    let nodes = rollout.in_flight.iter().filter_map(|id| state.node(*id));
    // A resume after a pause says nothing about the canary. An abort frees it for its repair.
    let ends = verb == RolloutVerb::Abort
        || (verb == RolloutVerb::Resume && rollout.standing != Standing::Paused);
    let nodes = nodes.filter(move |it| ends && has_turn(rollout, it));
    nodes.flat_map(|node| {
        accept_canary(state, command, node).into_iter().map(|it| (Subject::Node(node.id), it))
    })
}

fn has_turn(rollout: &Rollout, node: &Node) -> bool {
    node.plan.as_ref().is_some_and(|it| it.id == rollout.deployment_of(node.id))
}
