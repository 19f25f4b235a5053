//! Records a console into the operation's log while the machine runs an agent or installer.

use std::collections::HashSet;
use std::collections::hash_map::Entry;
use std::pin::pin;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bessemer_domain::State;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::plan::Step;
use bessemer_domain::site::settings;
use bessemer_hardware::SerialConsole;
use bessemer_runtime::chain;
use bessemer_runtime::text::legacy::NO_CONSOLE;
use futures::FutureExt;
use tokio::io::{AsyncReadExt, DuplexStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::transcript::Transcript;
use super::{Consoles, Holder, PRINTED_BYTES_MAX};
use crate::bmc::identity::BmcError;
use crate::logs::Source;

/// Each attempt is a login at the BMC.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// After this much silence, an unfinished line is logged.
const FLUSH_AFTER: Duration = Duration::from_secs(1);

/// A tenant's own system is never recorded.
fn is_wanted(state: &State, node: NodeId) -> bool {
    state.site().setting(settings::RECORD_CONSOLES) == Some(true)
        && state.node(node).is_some_and(|node| {
            let step = node.current_step().map(|(.., planned)| &planned.step);
            (node.expects_agent() || node.expects_installer())
                && !matches!(step, Some(Step::BootInstance | Step::BootRamdisk))
        })
}

impl Consoles {
    /// Starts the recording, if the site has asked for it and it is not running.
    pub(crate) fn record(&self, node: NodeId) {
        if self.gate.cluster.replica.look(|state| is_wanted(state, node))
            && self.recorded().insert(node)
        {
            self.running.spawn(self.clone().record_to_end(node));
        }
    }

    pub(super) fn is_recorded(&self, node: NodeId) -> bool {
        self.recorded().contains(&node)
    }

    fn recorded(&self) -> MutexGuard<'_, HashSet<NodeId>> {
        self.recorded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn record_to_end(self, node: NodeId) {
        let unwanted =
            self.gate.cluster.replica.until(|state| (!is_wanted(state, node)).then_some(()));
        let end = async {
            tokio::select! { () = unwanted => {}, () = self.lost(node) => {} }
        };
        let end = end.boxed().shared();
        while end.clone().now_or_never().is_none() {
            let Err(error) = Box::pin(self.record_once(node, end.clone())).await else { continue };
            self.logs.append(node, Source::Conductor, &format!("{NO_CONSOLE}{}", chain(&error)));
            let pause = if error.is_retryable() { RETRY_PAUSE } else { Duration::MAX };
            timeout(pause, end.clone()).await.ok();
        }
        self.recorded().remove(&node);
    }

    /// Waits until the console is free, and records it until the end or until a person wants it.
    async fn record_once(
        &self,
        node: NodeId,
        end: impl Future<Output = ()>,
    ) -> Result<(), BmcError> {
        let mut end = pin!(end);
        let mut wanted = tokio::select! {
            () = &mut end => return Ok(()),
            wanted = self.take_when_free(node) => wanted,
        };
        let recorded = async {
            let SerialConsole { line, end: released } = self.open(node, false, true).await?;
            tokio::select! {
                () = self.transcribe(node, line) => {}
                () = end => {}
                _ = wanted.recv() => {}
            }
            Ok(released.await.unwrap_or(Ok(()))?)
        };
        let recorded = recorded.await;
        self.holders.send_modify(|holders| drop(holders.remove(&node)));
        // The person who waits comes first, and a BMC that hangs up is not called again at once.
        sleep(FLUSH_AFTER * 2).await;
        recorded
    }

    async fn take_when_free(&self, node: NodeId) -> mpsc::Receiver<String> {
        let mut holders = self.holders.subscribe();
        loop {
            let (successor, wanted) = mpsc::channel(1);
            let holder = Holder {
                actor: String::new(),
                since: Instant::now(),
                is_recorder: true,
                successor,
            };
            let is_taken = self.holders.send_if_modified(|holders| match holders.entry(node) {
                Entry::Vacant(place) => {
                    place.insert(holder);
                    true
                }
                Entry::Occupied(_) => false,
            });
            if is_taken {
                return wanted;
            }
            // The sender lives as long as `self`.
            holders.wait_for(|holders| !holders.contains_key(&node)).await.ok();
        }
    }

    async fn transcribe(&self, node: NodeId, mut line: DuplexStream) {
        let mut transcript = Transcript::new(self.logs.clone(), node);
        let mut bytes = vec![0; PRINTED_BYTES_MAX];
        loop {
            match timeout(FLUSH_AFTER, line.read(&mut bytes)).await {
                Ok(Ok(count @ 1..)) => transcript.push(&bytes[..count]),
                Ok(_) => return transcript.flush(),
                Err(_) => transcript.flush(),
            }
        }
    }
}
