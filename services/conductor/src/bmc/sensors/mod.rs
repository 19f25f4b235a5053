//! Reads the sensors and event logs of this conductor's nodes. They are soft state; only a change
//! of the overall health or its cause is recorded.

mod metrics;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_domain::identity::MachineHealth;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{HardwareType, Node, ProvisionState};
use bessemer_domain::{CommandBody, State};
use bessemer_hardware::{Health, HealthReport};
use bessemer_proto::v1::{BmcLogEntry, NodeHealth, SensorReading};
use bessemer_runtime::chain;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::gate::Gate;
use super::rejected_logins::RejectedLogins;
use crate::cluster::Identity;
use crate::cluster::epoch::Epoch;
use crate::config::SensorsConfig;

pub(crate) use metrics::SensorMetrics;

/// Maximum number of concurrent background reads.
const AT_ONCE: usize = 100;

/// OpenBMC needs a request for each sensor.
const READ_TIMEOUT: Duration = Duration::from_secs(300);

/// A node with a long request timeout gets this many of them for a reading.
const READ_REQUESTS: u32 = 10;

/// A reading this young is not refreshed on request.
const FRESH: Duration = Duration::from_secs(10);

/// The age at which a request has a BMC read again if there is no background reading.
const STALE: Duration = Duration::from_secs(600);

/// How long a request waits for a read. Members give up after three seconds.
const WAIT: Duration = Duration::from_millis(1500);

/// The latest readings.
pub(crate) struct Readings {
    gate: Gate,
    rejected_logins: Arc<RejectedLogins>,
    config: SensorsConfig,
    /// With the time at which the last read started.
    nodes: watch::Sender<HashMap<NodeId, (Instant, NodeHealth)>>,
}

impl Readings {
    pub(crate) fn new(
        gate: Gate,
        rejected_logins: Arc<RejectedLogins>,
        config: SensorsConfig,
    ) -> Self {
        Self { gate, rejected_logins, config, nodes: watch::Sender::default() }
    }

    /// Marks the node as being read, unless that is so already or its reading is younger than
    /// `age`.
    fn begin(&self, node: NodeId, age: Duration) -> bool {
        self.nodes.send_if_modified(|nodes| {
            if nodes.get(&node).is_some_and(|(at, health)| health.is_reading || at.elapsed() < age)
            {
                return false;
            }
            let earlier = nodes.remove(&node).map(|(_, health)| health).unwrap_or_default();
            nodes.insert(node, (Instant::now(), NodeHealth { is_reading: true, ..earlier }));
            true
        })
    }
}

/// The node's latest reading. If there is none, or with `refresh`, a read is started and briefly
/// waited for.
pub(crate) async fn latest(readings: &Arc<Readings>, node: &Node, refresh: bool) -> NodeHealth {
    let age = if refresh {
        FRESH
    } else {
        STALE.max(Duration::from_secs(2 * u64::from(readings.config.interval_seconds)))
    };
    // Until `manage` the credentials are unverified.
    if (refresh || has_verified_bmc(node)) && readings.begin(node.id, age) {
        tokio::spawn(read(Arc::clone(readings), node.clone()));
        let mut nodes = readings.nodes.subscribe();
        let done = async {
            nodes
                .wait_for(|nodes| nodes.get(&node.id).is_none_or(|(_, health)| !health.is_reading))
                .await
                .is_ok()
        };
        timeout(WAIT, done).await.ok();
    }
    readings.nodes.borrow().get(&node.id).map(|(_, health)| health.clone()).unwrap_or_default()
}

fn has_verified_bmc(node: &Node) -> bool {
    node.spec.hardware_type().is_some_and(HardwareType::has_bmc)
        && ![ProvisionState::Enroll, ProvisionState::Verifying].contains(&node.provision.state)
}

