//! Streams whole nodes as they change. Events tell which nodes to send; their content comes from
//! the current state, so a slow client skips versions and never builds a backlog.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bessemer_access::Who;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::{Event, EventRecord, RequestError, Revision, State, Subject};
use bessemer_ledger::StoreError;
use bessemer_proto::v1;
use futures::StreamExt;
use futures::stream::try_unfold;
use prost::Message;
use tokio::time::{Instant, sleep, timeout_at};

use super::list::{Filter, history_id};
use super::{Api, Freshness, NodeReference, Requester};
use crate::handlers::api::{ResponseStream, USER_STREAM_LIFETIME};
use crate::handlers::event::filter::record;
use crate::handlers::ledger_error;

/// The interval of responses while nothing changes.
const KEEPALIVE: Duration = Duration::from_secs(4);

/// The least time between two updates.
const COALESCE: Duration = Duration::from_millis(20);

/// With more events than this to read, a reset is cheaper.
const EVENTS_MAX: u64 = 50_000;

/// Events or nodes that are handled before other tasks get the thread.
const BATCH: usize = 256;

/// A part ends with the node that takes it above this size.
const PART_BYTES: usize = 512 << 10;

struct Watcher {
    api: Arc<Api>,
    who: Who,
    filter: Filter,
    node: Option<NodeId>,
    /// The state from which the current update is sent.
    state: State,
    /// The revision of the client's cache; 0 if that must be replaced.
    sent: Revision,
    /// The rest of the current update.
    pending: VecDeque<NodeId>,
    starts_reset: bool,
}

impl Api {
    pub(crate) async fn watch_nodes(
        self: &Arc<Self>,
        requester: &Requester,
        request: v1::WatchNodesRequest,
    ) -> Result<ResponseStream<v1::WatchNodesResponse>, RequestError> {
        let who = requester.who.clone();
        let filter = Filter::try_new(request.filter.unwrap_or_default())?;
        let state = self.state(Freshness::Latest).await?;
        let node = match request.node.as_str() {
            "" => None,
            // A node that was deleted while the client reconnected is reported as removed.
            given => Some(match given.parse()? {
                NodeReference::Id(id) => id,
                name @ NodeReference::Name(_) => {
                    let node = name.find_for(who.project(), &state)?;
                    node.id
                }
            }),
        };
        let is_known = request.after_revision <= state.tip().revision.0
            && (request.history_id.is_empty() || request.history_id == history_id(&state));
        // Such a client authenticates again with its next stream.
        let ends_at = matches!(who, Who::Known(_)).then(|| Instant::now() + USER_STREAM_LIFETIME);
        let mut watcher = Watcher {
            api: Arc::clone(self),
            who,
            filter,
            node,
            state,
            sent: Revision(if is_known { request.after_revision } else { 0 }),
            pending: VecDeque::new(),
            starts_reset: false,
        };
        watcher.plan_update(None).await?;
        let responses = try_unfold((watcher, true), |(mut watcher, is_planned)| async move {
            if !is_planned {
                watcher.wait().await?;
            }
            let part = watcher.next_part();
            let more = part.more;
            Ok(Some((part, (watcher, more))))
        });
        // The stream ends between updates, or a slow client could never finish a reset.
        let mut is_within_update = false;
        let responses = self.until_stopped(responses).take_while(move |part| {
            let continues = is_within_update || ends_at.is_none_or(|at| Instant::now() < at);
            is_within_update = part.as_ref().is_ok_and(|part| part.more);
            std::future::ready(continues)
        });
        Ok(responses.boxed())
    }
}

