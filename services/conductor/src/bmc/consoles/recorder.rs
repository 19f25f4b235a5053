//! Keeps a console open while it has a log and no person uses it.

use std::collections::hash_map::Entry;
use std::pin::pin;
use std::time::{Duration, Instant};

use bessemer_domain::model::ids::NodeId;
use bessemer_hardware::SerialConsole;
use bessemer_runtime::chain;
use bessemer_runtime::text::legacy::NO_CONSOLE;
use futures::FutureExt;
use tokio::io::{AsyncReadExt, DuplexStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::transcript::Destination;
use super::{Consoles, Holder, PRINTED_BYTES_MAX};
use crate::bmc::identity::BmcError;
use crate::logs::Source;

/// Each attempt is a login at the BMC.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// After a refusal, which may be that of the password.
const REFUSED_PAUSE: Duration = Duration::from_hours(1);

/// After this much silence, an unfinished line is logged.
const FLUSH_AFTER: Duration = Duration::from_secs(1);

impl Consoles {
    /// Starts the recording, if the site or the tenant has asked for it and it is not running.
    pub(crate) fn record(&self, node: NodeId) {
        let wanted = self
            .gate
            .cluster
            .replica
            .look(|state| Destination::of(state, node).filter(|_| self.has(state, node)));
        if let Some(destination) = wanted
            && self.gate.cluster.has_lease()
            && self.recorded.lock().insert(node)
        {
            self.running.spawn(self.clone().record_to_end(node, destination));
        }
    }

    /// [`Self::record`] for a deployed system. An operation's recording starts with its boot.
    pub(crate) fn record_system(&self, node: NodeId) {
        let wanted = self.gate.cluster.replica.look(|state| Destination::of(state, node));
        if matches!(wanted, Some(Destination::System(_))) {
            self.record(node);
        }
    }

    async fn record_to_end(self, node: NodeId, destination: Destination) {
        let unwanted = self
            .gate
            .cluster
            .replica
            .until(|state| (Destination::of(state, node) != Some(destination)).then_some(()));
        let end = async {
            tokio::select! { () = unwanted => {}, () = self.lost(node) => {} }
        };
        let end = end.boxed().shared();
        while end.clone().now_or_never().is_none() {
            let recorded = Box::pin(self.record_once(node, destination, end.clone())).await;
            let Err(error) = recorded else { continue };
            let cause = chain(&error);
            match destination {
                Destination::Operation => {
                    self.logs.append(node, Source::Conductor, &format!("{NO_CONSOLE}{cause}"))
                }
                Destination::System(since) => {
                    // The cause names the BMC, which a tenant does not see.
                    tracing::warn!(node.id = %node, cause, "cannot record the serial console");
                    self.logs.append_to_console(
                        node,
                        since,
                        "(the console cannot be opened, so lines may be missing)",
                    );
                }
            }
            let pause = if error.is_retryable() { RETRY_PAUSE } else { REFUSED_PAUSE };
            timeout(pause, end.clone()).await.ok();
        }
        self.recorded.lock().remove(&node);
        self.record_system(node);
    }

    /// Waits until the console is free, and records it until the end or until a person wants it.
    async fn record_once(
        &self,
        node: NodeId,
        destination: Destination,
        end: impl Future<Output = ()>,
    ) -> Result<(), BmcError> {
        let mut end = pin!(end);
        let mut wanted = tokio::select! {
            () = &mut end => return Ok(()),
            wanted = self.take_when_free(node) => wanted,
        };
        let recorded = async {
            let SerialConsole { line, end: released } =
                self.open(node, false, destination == Destination::Operation).await?;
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
        let mut transcript = self.transcript(node, false);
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