/// Reads every BMC once in each interval, evenly spread.
pub(crate) async fn run(readings: Arc<Readings>) {
    let interval = Duration::from_secs(readings.config.interval_seconds.into());
    let mut reads = JoinSet::new();
    loop {
        let is_own = |state: &State, id| {
            state
                .node(id)
                .is_some_and(|node| state.owner(node) == Some(&readings.gate.cluster.own.id))
        };
        let state = readings.gate.cluster.replica.state();
        readings.nodes.send_modify(|nodes| nodes.retain(|id, _| is_own(&state, *id)));
        let due = state.nodes().filter(|node| {
            !interval.is_zero() && has_verified_bmc(node) && is_own(&state, node.id)
        });
        let due: Vec<_> = due.map(|node| node.id).collect();
        drop(state);
        if due.is_empty() {
            sleep(if interval.is_zero() { STALE } else { interval.min(FRESH) }).await;
        }
        for id in &due {
            sleep(interval.div_f64(due.len() as f64)).await;
            while reads.try_join_next().is_some() {}
            while reads.len() >= AT_ONCE {
                reads.join_next().await;
            }
            // Leave the BMC to a running step.
            let node = readings
                .gate
                .cluster
                .replica
                .state()
                .node(*id)
                .filter(|node| node.current_step().is_none())
                .cloned();
            if let Some(node) = node.filter(|node| {
                readings.gate.cluster.has_lease() && readings.begin(node.id, Duration::ZERO)
            }) {
                reads.spawn(read(Arc::clone(&readings), node));
            }
        }
    }
}

async fn read(readings: Arc<Readings>, node: Node) {
    let bmc = readings.gate.connect(node.id, Epoch(node.epoch())).await;
    let limit = bmc.as_ref().map_or(Duration::ZERO, |bmc| bmc.request_timeout() * READ_REQUESTS);
    let limit = limit.max(READ_TIMEOUT);
    let report = readings.rejected_logins.guard(&node, async { bmc?.health().await });
    let late = |_| Err(format!("the BMC has not answered within {} s", limit.as_secs()));
    let report =
        timeout(limit, report).await.map_or_else(late, |it| it.map_err(|error| chain(&*error)));
    let health = report.as_ref().ok().and_then(|report| report.health).map(recorded);
    let cause = report.as_ref().ok().and_then(HealthReport::cause);
    readings.nodes.send_modify(|nodes| {
        if let Some((_, latest)) = nodes.get_mut(&node.id) {
            *latest = report.map_or_else(
                |error| NodeHealth { error, is_reading: false, ..latest.clone() },
                to_proto,
            );
        }
    });
    if let Some(health) = health.filter(|health| node.is_new_health(*health, cause.as_deref())) {
        let Identity { id, incarnation } = &*readings.gate.cluster.own;
        let command = CommandBody::SyncHealth {
            node: node.id,
            conductor: id.clone(),
            incarnation: *incarnation,
            health,
            cause,
        };
        if let Err(rejection) = readings.gate.cluster.propose(command).await {
            tracing::info!(node.id = %node.id, %rejection, "health not recorded");
        }
    }
}

pub(crate) const fn recorded(health: Health) -> MachineHealth {
    match health {
        Health::Ok => MachineHealth::Ok,
        Health::Warning => MachineHealth::Warning,
        Health::Critical => MachineHealth::Critical,
    }
}

fn to_proto(report: HealthReport) -> NodeHealth {
    let name =
        |health: Option<Health>| health.map_or("", |health| recorded(health).into_str()).to_owned();
    let sensors = report.sensors.into_iter().map(|it| SensorReading {
        name: it.name,
        value: it.value,
        unit: it.unit,
        health: name(it.health),
    });
    let log = report.log.into_iter().map(|it| BmcLogEntry {
        at: it.at,
        severity: name(it.severity),
        message: it.message,
    });
    NodeHealth {
        health: name(report.health),
        sensors: sensors.collect(),
        log: log.collect(),
        read_at: Some(bessemer_runtime::clock::now().into()),
        ..NodeHealth::default()
    }
}
