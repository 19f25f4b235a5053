//! The task that converts the data while this member leads, and cleans up afterwards.

use std::sync::Arc;
use std::time::Duration;

use bessemer_runtime::chain;
use futures::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::{Request, Status};

use super::local::{self, Folded};
use super::{StoredEnd, staged};
use crate::entry::Batch;
use crate::log::LogStore;
use crate::network::{Client, events_from_pb, from_message, to_message};
use crate::raft::LogId;
use crate::route::Route;
use crate::standing::MemberIdentity;
use crate::store::{Store, interrupted};
use crate::view::View;
use crate::{MemberId, OpenError};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time for which the other members may be silent before they count as missing.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for one batch of events.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Converter {
    pub(crate) route: Route,
    pub(crate) view: View,
    pub(crate) store: Arc<Store>,
    pub(crate) log: LogStore,
    pub(crate) identity: MemberIdentity,
    /// The voters without which this member, as the leader, cannot go on.
    pub(crate) missing: watch::Sender<Vec<MemberId>>,
}

/// What the members have reported.
struct Collected {
    missing_voters: Vec<MemberId>,
    is_interrupted: bool,
}

impl Converter {
    /// Runs until the data is converted and the old entries are gone.
    pub(crate) async fn run(self) {
        tokio::select! {
            is_named = self.view.until(|reached| reached.is_named) => if !is_named { return },
            error = self.convert_when_leading() => return self.identity.refuse(chain(&error)),
        }
        self.missing.send_replace(Vec::new());
        if let Err(error) = self.clean_up().await {
            tracing::warn!(%error, "cannot remove the files of the conversion");
        }
    }

    /// Ends only with an error.
    async fn convert_when_leading(&self) -> OpenError {
        loop {
            let term = self.leading_term();
            let deposed = async {
                let mut changes = self.route.raft.server_metrics();
                while self.leading_term() == term {
                    if changes.changed().await.is_err() {
                        std::future::pending::<()>().await;
                    }
                }
            };
            let convert = async {
                if let Some(term) = term {
                    self.convert(term).await?;
                }
                std::future::pending::<Result<(), OpenError>>().await
            };
            tokio::select! {
                () = deposed => self.missing.send_replace(Vec::new()),
                Err(error) = convert => return error,
            };
        }
    }

    fn leading_term(&self) -> Option<u64> {
        let metrics = self.route.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
    }

    async fn convert(&self, term: u64) -> Result<(), OpenError> {
        // All earlier entries are committed once one of this term is, and none was a conversion.
        let is_of_term = |id: &LogId| id.leader_id.term == term;
        let last = || self.view.reached().unconverted?.last_skipped.filter(is_of_term);
        if !self
            .view
            .until(|it| {
                it.unconverted.and_then(|it| it.last_skipped).is_some_and(|id| is_of_term(&id))
            })
            .await
        {
            return Ok(());
        }
        let Some(last) = last() else { return Ok(()) };
        let folded = self.fold_all(last).await?;
        let (store, member) = (Arc::clone(&self.store), self.route.member_id);
        let conversion = blocking(move || {
            let failed = |source| OpenError::DataDir { path: store.dir().to_owned(), source };
            let (conversion, content) =
                staged::encode(folded.convert(&store, member)?, term).map_err(failed)?;
            staged::write(&store, &conversion, &content)?;
            Ok(conversion)
        })
        .await?;
        tracing::info!(sha256 = conversion.sha256, "proposing the converted data");
        // A leader that has lost contact with its quorum refuses entries until it regains it.
        while let Err(error) = self.route.raft.client_write(Batch::of_conversion(&conversion)).await
        {
            tracing::warn!(%error, "the converted data is not committed yet");
            sleep(ANSWER_TIMEOUT).await;
        }
        Ok(())
    }

