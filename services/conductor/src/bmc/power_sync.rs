//! Keeps the recorded power state of this conductor's nodes current.
//! [`bessemer_domain::process::power_sync`] decides which nodes to poll and what to report; this
//! module does the scheduling and the I/O.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::bmc::rules::is_power_change;
use bessemer_domain::model::Topic;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::rules::observe_only;
use bessemer_domain::process::flapping::Flaps;
use bessemer_domain::process::power_sync::PowerSyncSchedule;
use bessemer_domain::site::settings::DAMP_FLAPPING;
use bessemer_hardware::HardwareError;
use bessemer_runtime::chain;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::gate::Gate;
use super::rejected_logins::RejectedLogins;
use crate::cluster::Identity;
use crate::cluster::epoch::Epoch;
use crate::config::PowerSyncConfig;
use crate::metrics::Metrics;

/// The most requests of one reading: the service root, a login, and the way to the system.
const LOOK_REQUESTS: u32 = 5;

/// A round that overruns by more than this logs a warning.
const LAG_MAX: Duration = Duration::from_secs(5);

/// A power state that cannot be read.
#[derive(Debug, thiserror::Error)]
enum PollError {
    #[error("its power cannot be read: {}", chain(&**.0))]
    Bmc(Arc<HardwareError>),
    #[error("its power cannot be read: the BMC has not answered within {} s", .0.as_secs())]
    Silent(Duration),
}

/// State that all polls share.
struct Watch {
    gate: Gate,
    rejected_logins: Arc<RejectedLogins>,
    metrics: Metrics,
    rounds: Mutex<PowerSyncSchedule>,
    flaps: Mutex<HashMap<NodeId, Flaps>>,
    /// Whether each node was under this site's control when its record last matched a reading.
    /// If not, the other system may have changed the power since, and that must not be reverted.
    was_controlled: Mutex<HashMap<NodeId, bool>>,
    force: bool,
}

/// Polls each idle node once per interval.
pub(crate) async fn run(
    gate: Gate,
    rejected_logins: Arc<RejectedLogins>,
    metrics: Metrics,
    config: PowerSyncConfig,
) {
    let PowerSyncConfig { interval_seconds, at_once, tries, recovery_seconds, force } = config;
    if interval_seconds == 0 {
        return std::future::pending().await;
    }
    let interval = Duration::from_secs(interval_seconds.into());
    let passed_max = (recovery_seconds / interval_seconds).saturating_sub(1);
    let rounds = Mutex::new(PowerSyncSchedule::new(tries.get(), passed_max));
    let watch = Arc::new(Watch {
        gate,
        rejected_logins,
        metrics,
        rounds,
        flaps: Mutex::default(),
        was_controlled: Mutex::default(),
        force,
    });
    let mut looks = JoinSet::new();
    let mut begin = Instant::now();
    loop {
        sleep_until(begin).await;
        let nodes = watch.begin().await;
        let (began, count) = (Instant::now(), nodes.len());
        for (place, node) in nodes.into_iter().enumerate() {
            // Spread the polls evenly, to avoid load spikes on the conductor and the network.
            sleep_until(began + interval.mul_f64(place as f64 / count as f64)).await;
            while looks.try_join_next().is_some() {}
            while looks.len() >= at_once.get() {
                looks.join_next().await;
            }
            let watch = Arc::clone(&watch);
            looks.spawn(async move { watch.look(node).await });
        }
        begin = began + interval;
        watch.note_lag(begin.elapsed(), count);
    }
}

impl Watch {
    /// Before this conductor's first reading, only the node's key shows an earlier observation.
    fn may_force(&self, node: &Node) -> bool {
        let was_controlled = self.was_controlled.lock().get(&node.id).copied();
        self.force
            && was_controlled
                .unwrap_or_else(|| !node.spec.driver_info.contains_key(observe_only::KEY))
    }

    /// The nodes of the next round. Waits for the lease, without which this conductor has no nodes.
    async fn begin(&self) -> Vec<NodeId> {
        let mut lease = self.gate.cluster.lease.clone();
        // The sender lives as long as the conductor.
        lease.wait_for(|lease| lease.is_held(std::time::Instant::now())).await.ok();
        let state = self.gate.cluster.replica.state();
        self.flaps.lock().retain(|id, _| state.node(*id).is_some());
        self.was_controlled.lock().retain(|id, _| state.node(*id).is_some());
        self.rounds.lock().begin(&state, &self.gate.cluster.own.id)
    }

