//! Publishes committed events to JetStream: a projection of the ledger, complete and in order for
//! every subject.
//!
//! The ring assigns each subject to one publisher. Its cursor is read from JetStream and not
//! stored, so after a change of publisher or data loss on the server, the missing events are taken
//! from the ledger. JetStream's expected-last-subject-sequence fences publishers that overlap while
//! the ring changes.

pub(crate) mod login;
mod lost_end;
mod stream;
pub(crate) mod target;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::conductor::PublishTarget;
use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::process::outbox::{self, Backlog, Cursor, Next, Notice};
use bessemer_domain::{
    CommandBody, Event, EventRecord, Revision, SealedEvent, State, Subject, Timestamp,
};
use bessemer_runtime::chain;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use stream::{EventStream, Message, PublishError};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::cluster::replica::Replica;
use crate::cluster::{Cluster, Members};
use crate::config::NatsConfig;
use crate::metrics::Metrics;

/// Subjects published at once. JetStream answers in well under a millisecond; 32 in flight keep it
/// busy.
const SUBJECTS_AT_ONCE: usize = 32;

/// The interval for checking whether the stream was purged or replaced, and for retrying failed
/// subjects.
const AUDIT_EVERY: Duration = Duration::from_secs(5);

/// Pause after JetStream could not be reached.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The interval at which the choice of servers is checked.
const SELECT_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Publisher {
    pub(crate) conductor: ConductorId,
    pub(crate) replica: Replica,
    pub(crate) members: Arc<Members>,
    pub(crate) metrics: Metrics,
}

/// Publishes to the servers that the site and the file select, until the notices end.
pub(crate) async fn run(
    publisher: Publisher,
    cluster: Cluster,
    local: target::Local,
    mut notices: mpsc::Receiver<Notice>,
) {
    publisher.replica.until(State::cluster_id).await;
    let select = || local.select(&publisher.replica.state(), &publisher.conductor);
    let identity = |(target, config): (_, NatsConfig)| (target, config.url, config.replicas);
    loop {
        let selected = select();
        let until_changed = async {
            let mut target = None;
            while select().map(identity) == selected.clone().map(identity) {
                if let (None, Some((kind, config))) = (target, &selected) {
                    // Without the site's login or authority, it must leave the events to others.
                    let is_able =
                        *kind == PublishTarget::File || EventStream::open(config).await.is_ok();
                    target = is_able.then_some(*kind);
                }
                announce(&cluster, target).await;
                tokio::time::sleep(SELECT_INTERVAL).await;
            }
        };
        let publishing = async {
            publisher.metrics.unpublished(0);
            match &selected {
                Some((_, config)) => publish(&publisher, config, &mut notices).await,
                None => while notices.recv().await.is_some() {},
            }
        };
        tokio::select! {
            () = Box::pin(until_changed) => {}
            () = Box::pin(publishing) => return,
        }
    }
}

/// Records whether this conductor publishes, so that the ring gives it subjects or none.
async fn announce(cluster: &Cluster, target: Option<PublishTarget>) {
    let conductor = cluster.own.id.clone();
    let is_due = cluster.replica.look(|state| {
        state
            .conductor(&conductor)
            .is_some_and(|it| it.registration.incarnation == cluster.own.incarnation)
            && state.publish_target(&conductor) != target
    });
    if is_due
        && let Err(rejection) =
            cluster.propose(CommandBody::AnnouncePublishing { conductor, target }).await
    {
        tracing::warn!(%rejection, "cannot announce whether this conductor publishes");
    }
}