    /// Folds the events of all members. The result has a tail only if that must be decided.
    async fn fold_all(&self, last: LogId) -> Result<Folded, OpenError> {
        let mut known: Option<Folded> = None;
        loop {
            let Collected { missing_voters, is_interrupted } = self.collect().await?;
            let mut folded = match known.filter(|it| it.tip() == self.store.tip()) {
                Some(folded) => folded,
                None => {
                    let (store, log) = (Arc::clone(&self.store), self.log.clone());
                    blocking(move || local::fold(&store, &log, Some(last))).await?
                }
            };
            if folded.tail.is_empty() || missing_voters.is_empty() {
                // Every command that was answered has then stored its events, if it had any.
                if !is_interrupted && folded.tip().revision.0 > 0 {
                    folded.void = std::mem::take(&mut folded.tail);
                }
                return Ok(folded);
            }
            if self.missing.send_replace(missing_voters.clone()) != missing_voters {
                tracing::warn!(
                    members = ?missing_voters.iter().map(|it| it.0).collect::<Vec<_>>(),
                    "the conversion waits for API services that may have the last events; start them with this version"
                );
            }
            known = Some(folded);
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Asks every other member for the end of its events, and fetches those that this one lacks.
    async fn collect(&self) -> Result<Collected, OpenError> {
        let group =
            Arc::clone(&self.route.raft.server_metrics().borrow_watched().membership_config);
        let others = group.nodes().filter(|(id, _)| **id != self.route.member_id);
        let ends = join_all(others.map(|(id, member)| async move {
            let client = self.route.client(*id, &member.address).ok();
            let ask = async { stored_end(client.clone()?).await.ok() };
            (*id, ask.await.zip(client.clone()))
        }))
        .await;
        let is_interrupted = interrupted::is_marked(self.store.dir());
        let mut collected = Collected { missing_voters: Vec::new(), is_interrupted };
        for (id, answer) in ends {
            let mut is_complete = false;
            if let Some((end, client)) = answer {
                collected.is_interrupted |= end.is_interrupted;
                is_complete = self.fetch(client, end).await?;
            }
            if !is_complete && group.voter_ids().any(|voter| voter == id) {
                collected.missing_voters.push(id);
            }
        }
        Ok(collected)
    }

    /// Returns whether this member now has all events of the other one.
    async fn fetch(&self, mut client: Client, end: StoredEnd) -> Result<bool, OpenError> {
        while self.store.tip().revision < end.tip.revision {
            let read = async {
                let request = timed(&self.store.tip().revision, READ_TIMEOUT)?;
                events_from_pb(client.read_events(request).await?.into_inner())
            };
            let events = match read.await {
                Ok(events) if !events.is_empty() => events,
                read => {
                    let reason = read.err().map(|status| status.message().to_owned());
                    tracing::warn!(reason, "cannot fetch the last events of an API service");
                    return Ok(false);
                }
            };
            let store = Arc::clone(&self.store);
            blocking(move || Ok(store.add_received(&events)?)).await?;
        }
        Ok(true)
    }

    /// A result is needed as long as its entry can be applied again, or sent to another member.
    async fn clean_up(&self) -> std::io::Result<()> {
        let dir = self.store.dir().join(staged::DIR);
        if dir.exists() {
            let applied = self.view.reached().last_applied;
            let raft = &self.route.raft;
            loop {
                let (snapshot, purged) = {
                    let metrics = raft.metrics();
                    let metrics = metrics.borrow_watched();
                    (metrics.snapshot, metrics.purged)
                };
                let triggered = match snapshot.filter(|_| snapshot >= applied) {
                    _ if purged >= applied => break,
                    Some(snapshot) => raft.trigger().purge_log(snapshot.index).await,
                    None => raft.trigger().snapshot().await,
                };
                triggered.map_err(std::io::Error::other)?;
                sleep(POLL_INTERVAL).await;
            }
            std::fs::remove_dir_all(dir)?;
        }
        interrupted::clear(self.store.dir())
    }
}

async fn stored_end(mut client: Client) -> Result<StoredEnd, Status> {
    from_message(client.get_stored_end(timed(&(), ANSWER_TIMEOUT)?).await?.get_ref())
}

fn timed(
    question: &impl serde::Serialize,
    timeout: Duration,
) -> Result<Request<bessemer_proto::raft::v1::RaftMessage>, Status> {
    let mut request = Request::new(to_message(question)?);
    request.set_timeout(timeout);
    Ok(request)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| OpenError::Raft { reason: error.to_string() })?
}
