//! Listing and watching events.

pub(crate) mod filter;
mod follow;

use bessemer_access::Who;
use bessemer_domain::{ErrorKind, Invalid, RequestError, Revision, State};
use bessemer_proto::v1;
use futures::StreamExt;
use futures::stream::once;
use prost::Message;
use tokio::time::sleep;

use self::filter::Filter;
use crate::handlers::api::{Api, Freshness, ResponseStream, USER_STREAM_LIFETIME};
use crate::handlers::caller::Requester;
use crate::handlers::project::ProjectEvents;
use crate::handlers::redaction::Clearance;
use crate::handlers::{ledger_error, page};

/// The most events scanned for one page, matching or not. Bounds the work of a call.
const SCANNED_MAX: usize = 10_000;

impl Api {
    pub(crate) async fn watch(
        &self,
        requester: &Requester,
        request: v1::WatchRequest,
    ) -> Result<ResponseStream<v1::WatchResponse>, RequestError> {
        let who = &requester.who;
        let clearance = Clearance::of(who);
        let is_person = matches!(who, Who::Known(known) if known.role.is_of_a_person());
        let state = self.state(Freshness::Latest).await?;
        let mut own =
            ProjectEvents::try_new(who.project(), &self.ledger, &state, request.filter.as_ref())?;
        let filter = Filter::try_new(request.filter.unwrap_or_default(), &state)?;
        let after = match request.after_revision {
            Some(revision) => self.kept(reached("after_revision", revision, &state)?)?,
            None => state.tip().revision,
        };
        // Sent at once, so that a watcher that is disconnected before the first event can resume.
        let begin = v1::WatchResponse { events: Vec::new(), revision: after.0 };
        let found = match filter.subject().cloned() {
            Some(subject) => follow::of_subject(&self.ledger, subject, after)?,
            None => follow::all(&self.ledger, after),
        };
        let events = found.map(move |found| {
            let (stored, reached) = found?;
            let mut events = Vec::new();
            for event in filter.select(&stored)? {
                events.extend(own.shows(&event)?.then_some(event));
            }
            let events = clearance.events(events)?;
            Ok(v1::WatchResponse { events, revision: reached.0 })
        });
        let responses = once(std::future::ready(Ok(begin))).chain(follow::throttle_empty(events));
        let mut responses = self.until_stopped(responses);
        if is_person {
            // The client resumes with a new stream, and is authenticated again.
            responses = responses.take_until(sleep(USER_STREAM_LIFETIME)).boxed();
        }
        Ok(responses)
    }

    pub(crate) async fn list_events(
        &self,
        requester: &Requester,
        request: v1::ListEventsRequest,
    ) -> Result<v1::ListEventsResponse, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let own = ProjectEvents::try_new(
            requester.who.project(),
            &self.ledger,
            &state,
            request.filter.as_ref(),
        )?;
        let mut page = self.event_page(request, &state, own)?;
        page.events = Clearance::of(&requester.who).events(page.events)?;
        Ok(page)
    }

    /// Returns `after`, or fails if this member has deleted later events. Revision 0 starts at the
    /// oldest retained event.
    fn kept(&self, after: Revision) -> Result<Revision, RequestError> {
        let dropped = self.ledger.dropped().revision;
        if after == Revision(0) || after >= dropped {
            return Ok(after);
        }
        let what = format!("the first events after revision {after}");
        Err(ErrorKind::EventsDropped { what, first: dropped.next().0 }.into())
    }

    fn event_page(
        &self,
        request: v1::ListEventsRequest,
        state: &State,
        mut own: ProjectEvents,
    ) -> Result<v1::ListEventsResponse, RequestError> {
        let size = page::size(request.page_size);
        let filter = Filter::try_new(request.filter.unwrap_or_default(), state)?;
        let dropped = self.ledger.dropped();
        let answer = |events, revision: Revision, more| v1::ListEventsResponse {
            events,
            revision: revision.0,
            more,
            dropped_revision: dropped.revision.0,
            dropped_hash: dropped.hash.0.to_vec(),
        };
        let mut revision = match request.after_revision {
            0 => dropped.revision,
            after => self.kept(reached("after_revision", after, state)?)?,
        };
        let mut sequence = request.after_sequence;
        let (mut events, mut bytes) = (Vec::new(), 0);
        let mut scanned = 0;
        loop {
            let batch = match filter.subject() {
                Some(subject) => self.ledger.subject_events_after(subject, sequence, size),
                None => self.ledger.events_after(revision, size),
            }
            .map_err(ledger_error::loading)?;
            if batch.is_empty() {
                return Ok(answer(events, revision.max(state.tip().revision), false));
            }
            for stored in &batch {
                let event = filter::message(stored)?;
                sequence = sequence.max(event.sequence);
                if stored.revision <= revision {
                    continue;
                }
                let wanted = (filter.matches(&event) && own.shows(&event)?).then_some(event);
                bytes += wanted.as_ref().map_or(0, Message::encoded_len);
                let is_full = bytes > page::BYTES_MAX && !events.is_empty();
                if is_full || events.len() == size {
                    return Ok(answer(events, revision, true));
                }
                scanned += 1;
                revision = stored.revision;
                events.extend(wanted);
            }
            if scanned >= SCANNED_MAX {
                return Ok(answer(events, revision, true));
            }
        }
    }
}

/// Validates that a field's revision is not beyond the tip.
pub(crate) fn reached(field: &str, revision: u64, state: &State) -> Result<Revision, RequestError> {
    let newest = state.tip().revision;
    if revision > newest.0 {
        let restored = state.restored().map_or("", |_| "; the site was restored from a backup");
        let reason = format!("is beyond the newest revision, {newest}{restored}");
        return Err(Invalid::new(field, &revision.to_string(), reason).into());
    }
    Ok(Revision(revision))
}
