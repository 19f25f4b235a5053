//! Reads, awaits, cancels, lists and watches operations.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bessemer_access::Who;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Verb;
use bessemer_domain::order::operation::{Operation, OperationKind};
use bessemer_domain::{Cause, Details, ErrorCode, Invalid, RequestError, Revision, State};
use bessemer_proto::{message, v1};
use bessemer_runtime::deadline;
use bessemer_wire::operation::{STATES, state_of, to_proto};
use futures::StreamExt;
use futures::stream::try_unfold;
use tokio::time::{Instant, sleep, timeout_at};
use uuid::Uuid;

use crate::handlers::api::{Api, Freshness, ResponseStream, USER_STREAM_LIFETIME};
use crate::handlers::caller::Requester;
use crate::handlers::node::history_id;
use crate::handlers::reference::NodeReference;
use crate::handlers::{page, project};

/// The interval of responses while nothing changes.
const KEEPALIVE: Duration = Duration::from_secs(4);
/// The least time between two updates.
const COALESCE: Duration = Duration::from_millis(20);
/// The number of operations in one response of a watch.
const BATCH: usize = 256;

/// An operation that the caller may see.
pub(super) fn find<'a>(
    project: Option<&str>,
    state: &'a State,
    id: &str,
) -> Result<&'a Operation, RequestError> {
    let parsed = id.parse().map_err(|it| Invalid { field: "operation".to_owned(), ..it })?;
    let found = state.operations().get(parsed);
    found
        .filter(|it| may_follow(project, state, it))
        .ok_or_else(|| RequestError::not_found("operation", id))
}

pub(super) fn may_follow(project: Option<&str>, state: &State, operation: &Operation) -> bool {
    // An automatic lease ends during the undeployment for which its lessee waits.
    let is_own_end = project == Some(&operation.lessee)
        && operation.order.kind == OperationKind::Provision(Verb::Undeploy);
    is_own_end || project::sees_operation(project, state, operation)
}

struct Filter {
    who: Who,
    node: Option<NodeId>,
    states: Vec<String>,
}

impl Filter {
    fn try_new(
        who: &Who,
        state: &State,
        wanted: v1::OperationFilter,
    ) -> Result<Self, RequestError> {
        if let Some(unknown) = wanted.states.iter().find(|it| !STATES.contains(&it.as_str())) {
            let reason = format!("is not one of: {}", STATES.join(", "));
            return Err(Invalid::new("filter.states", unknown, reason).into());
        }
        let reference = Some(&wanted.node).filter(|it| !it.is_empty()).map(|it| it.parse());
        let node = match reference.transpose()? {
            None => None,
            // The operations of a deleted node are kept.
            Some(NodeReference::Id(id)) => Some(id),
            Some(name) => Some(name.find_for(who.project(), state)?.id),
        };
        Ok(Self { who: who.clone(), node, states: wanted.states })
    }

    /// Whether an operation that does not match has done so while it ran.
    fn has_lost(&self, state: &State, operation: &Operation) -> bool {
        operation.end.is_some()
            && self.node.is_none_or(|node| node == operation.node)
            && (self.states.is_empty() || self.states.iter().any(|it| it == "running"))
            && may_follow(self.who.project(), state, operation)
    }

    fn matches(&self, state: &State, operation: &Operation) -> bool {
        self.node.is_none_or(|node| node == operation.node)
            && (self.states.is_empty() || self.states.iter().any(|it| it == state_of(operation)))
            && project::sees_operation(self.who.project(), state, operation)
    }
}

impl Api {
    pub(crate) async fn get_operation(
        &self,
        requester: &Requester,
        request: v1::GetOperationRequest,
    ) -> Result<v1::Operation, RequestError> {
        let project = requester.who.project();
        let read = |state: &State| Ok(to_proto(state, find(project, state, &request.operation)?));
        self.look(Freshness::Latest, read).await?
    }

    pub(crate) async fn wait_operation(
        &self,
        requester: &Requester,
        request: v1::GetOperationRequest,
    ) -> Result<v1::Operation, RequestError> {
        let due = Instant::now() + deadline::limit(KEEPALIVE);
        let mut tips = self.ledger.applied();
        let read = |state: &State| {
            find(requester.who.project(), state, &request.operation).map(|it| to_proto(state, it))
        };
        let mut operation = self.look(Freshness::Latest, read).await??;
        while operation.ended_at.is_none()
            && Instant::now() < due
            && let Some(Ok(Ok(()))) =
                self.stopping.run_until_cancelled(timeout_at(due, tips.changed())).await
        {
            sleep(COALESCE).await;
            operation = self.ledger.look(read)?;
        }
        Ok(operation)
    }