async fn publish(publisher: &Publisher, config: &NatsConfig, notices: &mut mpsc::Receiver<Notice>) {
    let mut backlog = Backlog::default();
    note(publisher, &mut backlog, Notice::Everything);
    // Failed subjects wait for the next audit, so that they do not block the others.
    let mut set_aside = BTreeSet::new();
    let mut stream: Option<EventStream> = None;
    let mut audit = interval(AUDIT_EVERY);
    audit.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut not_before = Instant::now();
    loop {
        publisher.metrics.unpublished(backlog.len() + set_aside.len());
        let idle = backlog.is_empty() || Instant::now() < not_before;
        tokio::select! {
            biased;
            notice = notices.recv() => match notice {
                Some(notice) => note(publisher, &mut backlog, notice),
                None => return,
            },
            _ = audit.tick() => {
                std::mem::take(&mut set_aside).into_iter().for_each(|it| backlog.retry(it));
                if !is_intact(stream.as_ref()).await {
                    stream = None;
                    note(publisher, &mut backlog, Notice::Everything);
                }
            }
            () = std::future::ready(()), if !idle => {
                let connected = match stream.take().filter(EventStream::is_connected) {
                    Some(connected) => Ok(connected),
                    None => EventStream::open(config).await.inspect(|_| {
                        // The stream may have been rolled back, purged or recreated.
                        note(publisher, &mut backlog, Notice::Everything);
                    }),
                };
                match connected {
                    Ok(connected) => {
                        let connected = stream.insert(connected);
                        set_aside.extend(advance(publisher, connected, &mut backlog).await);
                    }
                    Err(error) => {
                        tracing::warn!(error = chain(&error), "events not published; trying again");
                        not_before = Instant::now() + RETRY_PAUSE;
                    }
                }
            }
            () = tokio::time::sleep_until(not_before), if idle && !backlog.is_empty() => {}
        }
    }
}

/// Whether JetStream still has the published events. True without a connection, because
/// publishing then detects any loss.
async fn is_intact(stream: Option<&EventStream>) -> bool {
    match stream {
        Some(stream) => stream.is_whole().await,
        None => true,
    }
}

fn note(publisher: &Publisher, backlog: &mut Backlog, notice: Notice) {
    let notice = match notice {
        // Its share lacked the subjects to publish until it announced itself.
        Notice::Moved(before)
            if before.publish_target(&publisher.conductor).is_none()
                && publisher
                    .replica
                    .look(|it| it.publish_target(&publisher.conductor).is_some()) =>
        {
            Notice::Everything
        }
        notice => notice,
    };
    backlog.note(&publisher.replica.state(), &publisher.conductor, notice);
}

/// Publishes the backlog of a batch of subjects, and returns those that failed.
async fn advance(
    publisher: &Publisher,
    stream: &EventStream,
    backlog: &mut Backlog,
) -> Vec<Subject> {
    let mut in_flight = FuturesUnordered::new();
    for (subject, events) in backlog.take(SUBJECTS_AT_ONCE) {
        in_flight.push(complete(publisher, stream, subject, events));
    }
    let mut failed = Vec::new();
    while let Some(outcome) = in_flight.next().await {
        if let Err((subject, error)) = outcome {
            // The others' errors are likely the same.
            if failed.is_empty() {
                let error = chain(&error);
                tracing::warn!(%subject, error, "events not published; trying again later");
            }
            failed.push(subject);
        }
    }
    failed
}

async fn complete(
    publisher: &Publisher,
    stream: &EventStream,
    subject: Subject,
    at_hand: Vec<SealedEvent>,
) -> Result<(), (Subject, PublishError)> {
    catch_up(publisher, stream, &subject, at_hand, 0).await.map_err(|error| (subject, error))?;
    publisher.metrics.publishing_advanced();
    Ok(())
}

