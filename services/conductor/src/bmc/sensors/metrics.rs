//! The latest readings as metrics.

use std::sync::atomic::AtomicU64;

use bessemer_runtime::monitor::label;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Readings;

type Gauges<const N: usize> = Family<[(&'static str, String); N], Gauge<f64, AtomicU64>>;

/// Gauges that are filled for each scrape.
#[derive(Debug, Default)]
pub(crate) struct SensorMetrics {
    health: Gauges<1>,
    abnormal: Gauges<1>,
    log: Gauges<2>,
    readings: Gauges<3>,
}

impl SensorMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "node_health",
            "Overall health: 0 is OK, 1 Warning, 2 Critical",
            metrics.health.clone(),
        );
        registry.register(
            "node_sensors_abnormal",
            "Sensors that report Warning or Critical",
            metrics.abnormal.clone(),
        );
        registry.register(
            "node_log_entries",
            "Warnings and critical events among the BMC's latest 20",
            metrics.log.clone(),
        );
        registry.register("node_sensor", "A sensor's latest reading", metrics.readings.clone());
        metrics
    }

    pub(crate) fn refresh(&self, readings: &Readings) {
        self.health.clear();
        self.abnormal.clear();
        self.log.clear();
        self.readings.clear();
        let state = readings.gate.cluster.replica.state();
        for (id, (_, latest)) in readings
            .nodes
            .borrow()
            .iter()
            .filter(|(_, (_, it))| it.read_at.is_some() && it.error.is_empty())
        {
            let Some(node) = state
                .node(*id)
                .filter(|node| state.owner(node) == Some(&readings.gate.cluster.own.id))
            else {
                continue;
            };
            let node = ("node", node.label());
            if let Some(level) = level(&latest.health) {
                self.health.get_or_create(std::array::from_ref(&node)).set(level.into());
            }
            let abnormal =
                latest.sensors.iter().filter(|sensor| level(&sensor.health) > Some(0)).count();
            self.abnormal.get_or_create(std::array::from_ref(&node)).set(abnormal as f64);
            for severity in ["Warning", "Critical"] {
                let count = latest.log.iter().filter(|entry| entry.severity == severity).count();
                self.log
                    .get_or_create(&[node.clone(), ("severity", severity.to_owned())])
                    .set(count as f64);
            }
            for sensor in latest.sensors.iter().filter(|_| readings.config.export_readings) {
                if let Some(value) = sensor.value {
                    self.readings
                        .get_or_create(&[
                            node.clone(),
                            ("sensor", label(&sensor.name)),
                            ("unit", label(&sensor.unit)),
                        ])
                        .set(value);
                }
            }
        }
    }
}

fn level(health: &str) -> Option<u8> {
    (0..)
        .zip(["OK", "Warning", "Critical"])
        .find(|(_, name)| *name == health)
        .map(|(level, _)| level)
}
