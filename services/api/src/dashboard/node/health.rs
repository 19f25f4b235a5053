//! A node's sensors and the event log of its BMC.

use std::time::{Duration, Instant};

use bessemer_access::Who;
use bessemer_domain::model::ids::NodeId;
use bessemer_proto::v1;
use maud::{Html, html};
use tokio::sync::Mutex;

use crate::dashboard::Dashboard;
use crate::dashboard::layout::ago;
use crate::handlers::caller::Requester;

/// How long a page caches the conductor's response.
const REFRESH: Duration = Duration::from_secs(10);

/// The page must not wait for a slow BMC or conductor.
const TIMEOUT: Duration = Duration::from_millis(300);

/// Fetches the health for one page.
pub(super) struct Reader {
    requester: Requester,
    node: NodeId,
    last: Mutex<(Option<Instant>, Option<v1::NodeHealth>)>,
}

impl Reader {
    pub(super) fn new(who: &Who, node: NodeId) -> Self {
        Self { requester: Requester::new(who.clone()), node, last: Mutex::default() }
    }

    pub(super) async fn read(&self, dashboard: &Dashboard) -> Option<v1::NodeHealth> {
        let (asked_at, health) = &mut *self.last.lock().await;
        if asked_at.is_none_or(|at| at.elapsed() >= REFRESH) {
            let request = v1::GetNodeHealthRequest { node: self.node.to_string(), refresh: false };
            if let Ok(Ok(read)) = tokio::time::timeout(
                TIMEOUT,
                dashboard.api.get_node_health(&self.requester, request),
            )
            .await
            {
                *health = Some(read);
            }
            *asked_at = Some(Instant::now());
        }
        health.clone()
    }
}

pub(super) fn chip(health: &str) -> Html {
    html! {
        @match health {
            "" => {}
            "OK" => span.chip { "OK" },
            "Warning" => span.chip.busy { "Warning" },
            other => span.chip.failed { (other) },
        }
    }
}

pub(super) fn panels(health: &v1::NodeHealth) -> Html {
    let mut sensors: Vec<_> = health.sensors.iter().collect();
    sensors.sort_by_key(|sensor| ["", "OK"].contains(&sensor.health.as_str()));
    let abnormal =
        sensors.iter().take_while(|sensor| !["", "OK"].contains(&sensor.health.as_str())).count();
    let (abnormal, normal) = sensors.split_at(abnormal);
    html! {
        @if !sensors.is_empty() || !health.log.is_empty() || !health.error.is_empty() {
            div.columns {
                section.panel {
                    h2 { "Sensors" }
                    @if health.read_at.is_some() { p.note { "read " (ago(health.read_at.as_ref())) } }
                    @if !health.error.is_empty() { p { b { "Cannot be read: " } (health.error) } }
                    @if !abnormal.is_empty() { (table(abnormal)) }
                    @if !normal.is_empty() { details { summary { (normal.len()) " without a warning" } (table(normal)) } }
                }
                section.panel {
                    h2 { "BMC event log" }
                    div.scroll tabindex="0" { table {
                        thead { tr { th { "BMC time" } th { "Severity" } th { "Message" } } }
                        tbody { @for entry in &health.log { tr { td { (entry.at) } td { (chip(&entry.severity)) } td { (entry.message) } } } }
                    } }
                }
            }
        }
    }
}

fn table(sensors: &[&v1::SensorReading]) -> Html {
    html! {
        div.scroll tabindex="0" { table {
            thead { tr { th { "Sensor" } th.right { "Reading" } th { "Health" } } }
            tbody { @for sensor in sensors { tr {
                td { (sensor.name) }
                td.right { (bessemer_wire::quantity::reading(sensor)) }
                td { (chip(&sensor.health)) }
            } } }
        } }
    }
}
