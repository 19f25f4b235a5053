//! This member's samples of the fleet and the ledger over the last hour, kept in memory only.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::node::ProvisionState;
use bessemer_domain::{Event, EventRecord, Revision, State};
use bessemer_wire::quantity;
use maud::{Html, html};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{MissedTickBehavior, interval};

use super::Dashboard;
use super::chart::{self, Line};
use super::phase::Phase;

/// How often a sample is taken.
const EVERY: Duration = Duration::from_secs(5);

/// One hour of samples.
const KEPT: usize = 720;

#[derive(Debug, Clone, Copy)]
struct Sample {
    /// Nodes in each phase, in the order of [`Phase::ALL`].
    nodes: [u64; Phase::ALL.len()],
    /// Deployments that were completed since the sample before.
    completed: u64,
    commits: crate::handlers::commit::Latency,
}

/// The newest samples, oldest first.
#[derive(Debug, Default)]
pub(super) struct Samples {
    kept: Mutex<VecDeque<Sample>>,
}

/// Takes samples for as long as the dashboard is served.
pub(super) async fn run(dashboard: Arc<Dashboard>) {
    let mut looks = interval(EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut seen = dashboard.api.ledger.state().tip().revision;
    loop {
        looks.tick().await;
        let commits = dashboard.api.commits.take_latency();
        let completed = completed_after(&dashboard, &mut seen);
        let sample = Sample::of(&dashboard.api.ledger.state(), completed, commits);
        let mut kept = dashboard.samples.lock();
        if kept.len() == KEPT {
            kept.pop_front();
        }
        kept.push_back(sample);
    }
}

/// Counts the deployments that succeeded after revision `seen`, and advances it. Current states
/// alone would miss a node that has since changed state.
fn completed_after(dashboard: &Dashboard, seen: &mut Revision) -> u64 {
    let (ledger, mut count) = (&dashboard.api.ledger, 0);
    let tip = ledger.state().tip().revision;
    while *seen < tip {
        let batch = ledger.events_after(*seen, 1000).unwrap_or_default();
        *seen = if batch.is_empty() { tip } else { Revision(seen.0 + batch.len() as u64) };
        let changes = batch
            .iter()
            .filter(|stored| stored.record.windows(ACTIVE.len()).any(|bytes| bytes == ACTIVE));
        let is_deployed = |record: &EventRecord| {
            matches!(
                record.event,
                Event::ProvisionStateChanged {
                    from: ProvisionState::Deploying | ProvisionState::WaitCallBack,
                    ..
                }
            )
        };
        count += changes
            .filter_map(|stored| EventRecord::decode(&stored.record).ok())
            .filter(is_deployed)
            .count() as u64;
    }
    count
}

/// Only records with this are decoded.
const ACTIVE: &[u8] = br#""to":"active""#;

impl Sample {
    fn of(state: &State, completed: u64, commits: crate::handlers::commit::Latency) -> Self {
        let mut sample = Self { nodes: Default::default(), completed, commits };
        for node in state.nodes() {
            let phase = Phase::of_node(node);
            if let Some(place) = Phase::ALL.iter().position(|known| *known == phase) {
                sample.nodes[place] += 1;
            }
        }
        sample
    }
}

impl Samples {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Sample>> {
        self.kept.lock()
    }

    fn series(&self, value: impl Fn(&Sample) -> f64) -> Vec<f64> {
        self.lock().iter().map(value).collect()
    }

    /// The period that the samples cover, formatted.
    fn span(&self) -> String {
        quantity::duration(EVERY * u32::try_from(self.lock().len()).unwrap_or(u32::MAX))
    }

    /// Nodes by phase, and deployments completed.
    pub(super) fn fleet_charts(&self) -> Html {
        let phases: Vec<_> = Phase::ALL
            .iter()
            .enumerate()
            .map(|(place, phase)| Line {
                name: phase.title(),
                class: phase.into_str(),
                values: self.series(|sample| sample.nodes[place] as f64),
            })
            .collect();
        let completed = Line {
            name: "completed",
            class: "active",
            values: self.series(|sample| sample.completed as f64),
        };
        let total: f64 = completed.values.iter().sum();
        html! {
            div.charts {
                (chart::stacked("Nodes by state", &format!("last {}", self.span()), &phases))
                (chart::bars("Deployments completed", &format!("{total} in the last {}", self.span()), &completed))
            }
        }
    }

    /// Commands and how long they took to be committed.
    pub(super) fn ledger_charts(&self) -> Html {
        let milliseconds = |latency: Duration| latency.as_secs_f64() * 1000.0;
        let half = self.series(|sample| milliseconds(sample.commits.median));
        let slow = self.series(|sample| milliseconds(sample.commits.p99));
        let count = self.series(|sample| sample.commits.count as f64 / EVERY.as_secs_f64());
        let now = |values: &[f64]| values.last().copied().unwrap_or_default();
        let latency = if now(&count) > 0.0 {
            format!("half within {:.1} ms, 99 % within {:.1} ms", now(&half), now(&slow))
        } else {
            "no recent commands".to_owned()
        };
        let rate = format!("{:.1} per second through this API service", now(&count));
        let lines = [
            Line { name: "99 %", class: "busy", values: slow },
            Line { name: "half", class: "active", values: half },
        ];
        html! {
            div.charts {
                (chart::lines("Commit latency", &latency, "ms", &lines))
                (chart::bars("Commands", &rate, &Line { name: "per second", class: "ready", values: count }))
            }
        }
    }
}
