//! The metrics and readiness endpoints.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bessemer_access::Refused;
use bessemer_runtime::monitor::Monitor;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::bmc::sensors::{Readings, SensorMetrics};
use crate::cluster::Cluster;
use crate::metrics::Metrics;

/// The conductor's metrics and readiness check. It is ready while it holds its lease.
pub(crate) fn monitor(
    cluster: &Cluster,
    metrics: Metrics,
    readings: Arc<Readings>,
    refused: &Refused,
) -> Monitor {
    let mut registry = Registry::with_prefix("bessemer_conductor");
    let (nodes, claimed) = (Gauge::<i64>::default(), Gauge::<i64>::default());
    let (lease, revision) = (Gauge::<i64>::default(), Gauge::<u64, AtomicU64>::default());
    let r = &mut registry;
    refused.register(r);
    metrics.register(r);
    r.register("nodes", "Nodes that the ring assigns to this conductor", nodes.clone());
    r.register("nodes_claimed", "Nodes that this conductor has claimed", claimed.clone());
    r.register("lease_held", "1 while it holds its lease", lease.clone());
    r.register("revision", "Revision of the newest replicated event", revision.clone());
    let sensors = SensorMetrics::register(r);
    let asked = cluster.clone();
    let told = cluster.clone();
    Monitor {
        registry,
        refresh: Box::new(move || {
            let (state, id) = (asked.replica.state(), &asked.own.id);
            let count = |held: &dyn Fn(&bessemer_domain::node::Node) -> bool| {
                let held = state.nodes().filter(|node| held(node)).count();
                i64::try_from(held).unwrap_or(i64::MAX)
            };
            nodes.set(count(&|node| state.owner(node) == Some(id)));
            claimed.set(count(&|node| state.claimant(node) == Some(id)));
            sensors.refresh(&readings);
            lease.set(i64::from(asked.has_lease()));
            revision.set(state.tip().revision.0);
            metrics.refresh();
        }),
        ready: Box::new(move || {
            let held = told.has_lease();
            held.then_some(()).ok_or_else(|| {
                "holds no lease: its heartbeats do not reach the site's leader, or that runs another version".to_owned()
            })
        }),
    }
}
