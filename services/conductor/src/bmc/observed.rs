//! Probes the BMCs of `observe_only` nodes for `doctor`. Another controller uses them too, so the
//! results are cached, and only a few BMCs are read at a time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{Node, NodeSpec};
use bessemer_proto::v1::NodeProbe;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::gate::Gate;
use super::probe::operation;
use super::rejected_logins::RejectedLogins;
use crate::cluster::epoch::Epoch;

const CONCURRENCY: usize = 16;

/// A member waits three seconds for the response.
const WAIT: Duration = Duration::from_millis(1500);

const SUCCESS_TTL: Duration = Duration::from_secs(3600);
const FAILURE_TTL: Duration = Duration::from_secs(60);

type Probe = Shared<BoxFuture<'static, NodeProbe>>;

struct Entry {
    spec: Arc<NodeSpec>,
    probe: Probe,
    started_at: Instant,
    /// The result that is reported while `probe` runs.
    previous: Option<NodeProbe>,
}

pub(crate) struct ObservedNodes {
    gate: Gate,
    rejected_logins: Arc<RejectedLogins>,
    slots: Arc<Semaphore>,
    entries: Mutex<HashMap<NodeId, Entry>>,
}

impl ObservedNodes {
    pub(crate) fn new(gate: Gate, rejected_logins: Arc<RejectedLogins>) -> Self {
        let slots = Arc::new(Semaphore::new(CONCURRENCY));
        Self { gate, rejected_logins, slots, entries: Mutex::default() }
    }

    /// The latest result for each node that has one.
    pub(super) async fn probes(&self) -> Vec<NodeProbe> {
        let probes = self.start_due();
        timeout(WAIT, join_all(probes.iter().map(|it| it.0.clone()))).await.ok();
        let latest = |(probe, previous): (Probe, _)| probe.peek().cloned().or(previous);
        probes.into_iter().filter_map(latest).collect()
    }

    fn start_due(&self) -> Vec<(Probe, Option<NodeProbe>)> {
        let state = self.gate.cluster.replica.state();
        let own = Some(&self.gate.cluster.own.id);
        let mut entries = self.entries.lock();
        let mut old = std::mem::take(&mut *entries);
        let observed = state.nodes().filter(|it| state.is_observe_only(&it.spec));
        for node in observed.filter(|it| state.owner(it) == own) {
            let entry = old.remove(&node.id).filter(|it| it.spec == node.spec);
            let result = entry.as_ref().and_then(|it| it.probe.peek().cloned());
            let ttl = match &result {
                None => Duration::MAX,
                Some(result) if result.error.is_empty() => SUCCESS_TTL,
                Some(_) => FAILURE_TTL,
            };
            let current = entry.filter(|it| it.started_at.elapsed() < ttl);
            entries.insert(node.id, current.unwrap_or_else(|| self.start(node.clone(), result)));
        }
        entries.values().map(|it| (it.probe.clone(), it.previous.clone())).collect()
    }

    fn start(&self, node: Node, previous: Option<NodeProbe>) -> Entry {
        let spec = Arc::clone(&node.spec);
        let gate = self.gate.clone();
        let rejected_logins = Arc::clone(&self.rejected_logins);
        let slots = Arc::clone(&self.slots);
        let probe = async move {
            let _slot = slots.acquire().await;
            let read =
                async { gate.connect(node.id, Epoch(node.epoch())).await?.operations().await };
            let mut result = NodeProbe::default();
            result.node_id = node.id.to_string();
            match rejected_logins.guard(&node, read).await {
                Ok(found) => result.operations = found.into_iter().map(operation).collect(),
                Err(error) => result.error = error.to_string(),
            }
            result
        };
        let probe = probe.boxed().shared();
        tokio::spawn(probe.clone());
        Entry { spec, probe, started_at: Instant::now(), previous }
    }
}
