//! The state that all operations share, and how they read the ledger and submit commands.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime};

use bessemer_access::Guard;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::process::lease::Leases;
use bessemer_domain::{
    Accepted, Command, CommandBody, ErrorKind, Invalid, RequestError, State, Timestamp,
};
use bessemer_ledger::Ledger;
use bessemer_proto::v1;
use bessemer_runtime::telemetry;
use bessemer_runtime::tls::Transport;
use bessemer_secrets::KeyRing;
use bessemer_wire::mask;
use futures::stream::{BoxStream, once};
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::Config;
use crate::handlers::caller::Caller;
use crate::handlers::commit::Commits;
use crate::handlers::heard::HeartbeatCache;
use crate::handlers::request_span::RequestSpan;
use crate::handlers::share::Subscription;
use crate::handlers::{ledger_error, progress, project};
use crate::upstream::image_caches::Pool;

/// A member of the API. Each module of `operations` adds the operations of one resource.
#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) config: Config,
    /// The site settings that this member's own file states.
    pub(crate) file_settings: BTreeMap<String, String>,
    pub(crate) guard: Guard,
    /// Seals secrets before they enter the log, if there are keys.
    pub(crate) keys: Option<KeyRing>,
    pub(crate) ledger: Ledger,
    pub(crate) commits: Arc<Commits>,
    pub(crate) cache_pool: Pool,
    pub(crate) leases: Mutex<Leases>,
    /// Whether this member has had all committed entries at some time since its start.
    pub(crate) has_caught_up: AtomicBool,
    /// Whether a site that has replaced this one has had the time to stop it.
    pub(crate) has_awaited_notice: AtomicBool,
    /// The progress of each node's current step.
    pub(crate) progress: Mutex<HeartbeatCache<NodeId, v1::Progress>>,
    /// The conductors' reported conditions, by id.
    pub(crate) conditions: Mutex<HeartbeatCache<String, v1::ConductorCondition>>,
    /// Requests of conductors to follow their shares.
    pub(crate) subscriptions: tokio::sync::mpsc::Sender<Subscription>,

    pub(crate) transport: Transport,
    pub(crate) stopping: CancellationToken,
}

/// The lifetime of a user's event stream. Credentials are checked only at its start, and may be
/// revoked later.
pub(crate) const USER_STREAM_LIFETIME: Duration = Duration::from_secs(60);

/// A response stream.
pub(crate) type ResponseStream<T> = BoxStream<'static, Result<T, RequestError>>;

/// The consistency that a read requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// This member's local state.
    Any,
    /// No further behind than the configuration allows.
    Bounded,
    /// Linearizable: includes every write acknowledged before the read.
    Latest,
}

impl Freshness {
    pub(crate) const fn unless_stale_ok(stale_ok: bool) -> Self {
        if stale_ok { Self::Bounded } else { Self::Latest }
    }
}

impl Api {
    /// Fails if the data is still an earlier release's after `limit`.
    pub(crate) async fn await_conversion(&self, limit: Duration) -> Result<(), RequestError> {
        tokio::time::timeout(limit, self.ledger.converted()).await.map_err(|_| {
            let waits_for = super::cluster::waits_for(&self.ledger.status()).unwrap_or_default();
            ErrorKind::Upgrading { message: format!("this API service waits for {waits_for}") }
                .into()
        })
    }

    /// A snapshot of the state with the given freshness.
    pub(crate) async fn state(&self, freshness: Freshness) -> Result<State, RequestError> {
        self.look(freshness, State::clone).await
    }

    /// Reads the state with the given freshness. `look` must be brief, because it blocks the
    /// application of commands.
    pub(crate) async fn look<T>(
        &self,
        freshness: Freshness,
        look: impl FnOnce(&State) -> T,
    ) -> Result<T, RequestError> {
        let is_fresh = match freshness {
            Freshness::Any => true,
            Freshness::Bounded => {
                self.config.staleness_max().is_none_or(|bound| self.ledger.is_fresh_within(bound))
            }
            Freshness::Latest => false,
        };
        if !is_fresh {
            self.ledger.catch_up().await.map_err(ledger_error::reading)?;
        }
        Ok(self.ledger.look(look))
    }

