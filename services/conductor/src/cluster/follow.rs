//! Follows the cluster: this conductor's share of the state, then its changes.

use std::sync::Arc;
use std::time::Duration;

use bessemer_access::ClusterChannel as Channel;
use bessemer_domain::conductor::queries::Follower;
use bessemer_domain::machine::Change;
use bessemer_domain::plan::queries::{Touched, touched};
use bessemer_domain::process::outbox::Notice;
use bessemer_domain::{EventHash, FeatureLevel, Revision, SealedEvent, State, Subject, Tip};
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use bessemer_proto::v1::{Event, FollowShareRequest, ShareTip, ShareUpdate};
use bessemer_wire::to_status;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use super::opened::OpenedNodes;
use super::{ANSWER_BYTES_MAX, Members, RETRY_PAUSE};
use crate::metrics::Metrics;

/// A healthy member sends a message every second, even without events. A longer silence means that
/// it is partitioned or hung.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Capacity of the work loop's queue. The loop only compares states, so it is never far behind.
const CHANGES_WAITING: usize = 1024;

/// The consumers of state changes.
pub(crate) struct Followers {
    /// The share to request.
    pub(crate) follower: Follower,

    pub(crate) state: watch::Sender<State>,
    /// The nodes to reconcile.
    pub(crate) changes: mpsc::Sender<Vec<Touched>>,
    /// The events to publish.
    pub(crate) notices: mpsc::Sender<Notice>,
    /// Whether the last notice was dropped because the queue was full.
    pub(crate) has_missed: bool,
    pub(crate) metrics: Metrics,
    /// The replica has the URLs and templates of its nodes as they were given.
    opened: OpenedNodes,
}

