//! `node health`: the machine's sensors and the event log of its BMC.

use std::time::Duration;

use bessemer_proto::v1::{BmcLogEntry, GetNodeHealthRequest, NodeHealth, SensorReading};
use bessemer_wire::quantity::reading;

use crate::failure::Failure;
use crate::output::{View, quantity};
use crate::session::Session;

/// Log entries in `node show`.
const LATEST_ENTRIES: usize = 5;

/// `node health`.
#[derive(Debug, clap::Args)]
pub(crate) struct Health {
    /// Name or id
    node: String,
}

const HEALTH: View<NodeHealth> = View {
    columns: &[],
    name: |it| it.health.clone(),
    fields: |it, _| {
        vec![
            ("Health", it.health.clone()),
            ("Read", quantity::instant(it.read_at.as_ref())),
            ("Sensors", it.sensors.iter().map(sensor).collect::<Vec<_>>().join("\n")),
            ("Event log", log(&it.log)),
        ]
    },
};

fn sensor(sensor: &SensorReading) -> String {
    format!("{}: {}", sensor.name, format!("{} {}", reading(sensor), sensor.health).trim())
}

fn log(entries: &[BmcLogEntry]) -> String {
    entries
        .iter()
        .map(|entry| format!("{} {:8} {}", entry.at, entry.severity, entry.message))
        .collect::<Vec<_>>()
        .join("\n")
}

/// The fields that `node show` adds: the sensors that need attention, and the latest events.
pub(super) fn summary(health: &NodeHealth) -> Vec<(&'static str, String)> {
    let abnormal = health.sensors.iter().filter(|it| !["", "OK"].contains(&it.health.as_str()));
    let mut sensors: Vec<_> = abnormal.map(sensor).collect();
    if !health.sensors.is_empty() {
        let normal = health.sensors.len() - sensors.len();
        sensors.push(format!(
            "{normal} without a warning, at {}; `node health` lists all",
            quantity::instant(health.read_at.as_ref())
        ));
    }
    sensors.extend((!health.error.is_empty()).then(|| format!("cannot be read: {}", health.error)));
    vec![
        ("Sensors", sensors.join("\n")),
        ("BMC event log", log(&health.log[..health.log.len().min(LATEST_ENTRIES)])),
    ]
}

impl Health {
    /// Requests a fresh reading from the BMC, and prints it.
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let mut request = GetNodeHealthRequest { node: self.node, refresh: true };
        loop {
            let health = session.client.get_node_health(request.clone()).await?;
            match (health.is_reading, health.error.is_empty()) {
                (true, _) => tokio::time::sleep(Duration::from_millis(500)).await,
                (false, true) => return session.format.show(&health, &HEALTH),
                (false, false) => return Err(Failure::failed(health.error)),
            }
            request.refresh = false;
        }
    }
}