    pub(crate) async fn cancel_operation(
        &self,
        requester: &Requester,
        request: v1::GetOperationRequest,
    ) -> Result<v1::Operation, RequestError> {
        let id = request.operation.as_str();
        let not_cancellable = |error: RequestError| {
            error.because(Details::from(Cause::NotCancellable).with("operation", id))
        };
        // The abort is bound to the version at which the operation ran, and each step changes that.
        loop {
            let state = self.state(Freshness::Latest).await?;
            let operation = find(requester.who.project(), &state, id)?;
            let Some(node) = state.node(operation.node).filter(|_| operation.end.is_none()) else {
                return Ok(to_proto(&state, operation));
            };
            let kind = &operation.order.kind;
            if !kind.is_provisioning() || *kind == OperationKind::Provision(Verb::Abort) {
                let reason = format!("is `{kind}`, which cannot be cancelled; wait for its end");
                return Err(not_cancellable(Invalid::new("operation", id, reason).into()));
            }
            let abort =
                message!(v1::NodeVerbRequest { node: node.id.to_string(), version: node.version });
            match self.abort_node(requester, abort).await {
                Ok(_) => return self.get_operation(requester, request).await,
                Err(it)
                    if it.is(ErrorCode::VersionConflict) && deadline::allows(Duration::ZERO) => {}
                Err(it) if it.is(ErrorCode::IllegalTransition) || it.is(ErrorCode::NodeBusy) => {
                    return Err(not_cancellable(it));
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(crate) async fn list_operations(
        &self,
        requester: &Requester,
        request: v1::ListOperationsRequest,
    ) -> Result<v1::ListOperationsResponse, RequestError> {
        let last = page::after(&request.page_token)?;
        let end = Revision(last.map_or(u64::MAX, |key| key.as_u64_pair().1));
        let state = self.state(Freshness::Latest).await?;
        let filter = Filter::try_new(&requester.who, &state, request.filter.unwrap_or_default())?;
        let newest_first: Box<dyn Iterator<Item = &Operation>> = match filter.node {
            Some(node) => {
                Box::new(state.operations().of(node).rev().filter(|it| it.revision < end))
            }
            None => Box::new(state.operations().before(end)),
        };
        let items = newest_first
            .filter(|it| filter.matches(&state, it))
            .map(|it| (Uuid::from_u64_pair(0, it.revision.0), to_proto(&state, it)));
        let (operations, next_page_token, revision) =
            page::fill_at(&state, &request.page_token, items, page::size(request.page_size));
        let history_id = history_id(&state);
        Ok(message!(v1::ListOperationsResponse {
            operations,
            next_page_token,
            revision,
            history_id
        }))
    }

    pub(crate) async fn watch_operations(
        self: &Arc<Self>,
        requester: &Requester,
        request: v1::WatchOperationsRequest,
    ) -> Result<ResponseStream<v1::WatchOperationsResponse>, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let filter = Filter::try_new(&requester.who, &state, request.filter.unwrap_or_default())?;
        let is_known = request.after_revision <= state.tip().revision.0
            && (request.history_id.is_empty() || request.history_id == history_id(&state));
        let mut watcher = Watcher {
            api: Arc::clone(self),
            filter,
            read: Revision(if is_known { request.after_revision } else { 0 }),
            history_id: history_id(&state),
            pending: VecDeque::new(),
            reports_removed: request.report_removed,
        };
        // A client that starts from nothing has nothing to remove.
        watcher.read_changes(&state, request.report_removed && request.after_revision != 0);
        let responses = try_unfold((watcher, true), |(mut watcher, is_first)| async move {
            if !is_first && watcher.pending.is_empty() {
                watcher.wait().await?;
            }
            Ok(Some((watcher.next_response(), (watcher, false))))
        });
        let responses = self.until_stopped(responses);
        Ok(match requester.who {
            // Such a client authenticates again with its next stream.
            Who::Known(_) => responses.take_until(sleep(USER_STREAM_LIFETIME)).boxed(),
            _ => responses,
        })
    }
}

struct Watcher {
    api: Arc<Api>,
    filter: Filter,
    /// The revision up to which the changes are sent or pending.
    read: Revision,
    history_id: String,
    /// Each with the revision of its last change, and whether it matches the filter.
    pending: VecDeque<(Revision, v1::Operation, bool)>,
    reports_removed: bool,
}

impl Watcher {
    fn read_changes(&mut self, state: &State, with_removed: bool) {
        for it in state.operations().changed_after(self.read) {
            let matches = self.filter.matches(state, it);
            if matches || (with_removed && self.filter.has_lost(state, it)) {
                self.pending.push_back((it.last_revision(), to_proto(state, it), matches));
            }
        }
        self.read = state.tip().revision;
    }

    /// Returns when there is something to send, or a keepalive is due.
    async fn wait(&mut self) -> Result<(), RequestError> {
        let due = Instant::now() + KEEPALIVE;
        let mut tips = self.api.ledger.applied();
        while self.pending.is_empty() && Instant::now() < due {
            sleep(COALESCE).await;
            let read = self.read;
            let is_idle = timeout_at(due, tips.wait_for(|tip| tip.revision > read)).await.is_err();
            // A member without a quorum fails here, so that the client moves to another.
            let freshness = if is_idle { Freshness::Latest } else { Freshness::Any };
            let state = self.api.state(freshness).await?;
            self.read_changes(&state, self.reports_removed);
        }
        Ok(())
    }

    fn next_response(&mut self) -> v1::WatchOperationsResponse {
        let count = self.pending.len().min(BATCH);
        let mut response = message!(v1::WatchOperationsResponse {
            history_id: self.history_id.clone(),
            reports_removed: self.reports_removed
        });
        for (_, operation, matches) in self.pending.drain(..count) {
            if matches { &mut response.operations } else { &mut response.removed }.push(operation);
        }
        response.revision = self.pending.front().map_or(self.read.0, |(next, ..)| next.0 - 1);
        response
    }
}
