//! What a watcher is sent: stored events, then each new one, and how far history has been looked at for them.

use std::time::Duration;

use bessemer_domain::{Revision, Subject, Tip};
use bessemer_ledger::{Ledger, StoredEvent};
use bessemer_proto::v1;
use bessemer_wire::Failure;
use futures::stream::{BoxStream, try_unfold, unfold};
use futures::{Stream, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::filter;
use crate::operations::ledger_error;

/// How often a watcher for whom there is nothing is told how far history has been looked at. It resumes from there.
const REACHED_EVERY: Duration = Duration::from_secs(1);

/// Events of a subject that are read together.
const EVENTS_AT_ONCE_MAX: usize = 256;

/// Events, and the revision up to which there are no others.
type Found = (Vec<StoredEvent>, Revision);

/// All events after a revision.
pub(super) fn all(ledger: &Ledger, after: Revision) -> BoxStream<'static, Result<Found, Failure>> {
    let found = ledger.watch(after).map(move |batch| {
        let batch = batch.map_err(ledger_error::watching)?;
        let reached = batch.last().map_or(after, |last| last.revision);
        Ok((batch, reached))
    });
    found.boxed()
}

/// Those of one subject. Events of others are not read, however many there are.
pub(super) fn of_subject(
    ledger: &Ledger,
    subject: Subject,
    after: Revision,
) -> Result<BoxStream<'static, Result<Found, Failure>>, Failure> {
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
fn sequence_at(ledger: &Ledger, subject: &Subject, at: Revision) -> Result<u64, Failure> {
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
    /// Of the last event that was found.
    sequence: u64,
    after: Revision,
}

impl Follower {
    /// Looks once history has gone on. The subject's version tells whether there is anything to read.
    async fn next(&mut self) -> Result<Found, Failure> {
        let after = self.after;
        let moved = self.tips.wait_for(|tip| tip.revision > after).await;
        moved.map(drop).map_err(|_| Failure::Stopping)?;
        let (tip, version) =
            self.ledger.look(|state| (state.tip().revision, state.version_of(&self.subject)));
        let mut events = Vec::new();
        if self.sequence < version {
            events = self
                .ledger
                .subject_events_after(&self.subject, self.sequence, EVENTS_AT_ONCE_MAX)
                .map_err(ledger_error::loading)?;
        }
        // What is not found below the version is kept no more.
        let newest = events.last().map(filter::record).transpose()?;
        self.sequence = newest.map_or_else(|| self.sequence.max(version), |newest| newest.sequence);
        let last = events.last().map_or(after, |last| last.revision);
        // The last may be newer than the look.
        self.after = if self.sequence < version { last } else { last.max(tip) };
        Ok((events, self.after))
    }
}

/// The same responses, those without events at most so often.
pub(super) fn sparing(
    responses: impl Stream<Item = Result<v1::WatchResponse, Failure>> + Send + 'static,
) -> impl Stream<Item = Result<v1::WatchResponse, Failure>> + Send + 'static {
    let due = Instant::now() + REACHED_EVERY;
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
                told => return Some((told, (responses, Instant::now() + REACHED_EVERY))),
            }
        }
    })
}
