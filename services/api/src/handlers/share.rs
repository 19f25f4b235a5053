//! Sends each conductor its share of the state, and the changes of it. One task serves all of them,
//! so that an event is routed once.

use std::time::Duration;

use bessemer_domain::conductor::queries::{Delta, Follower};
use bessemer_domain::model::ids::{ConductorId, NodeId};
use bessemer_domain::site::settings;
use bessemer_domain::{ErrorKind, EventRecord, RequestError, Revision, State, conductor, identity};
use bessemer_ledger::{Ledger, StoredEvent};
use bessemer_proto::v1::{self, ShareUpdate};
use futures::StreamExt;
use futures::stream::{iter, select};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::handlers::api::{Api, Freshness, ResponseStream};
use crate::handlers::caller::Requester;
use crate::handlers::conductor::{as_stored, slices, unencoded};

/// Changes that may wait for one conductor. A slower one is disconnected, and fetches its share
/// again.
const CHANGES_QUEUED_MAX: usize = 8192;

/// A member that is further behind than this sends whole shares instead of events.
const EVENTS_PER_ROUND_MAX: u64 = 200_000;

/// A round with more events runs on a blocking thread.
const EVENTS_INLINE_MAX: u64 = 2000;

/// Records in one message, unless a single one is larger.
const BATCH_BYTES: usize = 1 << 20;

/// The longest that a conductor waits for a revision that changed nothing in its share.
const REVISION_INTERVAL: Duration = Duration::from_millis(100);

/// The pause after a round, for each further conductor that it reached. It bounds the rate of
/// messages.
const PAUSE_PER_CONDUCTOR: Duration = Duration::from_millis(2);

/// The wait for a quorum, after which a node is looked up in this member's own state.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

/// A request to follow a share, answered with the state that the changes start from.
pub(crate) type Subscription = (Follower, mpsc::Sender<Vec<ShareUpdate>>, oneshot::Sender<State>);

