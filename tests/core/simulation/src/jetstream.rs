//! A model of JetStream. It rejects a message whose expected last subject sequence is wrong, and
//! deduplicates recent message ids. It can be unavailable, and can lose its data.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::process::outbox::{Acknowledgement, Cursor};
use bessemer_domain::{SealedEvent, Subject};
use futures::channel::oneshot;

use crate::sabotage::Sabotage;
use crate::world::World;

/// How long a message's id is remembered.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct JetStream {
    pub(crate) is_down: Cell<bool>,
    stored: RefCell<Stored>,
}

#[derive(Debug, Default)]
struct Stored {
    /// The stream's generation, which increases when it is recreated.
    created: u64,
    first_sequence: u64,
    last_sequence: u64,
    /// The newest message of each subject.
    last: BTreeMap<Subject, Cursor>,
    /// The time and stream sequence of each message, by its id, which is the event's revision.
    seen: BTreeMap<u64, (Duration, u64)>,
}

/// The state of the stream when a publisher opened it.
#[derive(Debug)]
pub(crate) struct Opened {
    created: u64,
    first_sequence: u64,
}

#[derive(Debug)]
pub(crate) enum PublishError {
    Unreachable,
    Overtaken,
    Dropped,
    LedgerBehind,
}

impl JetStream {
    /// The sequence of the subject's last event in the stream; 0 if there is none.
    pub(crate) fn published(&self, subject: &Subject) -> u64 {
        self.stored.borrow().last.get(subject).map_or(0, |cursor| cursor.event_sequence)
    }

    fn created(&self) -> u64 {
        self.stored.borrow().created
    }

    /// Removes all messages, but keeps their ids for deduplication.
    fn purge(&self) {
        let mut stored = self.stored.borrow_mut();
        stored.last.clear();
        stored.first_sequence = stored.last_sequence + 1;
    }

    /// Discards the store, and recreates the stream.
    fn lose(&self) {
        let mut stored = self.stored.borrow_mut();
        *stored = Stored { created: stored.created + 1, ..Stored::default() };
    }

    fn store(
        &self,
        now: Duration,
        event: &SealedEvent,
        expected: Option<u64>,
    ) -> Result<Acknowledgement, PublishError> {
        let (stored, record) = (&mut *self.stored.borrow_mut(), &event.record);
        if let Some((at, stream_sequence)) = stored.seen.get(&record.revision.0)
            && now - *at <= DUPLICATE_WINDOW
            && expected.is_some()
        {
            return Ok(Acknowledgement { stream_sequence: *stream_sequence, duplicate: true });
        }
        let last = stored.last.get(&record.subject).copied().unwrap_or_default();
        if expected.is_some_and(|expected| expected != last.stream_sequence) {
            return Err(PublishError::Overtaken);
        }
        stored.last_sequence += 1;
        let stream_sequence = stored.last_sequence;
        stored.seen.insert(record.revision.0, (now, stream_sequence));
        let cursor = Cursor { event_sequence: record.sequence, stream_sequence };
        stored.last.insert(record.subject.clone(), cursor);
        Ok(Acknowledgement { stream_sequence, duplicate: false })
    }
}

impl World {
    /// Purges or recreates the stream, at random.
    pub(crate) fn empty_stream(&self) {
        if self.exec.chance(50) {
            self.note("jetstream: purged");
            self.jetstream.purge();
        } else {
            self.note("jetstream: store lost");
            self.jetstream.lose();
        }
        self.invariants.stream_in_order.borrow_mut().emptied();
    }

    async fn reach_jetstream(&self) -> Result<(), PublishError> {
        self.exec.sleep(self.latency()).await;
        if self.jetstream.is_down.get() { Err(PublishError::Unreachable) } else { Ok(()) }
    }

    pub(crate) async fn open_stream(&self) -> Result<Opened, PublishError> {
        self.reach_jetstream().await?;
        let stored = self.jetstream.stored.borrow();
        Ok(Opened { created: stored.created, first_sequence: stored.first_sequence })
    }

    pub(crate) async fn stream_is_whole(&self, opened: &Opened) -> bool {
        if self.reach_jetstream().await.is_err() {
            return false;
        }
        let stored = self.jetstream.stored.borrow();
        stored.created == opened.created && stored.first_sequence <= opened.first_sequence.max(1)
    }

    pub(crate) async fn stream_cursor(&self, subject: &Subject) -> Result<Cursor, PublishError> {
        self.reach_jetstream().await?;
        Ok(self.jetstream.stored.borrow().last.get(subject).copied().unwrap_or_default())
    }

    /// Publishes the event after the cursor. A delayed message is stored even if the publisher has
    /// timed out.
    pub(crate) async fn publish(
        self: &Rc<Self>,
        event: &Rc<SealedEvent>,
        cursor: Cursor,
    ) -> Result<Cursor, PublishError> {
        let (answer, answered) = oneshot::channel();
        let (world, sent) = (Rc::clone(self), Rc::clone(event));
        // A server that loses its store also drops its connections.
        let server = self.jetstream.created();
        self.exec.spawn(&self.background, async move {
            if world.network.is_unreliable.get() && world.exec.chance(1) {
                world.exec.pause(4_000..=8_000).await;
            }
            let is_reached = world.reach_jetstream().await.is_ok();
            if !is_reached || world.jetstream.created() != server {
                return;
            }
            let fence = !world.is_sabotaged(Sabotage::PublisherSkipsFence);
            let expected = fence.then_some(cursor.stream_sequence);
            let stored = world.jetstream.store(world.exec.now(), &sent, expected);
            if let Ok(Acknowledgement { duplicate: false, stream_sequence }) = stored {
                let (subject, sequence) = (&sent.record.subject, sent.record.sequence);
                world.note(&format!("jetstream {stream_sequence}: {subject} {sequence}"));
                let mut in_order = world.invariants.stream_in_order.borrow_mut();
                world.check(in_order.stored(&sent));
            }
            let acknowledgement_lost = world.network.is_unreliable.get() && world.exec.chance(2);
            if !acknowledgement_lost {
                answer.send(stored).ok();
            }
        });
        let acknowledged = match self.exec.timeout(RESPONSE_TIMEOUT, answered).await {
            Some(Ok(stored)) => stored?,
            Some(Err(_)) | None => return Err(PublishError::Unreachable),
        };
        cursor.after(event.record.sequence, acknowledged).ok_or(PublishError::Dropped)
    }
}