    fn note_lag(&self, lag: Duration, nodes: usize) {
        self.metrics.power_sync_lag(lag);
        if lag > LAG_MAX {
            tracing::warn!(
                nodes,
                lag_seconds = lag.as_secs(),
                "reading the power state of all nodes takes longer than power_sync.interval_seconds; raise \
                 power_sync.at_once, or start more conductors"
            );
        }
    }

    async fn look(&self, id: NodeId) {
        let cluster = &self.gate.cluster;
        // The lease can end in the middle of a round.
        let node = cluster.replica.state().node(id).filter(|_| cluster.has_lease()).cloned();
        let Some(node) = node else { return };
        let is_observed = cluster.replica.look(|it| it.is_observe_only(&node.spec));
        let mut seen = power_of(self, &node).await.map_err(|it| it.to_string());
        if is_observed || (seen.is_ok() && !is_power_change(&node, &seen)) {
            self.was_controlled.lock().insert(id, !is_observed);
        }

        if seen.is_ok() && is_power_change(&node, &seen) {
            // Only the power state of the node's own machine is recorded, and later enforced.
            let identified =
                async { self.gate.connect(id, Epoch(node.epoch())).await?.is_identified().await };
            match identified.await {
                // The identity can take seconds, in which the address may lead to another machine.
                Ok(true) => seen = power_of(self, &node).await.map_err(|it| it.to_string()),
                Ok(false) => return,
                Err(error) => seen = Err(error.to_string()),
            }
        }
        self.metrics.count_power_poll(seen.is_ok());
        if let Err(error) = &seen {
            tracing::info!(node.id = %id, error, "cannot read the power state");
        }
        let differs = self.rounds.lock().note(&node, &seen);
        let damps = cluster.replica.look(|it| it.site().setting(DAMP_FLAPPING)) == Some(true);
        if self.flaps.lock().entry(id).or_default().note(differs, damps) {
            self.record(&node, seen).await;
        }
        self.report_flapping(&node, damps).await;
    }

    async fn report_flapping(&self, node: &Node, damps: bool) {
        let effect = if damps {
            "a reading is recorded only once it is stable"
        } else {
            "each change is an event, because damp_flapping_bmcs is false"
        };
        let warning = self.flaps.lock().get(&node.id).filter(|it| it.is_flapping).map(|_| {
            format!(
                "the BMC is flapping: its power state, or whether it responds, keeps changing, and \
                 {effect}; check the machine's power supply and the BMC's network"
            )
        });
        let cluster = &self.gate.cluster;
        if cluster.replica.look(|it| it.warnings(node.id).get(&Topic::Flapping) != warning.as_ref())
        {
            let observation = Observation::Warning(Topic::Flapping, warning);
            // The next poll retries.
            cluster.observe(node.id, Epoch(node.epoch()), observation).await.ok();
        }
    }

    async fn record(&self, node: &Node, seen: Result<PowerState, String>) {
        let cluster = &self.gate.cluster;
        let id = node.id;
        let Identity { id: conductor, incarnation } = &*cluster.own;
        let body = CommandBody::SyncPower {
            node: id,
            version: node.version,
            conductor: conductor.clone(),
            incarnation: *incarnation,
            seen,
            force: self.may_force(node),
        };
        // The next round reads the state again.
        if let Err(rejection) = cluster.propose(body).await {
            tracing::info!(node.id = %id, %rejection, "the power reading is stale");
        }
    }
}

async fn power_of(watch: &Watch, node: &Node) -> Result<PowerState, PollError> {
    let bmc = watch.gate.connect(node.id, Epoch(node.epoch())).await;
    let limit = bmc.as_ref().map_or(Duration::MAX, |bmc| bmc.request_timeout() * LOOK_REQUESTS);
    let look = watch.rejected_logins.guard(node, async { bmc?.is_on().await });
    let is_on = timeout(limit, look).await.map_err(|_| PollError::Silent(limit))?;
    Ok(if is_on.map_err(PollError::Bmc)? { PowerState::On } else { PowerState::Off })
}
