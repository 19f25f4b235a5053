//! This member's metrics, which `docs/reference/metrics.md` lists.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bessemer_domain::firmware::baseline::Drift;
use bessemer_domain::fitness::Availability;
use bessemer_domain::fitness::queries::{count_by, usual_keys};
use bessemer_domain::node::ProvisionState;
use bessemer_domain::rollout::Standing;
use bessemer_domain::{State, plan};
use bessemer_ledger::Status;
use bessemer_runtime::monitor::{Monitor, label};
use bessemer_wire::redact;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use strum::VariantArray;

use crate::background::health;
use crate::handlers::api::{Api, now};
use crate::handlers::command_metrics::CommandMetrics;
use crate::handlers::wait;

type Labels<const N: usize> = [(&'static str, &'static str); N];

/// Gauges that are computed at each scrape.
#[derive(Debug, Default)]
struct ScrapedGauges {
    revision: Gauge<u64, AtomicU64>,
    clock: Gauge<u64, AtomicU64>,
    ledger_ahead: Gauge<u64, AtomicU64>,
    term: Gauge<u64, AtomicU64>,
    is_leader: Gauge,
    has_leader: Gauge,
    log_index: Gauge<u64, AtomicU64>,
    applied_index: Gauge<u64, AtomicU64>,
    snapshot_index: Gauge<u64, AtomicU64>,
    member_lag: Family<[(&'static str, String); 1], Gauge<u64, AtomicU64>>,
    nodes: Family<Labels<1>, Gauge>,
    drift: Family<Labels<1>, Gauge>,
    availability: Family<[(&'static str, String); 4], Gauge>,
    maintenance: Gauge,
    failed: Gauge,
    waiting: Gauge,
    late: Gauge,
    unowned: Gauge,
    conductors: Family<Labels<1>, Gauge>,
    rollouts: Family<Labels<1>, Gauge>,
}

/// The member's metrics, and whether it is ready.
pub(crate) fn monitor(api: &Arc<Api>, commands: &CommandMetrics) -> Monitor {
    let mut registry = Registry::with_prefix("bessemer_api");
    let gauges = ScrapedGauges::default();
    let r = &mut registry;
    let CommandMetrics { commands, commit_seconds } = commands.clone();
    r.register("commands", "Commands that this API service proposed", commands);
    r.register(
        "commit_seconds",
        "Time from a proposal until this API service applied it",
        commit_seconds,
    );
    gauges.register(r);
    api.guard.refused().register(r);
    let (asked, told) = (Arc::clone(api), Arc::clone(api));
    Monitor {
        registry,
        refresh: Box::new(move || {
            gauges.status(&asked.ledger.status());
            gauges.state(&asked.ledger.state());
        }),
        ready: Box::new(move || health::readiness(&told).map_err(|it| it.to_string())),
    }
}

impl ScrapedGauges {
    fn register(&self, r: &mut Registry) {
        r.register("revision", "Newest event applied here", self.revision.clone());
        r.register("clock_timestamp_seconds", "This host's own clock", self.clock.clone());
        r.register(
            "ledger_ahead_seconds",
            "Lead of the site's time over the majority of the clocks",
            self.ledger_ahead.clone(),
        );
        r.register("raft_term", "Raft term", self.term.clone());
        r.register("raft_is_leader", "1 if this API service leads", self.is_leader.clone());
        r.register(
            "raft_has_leader",
            "1 if this API service knows a leader",
            self.has_leader.clone(),
        );
        r.register("raft_log_index", "Newest log entry held here", self.log_index.clone());
        r.register(
            "raft_applied_index",
            "Newest log entry applied here",
            self.applied_index.clone(),
        );
        r.register(
            "raft_snapshot_index",
            "Newest log entry in the snapshot",
            self.snapshot_index.clone(),
        );
        r.register(
            "raft_member_lag",
            "Log entries that an API service lacks; reported by the leader",
            self.member_lag.clone(),
        );
        r.register("nodes", "Nodes in each provision state", self.nodes.clone());
        r.register("nodes_by_drift", "Nodes with a baseline, by drift", self.drift.clone());
        r.register(
            "nodes_by_availability",
            "Free, leased, unfit and other nodes, by class, rack and tenant",
            self.availability.clone(),
        );
        r.register("nodes_in_maintenance", "Nodes in maintenance", self.maintenance.clone());
        r.register("nodes_failed", "Nodes that have failed, in any state", self.failed.clone());
        r.register("nodes_waiting", "Nodes that wait for something", self.waiting.clone());
        r.register(
            "nodes_waiting_late",
            "Waiting nodes past half of their timeout",
            self.late.clone(),
        );
        r.register(
            "nodes_without_conductor",
            "Nodes that no online conductor can drive",
            self.unowned.clone(),
        );
        r.register(
            "conductors",
            "Conductors that ever registered, by state",
            self.conductors.clone(),
        );
        r.register("rollouts", "Rollouts that are kept, by state", self.rollouts.clone());
    }

    fn status(&self, status: &Status) {
        self.term.set(status.term);
        self.is_leader.set(i64::from(status.leader == Some(status.member_id)));
        self.has_leader.set(i64::from(status.leader.is_some()));
        self.log_index.set(status.last_log_index.unwrap_or_default());
        self.applied_index.set(status.applied_index.unwrap_or_default());
        self.snapshot_index.set(status.snapshot_index.unwrap_or_default());
        // Drop the series of members that were removed or whose lag is unknown.
        self.member_lag.clear();
        for member in &status.members {
            if let Some(lag) = member.lag {
                self.member_lag.get_or_create(&[("member", member.id.to_string())]).set(lag);
            }
        }
    }

    fn count_availability(&self, state: &State) {
        self.availability.clear();
        for (values, counts) in count_by(state, state.nodes(), &usual_keys()) {
            let [class, rack, tenant] = [0, 1, 2].map(|index| label(&redact::text(&values[index])));
            for (kind, count) in Availability::ALL.into_iter().zip(counts) {
                let labels = [
                    ("availability", kind.into_str().to_owned()),
                    ("resource_class", class.clone()),
                    ("rack", rack.clone()),
                    ("tenant", tenant.clone()),
                ];
                self.availability.get_or_create(&labels).inc_by(count.into());
            }
        }
    }

    fn state(&self, state: &State) {
        self.revision.set(state.tip().revision.0);
        let now = now();
        self.clock.set(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        self.ledger_ahead.set(state.now().since(now).as_secs());
        let mut states = vec![0; ProvisionState::VARIANTS.len()];
        let (mut maintenance, mut waiting, mut late, mut unowned) = (0, 0, 0, 0);
        for node in state.nodes() {
            let place = ProvisionState::VARIANTS.iter().position(|it| *it == node.provision.state);
            if let Some(count) = place.and_then(|place| states.get_mut(place)) {
                *count += 1;
            }
            maintenance += i64::from(node.maintenance.is_some());
            unowned += i64::from(state.owner(node).is_none());
            if let Some(wait) = plan::queries::waiting_on(state, node) {
                waiting += 1;
                late += i64::from(wait::is_late(&wait, now));
            }
        }
        for (provision_state, count) in ProvisionState::VARIANTS.iter().zip(states) {
            let labels = [("provision_state", provision_state.into_str())];
            self.nodes.get_or_create(&labels).set(count);
        }
        let drifts: Vec<_> = state.nodes().filter_map(|node| state.drift(node)).collect();
        for drift in Drift::ALL {
            let count = drifts.iter().map(|it| i64::from(*it == drift)).sum();
            self.drift.get_or_create(&[("drift", drift.into_str())]).set(count);
        }
        self.count_availability(state);
        self.maintenance.set(maintenance);
        self.failed.set(state.nodes().map(|node| i64::from(node.has_failed())).sum());
        self.waiting.set(waiting);
        self.late.set(late);
        self.unowned.set(unowned);
        for standing in ["online", "draining", "offline"] {
            let count = state.conductors().filter(|conductor| {
                let stands = match (conductor.online, conductor.draining) {
                    (_, true) => "draining",
                    (true, false) => "online",
                    (false, false) => "offline",
                };
                stands == standing
            });
            let count = i64::try_from(count.count()).unwrap_or(i64::MAX);
            self.conductors.get_or_create(&[("state", standing)]).set(count);
        }
        for name in Standing::NAMES {
            let count = state.rollouts().filter(|rollout| rollout.standing.as_str() == name);
            let count = i64::try_from(count.count()).unwrap_or(i64::MAX);
            self.rollouts.get_or_create(&[("state", name)]).set(count);
        }
    }
}
