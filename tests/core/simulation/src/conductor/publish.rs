//! Publishes committed events with the core's `outbox`.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::process::outbox::{self, Backlog, Next, Notice};
use bessemer_domain::{SealedEvent, Subject};
use futures::FutureExt;
use futures::future::{Either, join_all};

use super::{Conductor, RETRY_PAUSE};
use crate::executor::race;
use crate::jetstream::{Opened, PublishError};
use crate::network::Host;
use crate::sabotage::Sabotage;

const SUBJECTS_AT_ONCE: usize = 32;
const AUDIT_EVERY: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Events fetched at once from the ledger.
const EVENTS_PAGE: usize = 50;

impl Conductor {
    pub(super) async fn publish(self: Rc<Self>) {
        let exec = Rc::clone(&self.world.exec);
        let mut backlog = Backlog::default();
        let mut set_aside = BTreeSet::new();
        let mut opened: Option<Opened> = None;
        let (mut audit_at, mut not_before) = (exec.now(), exec.now());
        loop {
            while let Some(notice) = self.notices.try_pop() {
                self.add_notice(&mut backlog, notice);
            }
            if exec.now() >= audit_at {
                audit_at = exec.now() + AUDIT_EVERY;
                std::mem::take(&mut set_aside).into_iter().for_each(|it| backlog.retry(it));
                if self.is_lost(opened.as_ref()).await {
                    opened = None;
                    self.add_notice(&mut backlog, Notice::Everything);
                }
            }
            if !backlog.is_empty() && exec.now() >= not_before {
                match self.publish_some(&mut opened, &mut backlog).await {
                    Ok(failed) => set_aside.extend(failed),
                    Err(error) => {
                        self.note(&format!("events not published: {error:?}"));
                        not_before = exec.now() + RETRY_AFTER;
                    }
                }
                continue;
            }
            let wake = if backlog.is_empty() { audit_at } else { audit_at.min(not_before) };
            if let Either::Left(notice) = race(self.notices.pop(), exec.sleep_until(wake)).await {
                self.add_notice(&mut backlog, notice);
            }
        }
    }

    fn add_notice(&self, backlog: &mut Backlog, notice: Notice) {
        backlog.note(&self.replica.borrow(), &self.id, notice);
    }

    async fn is_lost(&self, opened: Option<&Opened>) -> bool {
        match opened {
            Some(_) if self.world.is_sabotaged(Sabotage::PublisherSkipsAudit) => false,
            Some(opened) => !self.world.stream_is_whole(opened).await,
            None => false,
        }
    }

    /// Publishes the pending events of a batch of subjects. Returns the subjects that failed.
    async fn publish_some(
        self: &Rc<Self>,
        opened: &mut Option<Opened>,
        backlog: &mut Backlog,
    ) -> Result<Vec<Subject>, PublishError> {
        if opened.is_none() {
            *opened = Some(self.world.open_stream().await?);
            // The stream may be outdated, purged or recreated.
            self.add_notice(backlog, Notice::Everything);
        }
        let taken = backlog.take(SUBJECTS_AT_ONCE);
        let publish_subject = |(subject, buffered): (Subject, Vec<SealedEvent>)| async move {
            let error = self.publish_subject(&subject, buffered).await.err()?;
            self.note(&format!("events of {subject} not published: {error:?}"));
            Some(subject)
        };
        let failed = join_all(taken.into_iter().map(publish_subject)).await;
        Ok(failed.into_iter().flatten().collect())
    }

    /// Publishes a subject's events up to its newest one.
    async fn publish_subject(
        self: &Rc<Self>,
        subject: &Subject,
        buffered: Vec<SealedEvent>,
    ) -> Result<(), PublishError> {
        let mut cursor = self.world.stream_cursor(subject).await?;
        let mut events: Vec<_> = buffered.into_iter().map(Rc::new).collect();
        loop {
            let version = self.replica.borrow().version_of(subject);
            match outbox::next(&mut events, |event| event.record.sequence, cursor, version) {
                Next::UpToDate => return Ok(()),
                Next::Fetch => {
                    events = self.events_of(subject, cursor.event_sequence).await;
                    if events.is_empty() {
                        return Err(PublishError::LedgerBehind);
                    }
                }
                Next::Publish => {
                    for event in events.drain(..) {
                        cursor = self.world.publish(&event, cursor).await?;
                    }
                }
            }
        }
    }

    /// A page of a subject's events after `sequence`, from the ledger.
    async fn events_of(self: &Rc<Self>, subject: &Subject, sequence: u64) -> Vec<Rc<SealedEvent>> {
        loop {
            let (world, subject, member) =
                (Rc::clone(&self.world), subject.clone(), self.member.get());
            let serve = move || {
                let history = world.members[member].history.borrow();
                let of_it = history.iter().filter(|event| {
                    event.record.subject == subject && event.record.sequence > sequence
                });
                std::future::ready(of_it.take(EVENTS_PAGE).cloned().collect()).boxed_local()
            };
            let to = Host::Member(member);
            if let Some(page) = self.world.call(self.host(), to, RETRY_AFTER, serve).await {
                return page;
            }
            self.switch_member();
            self.world.exec.sleep(RETRY_PAUSE).await;
        }
    }
}
