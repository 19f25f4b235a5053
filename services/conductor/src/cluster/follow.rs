//! Following the cluster: the replicated state once, then every event, folded into a copy.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::effects::{Touched, touched};
use bessemer_domain::outbox::Notice;
use bessemer_domain::{SealedEvent, State, Tip};
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use bessemer_proto::v1::replicate_response::Update;
use bessemer_proto::v1::{Event, ReplicateRequest};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tonic::Status;

use super::{ANSWER_BYTES_MAX, Members, RETRY_PAUSE};
use crate::metrics::Metrics;

/// A member that follows its leader says something every second, if only that nothing happened. One that is silent for
/// longer is cut off from the others, or hangs.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Who is told of what changed.
pub(crate) struct Followers {
    /// The copy itself.
    pub(crate) state: watch::Sender<State>,
    /// Which nodes to look at again.
    pub(crate) changes: mpsc::Sender<Vec<Touched>>,
    /// Which events to publish.
    pub(crate) notices: mpsc::Sender<Notice>,
    /// Whether there was no room for the newest of them.
    pub(crate) has_missed: bool,
    /// What is counted of it.
    pub(crate) metrics: Metrics,
}

/// Follows for ever. A stream that breaks is continued with another member from the revision reached.
pub(crate) async fn follow(members: Arc<Members>, mut followers: Followers) {
    loop {
        if let Err(status) = follow_one(&members, &mut followers).await {
            tracing::info!(error = status.message(), "no longer following; trying another member");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn follow_one(members: &Members, followers: &mut Followers) -> Result<(), Status> {
    let request = ReplicateRequest { after_revision: followers.tip().revision.0 };
    let mut updates = members
        .ask("follow the cluster", |channel| {
            let mut client =
                ConductorServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            async move { client.replicate(request).await }
        })
        .await
        .into_inner();
    let member = members.current();
    let mut slices = Vec::new();
    loop {
        let Ok(message) = timeout(SILENCE_MAX, updates.message()).await else {
            members.move_on(&member);
            return Err(Status::deadline_exceeded("the member is silent"));
        };
        let Some(message) = message? else { return Ok(()) };
        match message.update {
            Some(Update::StateSlice(slice)) => slices.extend_from_slice(&slice),
            Some(Update::StateEnd(_)) => {
                let state: State = serde_json::from_slice(&slices)
                    .map_err(|error| Status::from_error(Box::new(error)))?;
                slices = Vec::new();
                followers.state.send_replace(state);
                followers.tell(vec![Touched::Every], Notice::Everything).await;
            }
            Some(Update::Events(batch)) => {
                followers.fold(following(followers.tip(), batch.events)?).await;
            }
            None => {}
        }
    }
}

/// The events that follow `tip`, all of them or none. Those up to it, a member that was asked anew may send again.
fn following(mut tip: Tip, events: Vec<Event>) -> Result<Vec<SealedEvent>, Status> {
    let mut following = Vec::with_capacity(events.len());
    for event in events {
        let sealed = bessemer_wire::event::from_proto(&event)?;
        let (revision, hash) = (sealed.record.revision, sealed.hash);
        if revision <= tip.revision {
            continue;
        }
        if revision != tip.revision.next() || hash != tip.hash.chain(&sealed.bytes) {
            let message = format!("event {revision} does not follow {}", tip.revision);
            return Err(Status::data_loss(message));
        }
        tip = Tip { revision, hash };
        following.push(sealed);
    }
    Ok(following)
}

impl Followers {
    /// The newest event of the copy; revision 0 while there is no copy.
    fn tip(&self) -> Tip {
        self.state.borrow().tip()
    }

    /// Folds events into the copy where it stands: nothing is copied for that unless somebody holds an older state.
    async fn fold(&mut self, events: Vec<SealedEvent>) {
        let changed: Vec<_> = events.iter().map(|event| touched(&event.record.subject)).collect();
        let before_move = changed.contains(&Touched::Every).then(|| self.state.borrow().clone());
        self.state.send_modify(|state| {
            for event in &events {
                state.evolve(event);
                self.metrics.note(state, &event.record);
            }
        });
        self.tell(changed, Notice::Committed(events)).await;
        if let Some(before) = before_move {
            self.tell(Vec::new(), Notice::Moved(Box::new(before))).await;
        }
    }

    async fn tell(&mut self, changes: Vec<Touched>, notice: Notice) {
        // The other end lives as long as the conductor.
        self.changes.send(changes).await.ok();
        // A publisher that waits for NATS must not hold up the copy, which every step waits for.
        let notice = if self.has_missed { Notice::Everything } else { notice };
        self.has_missed = self.notices.try_send(notice).is_err();
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::ids::ConductorId;

    use super::*;

    #[tokio::test]
    async fn a_publisher_that_does_not_listen_holds_up_nothing_and_looks_at_everything_later() {
        let (changes, _changes) = mpsc::channel(9);
        let (notices, mut heard) = mpsc::channel(1);
        let mut followers = Followers {
            state: watch::Sender::default(),
            changes,
            notices,
            has_missed: false,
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