    /// Submits a command to the ledger. On return, this member's state includes its effects.
    pub(crate) async fn submit(
        &self,
        caller: Caller,
        body: CommandBody,
    ) -> Result<Accepted, RequestError> {
        let has_project = caller.project.is_some();
        self.submit_traced(caller, body).await.map_err(|error| match error.kind().clone() {
            // The holder may be another project's.
            ErrorKind::AlreadyExists { field, value, .. } if has_project => {
                let holder = "another resource".to_owned();
                let hidden = ErrorKind::AlreadyExists { field, value, holder };
                error.cause().into_iter().fold(hidden.into(), RequestError::because)
            }
            _ => error,
        })
    }

    async fn submit_traced(
        &self,
        caller: Caller,
        body: CommandBody,
    ) -> Result<Accepted, RequestError> {
        if !telemetry::is_tracing() {
            return self.commit(vec![self.sealed(caller, body)?]).await;
        }
        let link = caller.span;
        let command = self.sealed(caller, body)?;
        let span = RequestSpan::start(&command, link);
        let outcome = self.commit(vec![command]).await;
        self.ledger.look(|state| span.finish(state, &outcome));
        outcome
    }

    /// The command as it enters the log: checked, and with its secrets sealed.
    pub(super) fn sealed(&self, caller: Caller, body: CommandBody) -> Result<Command, Invalid> {
        self.check_keeps_only_copy(&body)?;
        self.sealed_with_tried_login(caller, body)
    }

    /// [`Self::sealed`] for an enrollment, which replaces a password only by one that has worked.
    pub(super) fn sealed_with_tried_login(
        &self,
        caller: Caller,
        mut body: CommandBody,
    ) -> Result<Command, Invalid> {
        mask::check_no_login(&body)?;
        let stored = |id| self.ledger.look(|state| Some(Arc::clone(&state.node(id)?.spec)));
        bessemer_secrets::check_pull_secrets(&body, stored)?;
        self.check_no_sealed_text(&mut body)?;
        if let Some(keys) = &self.keys {
            keys.seal(&mut body)?;
        }
        self.seal_config_drive(&mut body)?;
        Ok(caller.command(body))
    }

    /// Appends commands as one log entry. Returns the first rejection, or else the last outcome.
    pub(super) async fn commit(&self, commands: Vec<Command>) -> Result<Accepted, RequestError> {
        let proposed = self.commits.propose(commands).await;
        let outcomes = proposed.map_err(ledger_error::proposing)?.outcomes;
        outcomes
            .into_iter()
            .reduce(Result::and)
            .expect("the ledger gives one outcome for each command")
    }

    /// [`Self::node_message`] as a caller with this project sees it.
    pub(crate) fn node_message_for(
        &self,
        project: Option<&str>,
        state: &State,
        node: &Node,
    ) -> v1::Node {
        let mut message = self.node_message(state, &project::view(project, state, node));
        if let Some(status) = &mut message.status {
            project::trim_status(project, state, node, status);
        }
        message
    }

    /// The node as a message, with its step's progress.
    pub(crate) fn node_message(&self, state: &State, node: &Node) -> v1::Node {
        let mut message = self.node_to_proto(state, node);
        let Some(status) = &mut message.status else { return message };
        let heard = || {
            let all = self.progress.lock();
            all.of(&node.id, Instant::now()).cloned()
        };
        if let Some((plan, _, planned)) = node.current_step() {
            // A retried error comes without a step.
            let progress =
                heard().filter(|it| it.step.is_empty() || it.step == planned.step.to_string());
            progress::tell(status, plan.kind, &planned.status, progress);
            progress::tell_booted(status, &planned.step);
            progress::tell_reserve(status, state, node, plan.kind);
        } else if status.waiting_on.is_some() {
            progress::tell_retry(status, heard().as_ref());
        }
        message
    }

    /// Ends the stream when this member stops, with an error that makes the client fail over.
    pub(crate) fn until_stopped<T: Send + 'static>(
        &self,
        stream: impl Stream<Item = Result<T, RequestError>> + Send + 'static,
    ) -> ResponseStream<T> {
        stream
            .take_until(self.stopping.clone().cancelled_owned())
            .chain(once(std::future::ready(Err(ErrorKind::Stopping.into()))))
            .boxed()
    }
}

/// The timestamp for a command.
pub(crate) fn now() -> Timestamp {
    let since =
        bessemer_runtime::clock::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}
