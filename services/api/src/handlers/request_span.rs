//! The span of a request that submits a command.

use std::time::SystemTime;

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::process::task::trace_id;
use bessemer_domain::{Accepted, Command, RequestError, State, Subject};
use bessemer_runtime::telemetry;
use bessemer_runtime::trace::{Finished, Trace};
use bessemer_wire::redact;
use uuid::Uuid;

pub(super) struct RequestSpan {
    command_id: CommandId,
    name: &'static str,
    started_at: SystemTime,
    link: Option<Trace>,
}

impl RequestSpan {
    pub(super) fn start(command: &Command, link: Option<Trace>) -> Self {
        Self {
            command_id: command.id,
            name: command.body.name(),
            started_at: command.at.into(),
            link,
        }
    }

    /// Exports the span: below the root of the plan that the command has started, or as a root.
    pub(super) fn finish(self, state: &State, outcome: &Result<Accepted, RequestError>) {
        let node = match outcome {
            Ok(Accepted { subject: Some(Subject::Node(id)), .. }) => state.node(*id),
            _ => None,
        };
        let started =
            node.filter(|it| it.plan.as_ref().is_some_and(|plan| plan.id == self.command_id));
        let parent = started.and_then(trace_id).map(Trace::of);
        let trace = parent.unwrap_or_else(|| Trace::of(self.command_id.as_uuid().as_u128()));
        let id = trace.child(&Uuid::new_v4().to_string());

        let mut commit = Finished::new(id.child("commit"), "ledger.commit", self.started_at);
        commit.parent = Some(id);
        telemetry::export(commit);

        let mut span = Finished::new(id, self.name, self.started_at);
        span.parent = parent;
        span.link = self.link;
        span.error = outcome.as_ref().err().map(|it| redact::text(&it.to_string()));
        telemetry::export(span);
    }
}
