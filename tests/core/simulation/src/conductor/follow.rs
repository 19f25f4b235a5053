//! Maintains the conductor's replica: fetches the state once, then folds every event into it.

use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::plan::queries::{Touched, touched};
use bessemer_domain::process::outbox::Notice;
use bessemer_domain::{SealedEvent, State, Tip};
use futures::FutureExt;

use super::{Conductor, RETRY_PAUSE};
use crate::executor::Process;
use crate::network::Host;

/// The conductor switches to another member after this long without a message.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The longest interval between two messages from a member.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

impl Conductor {
    pub(super) async fn follow(self: Rc<Self>) {
        loop {
            let member = self.member.get();
            if let Some(process) = self.subscribe(member).await {
                self.follow_one(member, &process).await;
            }
            self.switch_member();
            self.world.exec.sleep(RETRY_PAUSE).await;
        }
    }

    /// Opens a member's stream. The first subscription starts with the whole state.
    async fn subscribe(self: &Rc<Self>, member: usize) -> Option<Process> {
        let world = Rc::clone(&self.world);
        let serve = move || {
            let world = Rc::clone(&world);
            async move { world.latest_state(member).await }.boxed_local()
        };
        let to = Host::Member(member);
        let state = self.world.call(self.host(), to, SILENCE_MAX, serve).await.flatten()?;
        if self.replica.borrow().tip().revision.0 == 0 {
            let sent = serde_json::to_vec(&state).expect("a state is plain data");
            let copy: State = serde_json::from_slice(&sent).expect("what was sent can be read");
            self.replica.send_replace(copy);
            self.notify(vec![Touched::Every], Notice::Everything);
        }
        Some(self.world.process_of(to))
    }

    /// Folds the events that a member applies, until the stream breaks.
    async fn follow_one(&self, member: usize, process: &Process) {
        let exec = &self.world.exec;
        let mut received_at = exec.now();
        loop {
            let known =
                usize::try_from(self.replica.borrow().tip().revision.0).unwrap_or(usize::MAX);
            let source = &self.world.members[member];
            let grown =
                source.applied.until(|_| (source.history.borrow().len() > known).then_some(()));
            exec.timeout(KEEPALIVE_INTERVAL, grown).await;
            exec.sleep(self.world.latency()).await;
            let is_open = source.process().is(process) && source.process().is_alive();
            let is_cut = self.world.network.is_cut(self.host(), Host::Member(member));
            let is_streaming = is_open && !is_cut && self.world.follows_leader(member);
            if is_streaming {
                received_at = exec.now();
                let events: Vec<_> = source.history.borrow().iter().skip(known).cloned().collect();
                if !self.fold(&events) {
                    self.note("the event stream has a gap or a wrong hash");
                    return;
                }
            } else if !is_open || exec.now() - received_at >= SILENCE_MAX {
                return;
            }
        }
    }

    /// Folds events into the replica. Returns false if one is missing or altered.
    fn fold(&self, events: &[Rc<SealedEvent>]) -> bool {
        if events.is_empty() {
            return true;
        }
        let before = self.replica.borrow().clone();
        let mut tip = before.tip();
        for event in events {
            let hash = tip.hash.chain(&event.bytes);
            if event.record.revision != tip.revision.next() || event.hash != hash {
                return false;
            }
            tip = Tip { revision: event.record.revision, hash };
        }
        self.replica.send_modify(|state| events.iter().for_each(|event| state.evolve(event)));
        let changed: Vec<_> = events.iter().map(|event| touched(&event.record.subject)).collect();
        let ring_moved = changed.contains(&Touched::Every);
        let committed = events.iter().map(|event| (**event).clone()).collect();
        self.notify(changed, Notice::Committed(committed));
        if ring_moved {
            self.notify(Vec::new(), Notice::Moved(Box::new(before)));
        }
        true
    }
}