impl Watcher {
    fn matching<'a>(&self, state: &'a State, id: NodeId) -> Option<&'a Node> {
        let node = state.node(id)?;
        self.filter.matches(self.who.project(), state, node).then_some(node)
    }

    fn scope(&self) -> BTreeSet<NodeId> {
        self.node.map_or_else(|| self.state.nodes().map(|it| it.id).collect(), |id| [id].into())
    }

    /// Returns when there is an update to send, which is empty for a keepalive.
    async fn wait(&mut self) -> Result<(), RequestError> {
        let due = Instant::now() + KEEPALIVE;
        let mut tips = self.api.ledger.applied();
        loop {
            sleep(COALESCE).await;
            let sent = self.sent;
            let is_idle = timeout_at(due, tips.wait_for(|tip| tip.revision > sent)).await.is_err();
            // A member without a quorum fails here, so that the client moves to another.
            let state = self.api.state(if is_idle { Freshness::Latest } else { Freshness::Any });
            let before = std::mem::replace(&mut self.state, state.await?);
            self.plan_update(Some(&before)).await?;
            if self.starts_reset || !self.pending.is_empty() || Instant::now() >= due {
                return Ok(());
            }
            self.sent = self.state.tip().revision;
        }
    }

    /// `before` is the state at `self.sent`, if this stream has seen it.
    async fn plan_update(&mut self, before: Option<&State>) -> Result<(), RequestError> {
        let changed = match (self.touched().await?, before) {
            (Some(touched), Some(before)) => Some(self.different(before, touched).await),
            // Without the earlier state, a project would learn the ids of other projects' nodes.
            (touched, _) => touched.filter(|ids| {
                self.who.project().is_none()
                    || ids.iter().all(|id| self.matching(&self.state, *id).is_some())
            }),
        };
        self.starts_reset = changed.is_none();
        self.pending = if let Some(changed) = changed {
            changed.into_iter().collect()
        } else {
            self.sent = Revision(0);
            self.scope()
                .into_iter()
                .filter(|id| self.matching(&self.state, *id).is_some())
                .collect()
        };
        Ok(())
    }

    /// The nodes that may have changed since `self.sent`; `None` if that cannot be told.
    async fn touched(&self) -> Result<Option<BTreeSet<NodeId>>, RequestError> {
        let tip = self.state.tip().revision;
        let mut after = self.sent;
        if after == Revision(0) || tip.0 - after.0 > EVENTS_MAX {
            return Ok(None);
        }
        // One node is cheaper to compare than the events are to read.
        let mut affects_all = self.node.is_some() && after < tip;
        let mut nodes = BTreeSet::new();
        while after < tip && self.node.is_none() {
            let events = match self.api.ledger.events_after(after, BATCH) {
                Err(StoreError::Dropped { .. }) => return Ok(None),
                events => events.map_err(ledger_error::loading)?,
            };
            if events.first().is_none_or(|first| first.revision != after.next()) {
                return Ok(None);
            }
            for event in events.iter().take_while(|event| event.revision <= tip) {
                after = event.revision;
                let EventRecord { subject, event, .. } = record(event)?;
                if let Event::RolloutNodeWaiting { node }
                | Event::RolloutNodeReleased { node }
                | Event::RolloutNodeSkipped { node, .. }
                | Event::RolloutNodeEnded { node, .. } = event
                {
                    nodes.insert(node);
                }
                affects_all |= matches!(
                    event,
                    Event::RolloutCreated { .. } | Event::RolloutStateChanged { .. }
                );
                // These change a node's conductor, its hold, its drift, and what it waits for.
                affects_all |= matches!(
                    subject,
                    Subject::Cluster | Subject::Conductor(_) | Subject::Template(_)
                );
                if let Subject::Node(id) = subject {
                    nodes.insert(id);
                }
            }
            tokio::task::yield_now().await;
        }
        if affects_all {
            nodes.extend(self.scope());
        }
        Ok(Some(nodes))
    }

    async fn different(&self, before: &State, candidates: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let mut changed = BTreeSet::new();
        for id in candidates {
            let differs = match (self.matching(before, id), self.matching(&self.state, id)) {
                (Some(old), Some(new)) if old.version == new.version => {
                    !bessemer_wire::node::has_same_context(before, &self.state, new)
                }
                (old, new) => old.is_some() || new.is_some(),
            };
            changed.extend(differs.then_some(id));
            tokio::task::coop::consume_budget().await;
        }
        changed
    }

    fn next_part(&mut self) -> v1::WatchNodesResponse {
        let mut part = v1::WatchNodesResponse::default();
        let mut bytes = 0;
        for _ in 0..BATCH {
            let Some(id) = self.pending.pop_front() else { break };
            if let Some(node) = self.matching(&self.state, id) {
                let message = self.api.node_message_for(self.who.project(), &self.state, node);
                bytes += message.encoded_len();
                part.nodes.push(message);
            } else {
                part.removed_node_ids.push(id.to_string());
            }
            if bytes > PART_BYTES {
                break;
            }
        }
        part.reset = std::mem::take(&mut self.starts_reset);
        part.more = !self.pending.is_empty();
        if !part.more {
            self.sent = self.state.tip().revision;
        }
        part.revision = self.sent.0;
        part.selector_applied = self.filter.has_selector;
        part.history_id = history_id(&self.state);
        part
    }
}