/// Why the changes of a round cannot be sent.
#[derive(Debug, thiserror::Error)]
enum RoundError {
    #[error("the API service has applied {count} events at once")]
    TooMany { count: u64 },
    #[error("the events after revision {revision} are not available")]
    Gap { revision: Revision },
    #[error(transparent)]
    Store(#[from] bessemer_ledger::StoreError),
    #[error(transparent)]
    Encoding(#[from] serde_json::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

impl Api {
    pub(crate) async fn follow_share(
        &self,
        _requester: &Requester,
        request: v1::FollowShareRequest,
    ) -> Result<ResponseStream<ShareUpdate>, RequestError> {
        super::conductor::check_level(request.feature_level)?;
        let follower = Follower {
            conductor: ConductorId::try_new(&request.conductor_id)?,
            publishes: request.publishes,
        };
        // The share must not be older than the one that another member sent.
        self.look(Freshness::Latest, |_| ()).await?;
        let (sender, changes) = mpsc::channel(CHANGES_QUEUED_MAX);
        let (answer, state) = oneshot::channel();
        self.subscriptions
            .send((follower.clone(), sender, answer))
            .await
            .map_err(|_| ErrorKind::Stopping)?;
        let state = state.await.map_err(|_| ErrorKind::Stopping)?;
        let end = end_of_change(&state);
        let share = spawn_blocking(move || {
            gained(&bessemer_domain::conductor::queries::share(&state, &follower))
        })
        .await;
        let share = share.map_err(|error| unencoded(&error))?.map_err(|error| unencoded(&error))?;
        let updates =
            iter(share).chain(iter([end])).chain(ReceiverStream::new(changes).flat_map(iter));
        // The conductor reconnects when the router has dropped it.
        let updates = updates.map(Ok).chain(iter([Err(ErrorKind::Stopping.into())]));
        Ok(self.until_stopped(select(updates, self.keepalives(ShareUpdate::default()))))
    }

    pub(crate) async fn find_node(
        &self,
        _requester: &Requester,
        request: v1::FindNodeRequest,
    ) -> Result<v1::FindNodeResponse, RequestError> {
        let id = Some(&request.node_id)
            .filter(|id| !id.is_empty())
            .map(|id| id.parse::<NodeId>())
            .transpose()?;
        // Machines must be able to boot while there is no quorum.
        timeout(QUORUM_TIMEOUT, self.ledger.catch_up()).await.ok();
        let state = self.ledger.state();
        let node = match id {
            Some(id) => state.node(id),
            None => identity::queries::by_address(&state, &request.mac_addresses),
        };
        let is_discovered = || node.is_none() && self.setting(settings::DISCOVERY_DRIVER).is_some();
        let is_unexpected = request.is_http_boot
            && !is_discovered()
            && !identity::queries::awaits_http_client(&state, !request.mac_addresses.is_empty());
        let node = node.filter(|node| !state.has_held_work(node.id));
        let source_access =
            node.and_then(|it| bessemer_wire::source_access::of_deployment(&state, it));
        let secrets = node.map(|node| serde_json::to_vec(state.url_secrets(node.id)));
        let secrets = secrets.transpose().map_err(|error| unencoded(&error))?;
        let node = node.map(serde_json::to_vec).transpose().map_err(|error| unencoded(&error))?;
        Ok(v1::FindNodeResponse {
            rest_url: self.rest_url().unwrap_or_default(),
            node: node.unwrap_or_default(),
            url_secrets: secrets.unwrap_or_default(),
            source_access,
            is_unexpected,
        })
    }
}

struct Subscriber {
    changes: mpsc::Sender<Vec<ShareUpdate>>,
    /// The revision of its last change, and when that was sent.
    sent: (u64, Instant),
}

/// The subscribers, and the state that all of them have been sent.
struct Router {
    state: State,
    followers: Vec<Follower>,
    subscribers: Vec<Subscriber>,
}

/// Serves subscriptions until the ledger stops.
pub(crate) async fn route(ledger: Ledger, mut subscriptions: mpsc::Receiver<Subscription>) {
    let mut tips = ledger.applied();
    let mut router =
        Router { state: State::default(), followers: Vec::new(), subscribers: Vec::new() };
    loop {
        let revision = router.state.tip().revision;
        let is_any_behind =
            router.subscribers.iter().any(|subscriber| subscriber.sent.0 < revision.0);
        let applied = async { tips.wait_for(|tip| tip.revision > revision).await.is_ok() };
        let subscription = tokio::select! {
            subscription = subscriptions.recv() => match subscription {
                Some(subscription) => Some(subscription),
                None => return,
            },
            is_running = applied, if !router.subscribers.is_empty() => match is_running {
                true => None,
                false => return,
            },
            () = sleep(REVISION_INTERVAL), if is_any_behind => None,
        };
        let reached = router.advance(&ledger).await;
        if let Some((follower, changes, answer)) = subscription {
            router.followers.push(follower);
            router.subscribers.push(Subscriber {
                changes,
                sent: (router.state.tip().revision.0, Instant::now()),
            });
            answer.send(router.state.clone()).ok();
        }
        if router.subscribers.is_empty() {
            router.state = State::default();
        }
        if reached > 1 {
            sleep(PAUSE_PER_CONDUCTOR * (reached - 1)).await;
        }
    }
}

impl Router {
    /// Sends the changes up to the ledger's state. Returns the number of conductors whose share
    /// changed.
    async fn advance(&mut self, ledger: &Ledger) -> u32 {
        let before = std::mem::replace(&mut self.state, ledger.state());
        if self.subscribers.is_empty() {
            return 0;
        }
        let changes = match changes(ledger, before, &self.state, &self.followers).await {
            Ok(changes) => changes,
            Err(reason) => {
                tracing::warn!(%reason, "conductors have to fetch their shares again");
                self.followers.clear();
                self.subscribers.clear();
                return 0;
            }
        };
        let (revision, now) = (self.state.tip().revision.0, Instant::now());
        let mut reached = 0;
        for (index, change) in changes.into_iter().enumerate().rev() {
            let subscriber = &mut self.subscribers[index];
            reached += u32::from(change.is_some());
            let is_due =
                subscriber.sent.0 < revision && now - subscriber.sent.1 >= REVISION_INTERVAL;
            let change = change.or_else(|| is_due.then(|| vec![end_of_change(&self.state)]));
            let Some(change) = change else { continue };
            subscriber.sent = (revision, now);
            if subscriber.changes.try_send(change).is_err() {
                self.followers.swap_remove(index);
                self.subscribers.swap_remove(index);
            }
        }
        reached
    }
}

/// The messages for each follower; `None` where its share is unchanged.
async fn changes(
    ledger: &Ledger,
    before: State,
    after: &State,
    followers: &[Follower],
) -> Result<Vec<Option<Vec<ShareUpdate>>>, RoundError> {
    let count = after.tip().revision.0.saturating_sub(before.tip().revision.0);
    if count > EVENTS_PER_ROUND_MAX {
        return Err(RoundError::TooMany { count });
    }
    let visits_all_nodes = !before.conductors().eq(after.conductors());
    if count <= EVENTS_INLINE_MAX && !visits_all_nodes {
        return compute(ledger, &before, after, followers);
    }
    let (ledger, after, followers) = (ledger.clone(), after.clone(), followers.to_vec());
    spawn_blocking(move || compute(&ledger, &before, &after, &followers)).await?
}

fn compute(
    ledger: &Ledger,
    before: &State,
    after: &State,
    followers: &[Follower],
) -> Result<Vec<Option<Vec<ShareUpdate>>>, RoundError> {
    let mut events: Vec<StoredEvent> = Vec::new();
    let (mut revision, last) = (before.tip().revision, after.tip().revision);
    while revision < last {
        let limit = usize::try_from(last.0 - revision.0).unwrap_or(usize::MAX);
        let page = ledger.events_after(revision, limit)?;
        if page.first().is_none_or(|first| first.revision != revision.next()) {
            return Err(RoundError::Gap { revision });
        }
        revision = page.last().map_or(last, |event| event.revision);
        events.extend(page);
    }
    let subjects: Result<Vec<_>, _> =
        events.iter().map(|event| EventRecord::subject_of(&event.record)).collect();
    let deltas = conductor::queries::deltas(before, after, &subjects?, followers);
    let encode = |delta: Delta| {
        (delta != Delta::default()).then(|| messages(delta, &events, after)).transpose()
    };
    deltas.into_iter().map(encode).collect::<Result<_, _>>().map_err(RoundError::Encoding)
}

fn messages(
    delta: Delta,
    events: &[StoredEvent],
    after: &State,
) -> Result<Vec<ShareUpdate>, serde_json::Error> {
    let mut updates =
        if delta.gained.is_empty() { Vec::new() } else { gained(&after.part(delta.gained))? };
    let (mut batch, mut batch_bytes) = (Vec::new(), 0);
    for event in delta.events.into_iter().map(|index| &events[index]) {
        if batch_bytes > 0 && batch_bytes + event.record.len() > BATCH_BYTES {
            updates
                .push(ShareUpdate { events: std::mem::take(&mut batch), ..ShareUpdate::default() });
            batch_bytes = 0;
        }
        batch_bytes += event.record.len();
        batch.push(as_stored(event.clone()));
    }
    let forgotten = delta.forgotten.iter().map(ToString::to_string).collect();
    updates.push(ShareUpdate { events: batch, forgotten, ..end_of_change(after) });
    Ok(updates)
}

fn gained(subjects: &State) -> Result<Vec<ShareUpdate>, serde_json::Error> {
    let slices = slices(serde_json::to_vec(subjects)?.into());
    Ok(slices.map(|gained| ShareUpdate { gained, ..ShareUpdate::default() }).collect())
}

fn end_of_change(state: &State) -> ShareUpdate {
    let tip = v1::ShareTip { revision: state.tip().revision.0, hash: state.tip().hash.0.to_vec() };
    ShareUpdate { tip: Some(tip), ..ShareUpdate::default() }
}