/// Publishes a subject up to its newest event, starting with the events in `at_hand`. `last` is
/// the sequence of that event if the state has forgotten the subject.
async fn catch_up(
    publisher: &Publisher,
    stream: &EventStream,
    subject: &Subject,
    at_hand: Vec<SealedEvent>,
    last: u64,
) -> Result<(), PublishError> {
    let cluster_id = publisher.replica.until(State::cluster_id).await;
    let converted_at = publisher.replica.look(State::converted_at);
    let (mut cursor, is_lost) = stream.cursor(subject, converted_at).await?;
    if let Some(converted_at) = converted_at.filter(|_| is_lost) {
        cursor.event_sequence = last_before(publisher, subject, converted_at).await;
    }
    let mut events: Vec<_> = at_hand.iter().map(Message::of).collect();
    loop {
        let version = publisher.replica.look(|state| state.version_of(subject)).max(last);
        match outbox::next(&mut events, |event| event.sequence, cursor, version) {
            Next::UpToDate => return Ok(()),
            Next::Fetch => {
                let fetched = publisher.members.events_of(subject, cursor.event_sequence).await;
                // The ledger has pruned these events, and the stream was purged or created after
                // them.
                let Some(fetched) = fetched else { return Ok(()) };
                let Some(first) = fetched.first() else {
                    return Err(PublishError::LedgerBehind { subject: subject.to_string() });
                };
                // The events before the first may have been pruned too.
                cursor.event_sequence = first.sequence - 1;
                events = fetched.into_iter().map(Message::from).collect();
                skip_expired(&mut events, &mut cursor, stream.keeps_since());
            }
            Next::Publish => {
                let name = match subject {
                    Subject::Node(id) => publisher
                        .replica
                        .look(|state| Some(state.node(*id)?.name.as_ref()?.to_string())),
                    _ => None,
                };
                for event in events.drain(..) {
                    if *subject == Subject::Cluster {
                        complete_forgotten(publisher, stream, &event).await?;
                    }
                    cursor = stream
                        .publish(cluster_id, subject, name.as_deref(), &event, cursor)
                        .await?;
                    publisher.metrics.publishing_advanced();
                }
            }
        }
    }
}

/// The sequence number of the subject's last event before a revision.
async fn last_before(publisher: &Publisher, subject: &Subject, revision: Revision) -> u64 {
    let mut sequence = 0;
    loop {
        let events = publisher.members.events_of(subject, sequence).await.unwrap_or_default();
        match events.iter().rfind(|event| event.revision < revision.0) {
            Some(event) => sequence = event.sequence,
            None => return events.first().map_or(sequence, |first| first.sequence - 1),
        }
    }
}

/// Publishes the allocations that an event forgets. Nobody checks them once it is published.
fn complete_forgotten<'a>(
    publisher: &'a Publisher,
    stream: &'a EventStream,
    message: &Message,
) -> BoxFuture<'a, Result<(), PublishError>> {
    let allocations = match EventRecord::decode(&message.record).map(|it| it.event) {
        Ok(Event::AllocationsForgotten { allocations }) => allocations,
        _ => Vec::new(),
    };
    let complete = move |(id, last)| async move {
        catch_up(publisher, stream, &Subject::Allocation(id), Vec::new(), last).await
    };
    Box::pin(
        futures::stream::iter(allocations)
            .map(Ok)
            .try_for_each_concurrent(SUBJECTS_AT_ONCE, complete),
    )
}

/// Skips the events before `since`, which the stream would have expired. Applies only if the
/// subject has no message left to serve as its cursor.
fn skip_expired(events: &mut Vec<Message>, cursor: &mut Cursor, since: Timestamp) {
    if cursor.stream_sequence > 0 {
        return;
    }
    let expired = events.partition_point(|event| event.at < since);
    if let Some(newest) = events.drain(..expired).next_back() {
        cursor.event_sequence = newest.sequence;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_expired_events() {
        let event = |sequence| Message {
            revision: sequence,
            sequence,
            at: Timestamp::from_micros(sequence * 10),
            hash: String::new(),
            record: bytes::Bytes::new(),
        };
        let pass = |stream_sequence, since| {
            let mut events = vec![event(1), event(2), event(3)];
            let mut cursor = Cursor { event_sequence: 0, stream_sequence };
            skip_expired(&mut events, &mut cursor, Timestamp::from_micros(since));
            (cursor.event_sequence, events.len())
        };
        assert_eq!(pass(0, 0), (0, 3), "a stream without a limit");
        assert_eq!(pass(0, 20), (1, 2));
        assert_eq!(pass(0, 31), (3, 0));
        assert_eq!(pass(7, 31), (0, 3), "what is left there says more");
    }
}
