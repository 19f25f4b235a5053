//! The spans of plans and steps. They follow the state, so each ends once, at the conductor that
//! has the node then.

use std::collections::HashMap;
use std::time::SystemTime;

use bessemer_domain::model::ids::{ConductorId, NodeId, PlanId};
use bessemer_domain::node::Node;
use bessemer_domain::plan::{PlanKind, PlannedStep, StepStatus};
use bessemer_domain::process::task::{task_id, trace_id};
use bessemer_domain::{State, Timestamp};
use bessemer_runtime::telemetry;
use bessemer_runtime::trace::{Finished, Trace};
use bessemer_wire::redact;

/// The span of the node's current step.
pub(crate) fn step_span(node: &Node) -> Option<Trace> {
    let (plan, index, _) = node.current_step()?;
    Some(Trace::of(trace_id(node)?).child(&task_id(plan.id, index)))
}

/// The open spans of this conductor's nodes.
#[derive(Default)]
pub(crate) struct Traces(HashMap<NodeId, Open>);

struct Open {
    plan: PlanId,
    step_id: Trace,
    step: Finished,
    root: Finished,
}

impl Traces {
    /// Exports the spans that have ended since the last call, and opens those of the current step.
    pub(crate) fn follow(&mut self, state: &State, id: NodeId, own: &ConductorId) {
        let node =
            state.node(id).filter(|it| telemetry::is_tracing() && state.owner(it) == Some(own));
        if self.0.get(&id).map(|open| open.step_id) == node.and_then(step_span) {
            return;
        }
        let ended = self.0.remove(&id);
        let Some(node) = node else { return };
        let mut next = Open::of(node);
        if let Some(mut ended) = ended {
            ended.record_failure(state, node);
            match next.as_mut().filter(|next| next.step.parent == ended.step.parent) {
                Some(next) => next.root = ended.root,
                None => telemetry::export(ended.root),
            }
            telemetry::export(ended.step);
        }
        self.0.extend(next.map(|next| (id, next)));
    }
}

impl Open {
    fn of(node: &Node) -> Option<Self> {
        let (plan, _, planned) = node.current_step()?;
        let root_id = Trace::of(trace_id(node)?);
        let deploys = plan.kind == PlanKind::Deploy || node.pending_deployment().is_some();
        let mut root = if let Some(deployment) = node.deployment.as_ref().filter(|_| deploys) {
            Finished::new(root_id, "deploy", deployment.requested_at.into())
        } else {
            let since =
                plan.steps.iter().filter_map(started_at).fold(node.provision.since, Ord::min);
            Finished::new(root_id, plan.kind.to_string(), since.into())
        };
        root.attributes = vec![("node.id", node.id.to_string()), ("node.name", node.label())];
        let step_id = step_span(node)?;
        let since = started_at(planned).map_or_else(SystemTime::now, Into::into);
        let mut step = Finished::new(step_id, planned.step.to_string(), since);
        step.parent = Some(root_id);
        step.attributes.clone_from(&root.attributes);
        Some(Self { plan: plan.id, step_id, step, root })
    }

    fn record_failure(&mut self, state: &State, node: &Node) {
        let is_done = |planned: &PlannedStep| matches!(planned.status, StepStatus::Done { .. });
        // An abort that returns to the previous deployment removes the plan.
        let has_failed = node.current_step().is_none()
            && node
                .plan
                .as_ref()
                .is_none_or(|it| it.id == self.plan && !it.steps.iter().all(is_done));
        if has_failed {
            for span in [&mut self.step, &mut self.root] {
                span.error = Some(redact::text(node.last_error.as_deref().unwrap_or("aborted")));
                let reason = state.failure_reason(node.id);
                span.attributes.extend(reason.map(|it| ("error.type", it.to_owned())));
            }
        }
    }
}

const fn started_at(planned: &PlannedStep) -> Option<Timestamp> {
    match planned.status {
        StepStatus::Pending => None,
        StepStatus::Running { started_at, .. }
        | StepStatus::Done { started_at, .. }
        | StepStatus::Failed { started_at, .. } => Some(started_at),
    }
}
