//! Watch streams: stored events, then new ones, with the revision scanned so far.

use std::time::Duration;

use bessemer_domain::{ErrorKind, RequestError, Revision, Subject, Tip};
use bessemer_ledger::{Ledger, StoredEvent};
use bessemer_proto::v1;
use futures::stream::{BoxStream, try_unfold, unfold};
use futures::{Stream, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::filter;
use crate::handlers::ledger_error;

/// How often an idle watcher is sent the scanned revision, from which it can resume.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Events of a subject that are read together.
const EVENTS_AT_ONCE_MAX: usize = 256;

/// Events, and the revision up to which there are no others.
type Found = (Vec<StoredEvent>, Revision);

/// All events after a revision.
pub(super) fn all(
    ledger: &Ledger,
    after: Revision,
) -> BoxStream<'static, Result<Found, RequestError>> {
    let found = ledger.watch(after).map(move |batch| {
        let batch = batch.map_err(ledger_error::watching)?;
        let reached = batch.last().map_or(after, |last| last.revision);
        Ok((batch, reached))
    });
    found.boxed()
}

/// One subject's events after a revision. Does not read those of other subjects.
pub(super) fn of_subject(
    ledger: &Ledger,
    subject: Subject,
    after: Revision,
) -> Result<BoxStream<'static, Result<Found, RequestError>>, RequestError> {
    let sequence = sequence_at(ledger, &subject, after)?;
    let (ledger, tips) = (ledger.clone(), ledger.applied());
    let follower = Follower { ledger, tips, subject, sequence, after };
    let found = try_unfold(follower, |mut follower| async move {
        let found = follower.next().await?;
        Ok(Some((found, follower)))
    });
    Ok(found.boxed())
}

/// How many events a subject had at a revision.
fn sequence_at(ledger: &Ledger, subject: &Subject, at: Revision) -> Result<u64, RequestError> {
    let (mut least, mut most) = (0_u64, ledger.look(|state| state.version_of(subject)));
    while least < most {
        let middle = least.midpoint(most);
        let next =
            ledger.subject_events_after(subject, middle, 1).map_err(ledger_error::loading)?;
        if next.first().is_some_and(|next| next.revision <= at) {
            least = middle + 1;
        } else {
            most = middle;
        }
    }
    Ok(least)
}

struct Follower {
    ledger: Ledger,
    tips: watch::Receiver<Tip>,
    subject: Subject,
    /// The sequence number of the last event found.
    sequence: u64,
    after: Revision,
}

impl Follower {
    /// Waits for the tip to advance. The subject's version shows whether it has new events.
    async fn next(&mut self) -> Result<Found, RequestError> {
        let after = self.after;
        let moved = self.tips.wait_for(|tip| tip.revision > after).await;
        moved.map(drop).map_err(|_| ErrorKind::Stopping)?;
        let (tip, version) =
            self.ledger.look(|state| (state.tip().revision, state.version_of(&self.subject)));
        let mut events = Vec::new();
        if self.sequence < version {
            events = self
                .ledger
                .subject_events_after(&self.subject, self.sequence, EVENTS_AT_ONCE_MAX)
                .map_err(ledger_error::loading)?;
        }
        // Events below the version that are missing were deleted by retention.
        let newest = events.last().map(filter::record).transpose()?;
        self.sequence = newest.map_or_else(|| self.sequence.max(version), |newest| newest.sequence);
        let last = events.last().map_or(after, |last| last.revision);
        // The last event may be newer than the tip that was read.
        self.after = if self.sequence < version { last } else { last.max(tip) };
        Ok((events, self.after))
    }
}

/// Rate-limits the responses that have no events.
pub(super) fn throttle_empty(
    responses: impl Stream<Item = Result<v1::WatchResponse, RequestError>> + Send + 'static,
) -> impl Stream<Item = Result<v1::WatchResponse, RequestError>> + Send + 'static {
    let due = Instant::now() + IDLE_INTERVAL;
    unfold((responses.boxed(), due), |(mut responses, due)| async move {
        let mut held = None;
        loop {
            let next = if held.is_none() {
                responses.next().await
            } else {
                let next = timeout_at(due, responses.next()).await;
                next.unwrap_or_else(|_elapsed| held.take().map(Ok))
            };
            match next? {
                Ok(response) if response.events.is_empty() && Instant::now() < due => {
                    held = Some(response);
                }
                told => return Some((told, (responses, Instant::now() + IDLE_INTERVAL))),
            }
        }
    })
}