/// Follows for ever. After a stream breaks, another member sends the share again.
pub(crate) async fn follow(members: Arc<Members>, mut followers: Followers) {
    loop {
        if let Err(status) = follow_one(&members, &mut followers).await {
            tracing::info!(
                error = status.message(),
                "replication stream ended; trying another API service"
            );
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn follow_one(members: &Members, followers: &mut Followers) -> Result<(), Status> {
    let follower = followers.follower.clone();
    let updates = members.ask("follow the site", |channel| open(channel, &follower)).await;
    let member = members.current();
    let ended = follow_share(updates, followers).await;
    // A share that cannot be read comes from a member of another version.
    if ended.as_ref().is_err_and(|it| matches!(it.code(), Code::DeadlineExceeded | Code::DataLoss))
    {
        members.fail_over(&member);
    }
    ended
}

async fn open(channel: Channel, follower: &Follower) -> Result<Streaming<ShareUpdate>, Status> {
    let mut client =
        ConductorServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
    let request = FollowShareRequest {
        conductor_id: follower.conductor.to_string(),
        publishes: follower.publishes,
        feature_level: FeatureLevel::CURRENT.0,
    };
    Ok(client.follow_share(request).await?.into_inner())
}

async fn next<T>(updates: &mut Streaming<T>) -> Result<Option<T>, Status> {
    timeout(SILENCE_MAX, updates.message())
        .await
        .map_err(|_| Status::deadline_exceeded("the API service's stream timed out"))?
}

async fn follow_share(
    mut updates: Streaming<ShareUpdate>,
    followers: &mut Followers,
) -> Result<(), Status> {
    let (mut slices, mut events, mut is_first) = (Vec::new(), Vec::new(), true);
    while let Some(update) = next(&mut updates).await? {
        slices.extend_from_slice(&update.gained);
        events.extend(update.events);
        let Some(tip) = update.tip else { continue };
        let gained =
            if slices.is_empty() { None } else { Some(decode(std::mem::take(&mut slices)).await?) };
        match gained {
            Some(share) if is_first => followers.replace(share).await,
            gained => {
                followers
                    .advance(&std::mem::take(&mut events), &update.forgotten, gained.as_ref(), &tip)
                    .await?
            }
        }
        is_first = false;
    }
    Ok(())
}

/// Decodes on a blocking thread: a large state would hold up heartbeats.
async fn decode(state: Vec<u8>) -> Result<State, Status> {
    let decoded = tokio::task::spawn_blocking(move || State::decode(&state)).await;
    decoded.map_err(data_loss)?.map_err(|error| {
        data_loss(format!("the API service's state cannot be read: {error}; if it runs an earlier version, run `bessemer cluster upgrade`"))
    })
}

fn data_loss(error: impl std::fmt::Display) -> Status {
    Status::data_loss(error.to_string())
}

impl Followers {
    /// Also returns the receiving ends of the work loop and of the publisher.
    pub(crate) fn new(
        follower: Follower,
        state: watch::Sender<State>,
        metrics: Metrics,
        keys: Option<bessemer_secrets::KeyRing>,
    ) -> (Self, mpsc::Receiver<Vec<Touched>>, mpsc::Receiver<Notice>) {
        let (changes, for_work) = mpsc::channel(CHANGES_WAITING);
        let (notices, for_publisher) = mpsc::channel(CHANGES_WAITING);
        (
            Self {
                follower,
                state,
                changes,
                notices,
                has_missed: false,
                metrics,
                opened: OpenedNodes::new(keys),
            },
            for_work,
            for_publisher,
        )
    }

    /// Replaces the replica's state. The publisher checks only the subjects that have changed.
    async fn replace(&mut self, mut state: State) {
        self.opened.open_all(&mut state);
        let before = self.state.send_replace(state.clone());
        let is_behind = |subject: &Subject| {
            state.version_of(subject) != before.version_of(subject)
                || state.publisher(subject) != before.publisher(subject)
        };
        self.tell(
            vec![Touched::Every],
            Notice::Behind(state.subjects().filter(is_behind).collect()),
        )
        .await;
    }

    /// Applies a change of the share.
    async fn advance(
        &mut self,
        events: &[Event],
        forgotten: &[String],
        gained: Option<&State>,
        tip: &ShareTip,
    ) -> Result<(), Status> {
        let events: Vec<_> = events
            .iter()
            .map(bessemer_wire::event::from_proto)
            .collect::<Result<_, _>>()
            .map_err(to_status)?;
        let forgotten: Vec<Subject> = forgotten
            .iter()
            .map(|subject| subject.parse())
            .collect::<Result<_, _>>()
            .map_err(data_loss)?;
        let hash = EventHash(tip.hash[..].try_into().map_err(data_loss)?);
        let mut changed: Vec<_> = events
            .iter()
            .map(|event| &event.record.subject)
            .chain(&forgotten)
            .map(touched)
            .collect();
        changed
            .extend(gained.into_iter().flat_map(State::nodes).map(|node| Touched::Node(node.id)));
        let before_move = changed.contains(&Touched::Every).then(|| self.state.borrow().clone());
        let change = Change {
            forgotten: &forgotten,
            events: events.iter().map(|event| &event.record),
            gained,
            tip: Tip { revision: Revision(tip.revision), hash },
        };
        let mut applied = Ok(());
        let subjects = events.iter().map(|event| &event.record.subject).chain(&forgotten);
        let new = gained.into_iter().flat_map(State::nodes).map(|node| node.id);
        self.state.send_modify(|state| {
            let closed = self.opened.close(state, subjects);
            applied = state.advance(change, |state, record| self.metrics.note(state, record));
            self.opened.open(state, closed.into_iter().chain(new));
        });
        if applied.is_err() {
            self.has_missed = true;
        } else if !changed.is_empty() {
            self.tell_events(changed, events, before_move).await;
        }
        applied.map_err(data_loss)
    }

    async fn tell_events(
        &mut self,
        changed: Vec<Touched>,
        events: Vec<SealedEvent>,
        before_move: Option<State>,
    ) {
        self.tell(changed, Notice::Committed(events)).await;
        if let Some(before) = before_move {
            self.tell(Vec::new(), Notice::Moved(Box::new(before))).await;
        }
    }

    async fn tell(&mut self, changes: Vec<Touched>, notice: Notice) {
        // The other end lives as long as the conductor.
        self.changes.send(changes).await.ok();

        // A publisher that waits for NATS must not block the replica, on which every step depends.
        let notice = if self.has_missed { Notice::Everything } else { notice };
        self.has_missed = self.notices.try_send(notice).is_err();
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::model::ids::ConductorId;

    use super::*;

    #[tokio::test]
    async fn blocked_publisher_does_not_stall_replica_and_rescans() {
        let (changes, _changes) = mpsc::channel(9);
        let (notices, mut heard) = mpsc::channel(1);
        let mut followers = Followers {
            follower: Follower { conductor: ConductorId::try_new("c").unwrap(), publishes: true },

            state: watch::Sender::new(State::default()),
            changes,
            notices,
            has_missed: false,
            opened: OpenedNodes::new(None),
            metrics: Metrics::new(&ConductorId::try_new("c").unwrap()),
        };
        let committed = || Notice::Committed(Vec::new());
        for _ in 0..3 {
            followers.tell(Vec::new(), committed()).await;
        }
        assert!(matches!(heard.try_recv(), Ok(Notice::Committed(_))));
        followers.tell(Vec::new(), committed()).await;
        assert!(matches!(heard.try_recv(), Ok(Notice::Everything)));
        followers.tell(Vec::new(), committed()).await;
        assert!(matches!(heard.try_recv(), Ok(Notice::Committed(_))));
    }
}
