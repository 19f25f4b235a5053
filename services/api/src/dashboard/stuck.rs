//! The page of waiting nodes, most urgent first, with the cause and advice for each.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{Html as HtmlResponse, Response};
use bessemer_domain::node::Node;
use bessemer_domain::plan::queries::WaitingOn;
use bessemer_domain::plan::{self, Step};
use bessemer_domain::{State as ClusterState, Timestamp};
use bessemer_wire::time;
use futures::FutureExt;
use maud::{Html, html};

use super::layout::{self, Page, Section, Tab};
use super::{Dashboard, Shared, live as stream};
use crate::handlers::api::now;
use crate::handlers::wait;

/// With more waiting nodes than this, the operator should check the conductors first.
const SHOWN_MAX: usize = 200;

const POLL_PERIOD: Duration = Duration::from_secs(1);

/// A node that waits.
struct Line {
    id: String,
    label: String,
    state: String,
    wait: WaitingOn,
    /// The elapsed fraction of the timeout; `None` if there is no deadline.
    used: Option<f64>,
    advice: &'static str,
    conductor: String,
}

/// How soon a wait needs attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// An operator has put the node in maintenance.
    Maintenance,
    /// Has a deadline. Holds the elapsed thousandths of the timeout.
    Bounded(u32),
    /// Has no deadline.
    Unbounded,
}

impl Urgency {
    fn of(node: &Node, wait: &WaitingOn, now: Timestamp) -> Self {
        match wait::used(wait, now) {
            _ if node.maintenance.is_some() => Self::Maintenance,
            Some(used) => Self::Bounded((used * 1000.0) as u32),
            None => Self::Unbounded,
        }
    }
}

struct Waiting {
    /// The most urgent nodes.
    lines: Vec<Line>,
    total: usize,
    /// The number of nodes past half of their timeout.
    late: usize,
}

/// `GET /stuck`
pub(super) async fn page(State(dashboard): Shared) -> HtmlResponse<String> {
    let page = Page { tab: Tab::Stuck, title: "Waiting", live: Some("/stuck/live"), scripts: &[] };
    HtmlResponse(page.of(&dashboard.api, &[board(&dashboard)]).into_string())
}

/// `GET /stuck/live`
pub(super) async fn live(State(dashboard): Shared) -> Response {
    let shared = Arc::clone(&dashboard);
    let render = move || {
        let dashboard = Arc::clone(&shared);
        async move { vec![board(&dashboard)] }.boxed()
    };
    stream::sections(&dashboard, POLL_PERIOD, Box::new(render))
}

fn board(dashboard: &Dashboard) -> Section {
    let state = dashboard.api.ledger.state();
    let Waiting { lines, total, late } = waiting(dashboard, &state);
    Section::new(
        "board",
        html! {
            div.head {
                h1 { "Waiting" }
                span.note { (layout::grouped(total as u64)) (if total == 1 { " node waits" } else { " nodes wait" }) }
                @if late > 0 { span.chip.failed { (late) " past half of their time" } }
            }
            section.panel {
                @if lines.is_empty() { p.note { "No node waits for anything." } } @else { (table(&lines)) }
                @if total > lines.len() { p.note { "The " (lines.len()) " with least time left." } }
            }
        },
    )
}

fn table(lines: &[Line]) -> Html {
    html! {
        div.scroll tabindex="0" { table {
            thead { tr { th { "Node" } th { "State" } th { "Waits for" } th.right { "For" } th.right { "Given up" } th { "Time used" } th { "What to do" } th { "Conductor" } } }
            tbody { @for line in lines { tr {
                td { a href=(format!("/nodes/{}", line.id)) { (line.label) } }
                td { (layout::state_chip(&line.state)) }
                td { (line.wait.what) }
                td.right { (layout::lasting(Some(&time::to_proto(line.wait.since)))) }
                td.right { @match line.wait.until { Some(until) => (layout::until(Some(&time::to_proto(until)))), None => span.note { "never" } } }
                td.nowrap { @match line.used {
                    Some(used) => { meter min="0" max="100" low="50" high="80" optimum="0" value=(format!("{:.0}", used * 100.0)) {} " " (format!("{:.0} %", used * 100.0)) }
                    None => span.note { "unbounded" }
                } }
                td { (line.advice) }
                td { (line.conductor) }
            } } }
        } }
    }
}

fn waiting(dashboard: &Dashboard, state: &ClusterState) -> Waiting {
    let now = now();
    let mut waiting: Vec<_> = state
        .nodes()
        .filter_map(|node| {
            let wait = plan::queries::waiting_on(state, node)?;
            let urgency = Urgency::of(node, &wait, now);
            Some((node, wait, urgency))
        })
        .collect();
    waiting.sort_by_key(|(_, wait, urgency)| (Reverse(*urgency), wait.since));
    let total = waiting.len();
    let late = waiting.iter().filter(|(_, wait, _)| wait::is_late(wait, now)).count();
    let lines = waiting.into_iter().take(SHOWN_MAX).map(|(node, wait, _)| Line {
        used: wait::used(&wait, now),
        id: node.id.to_string(),
        label: node.label(),
        state: node.provision.state.to_string(),
        wait: WaitingOn { what: in_line(dashboard, state, node).unwrap_or(wait.what), ..wait },
        advice: advice(state, node),
        conductor: state.owner(node).map(ToString::to_string).unwrap_or_default(),
    });
    Waiting { lines: lines.collect(), total, late }
}

/// The node's queue position, if its conductor has reported one.
fn in_line(dashboard: &Dashboard, state: &ClusterState, node: &Node) -> Option<String> {
    let status = dashboard.api.node_message(state, node).status?;
    status.progress.as_ref()?.turn?;
    Some(status.waiting_on?.what)
}

/// Suggests what the operator should check.
fn advice(state: &ClusterState, node: &Node) -> &'static str {
    if node.maintenance.is_some() {
        return "End its maintenance when the machine may be worked on again";
    }
    let Some(owner) = state.owner(node) else {
        return "Start a conductor with that group and hardware type, or resume one that is drained";
    };
    if state.claimant(node) != Some(owner) {
        return "This should end within seconds; if not, read that conductor's log";
    }
    if node.power.request.is_some() || !node.management.requests.is_empty() {
        return "Read the last error: is the BMC reachable, and its login right?";
    }
    if state.attachment(node.id).due_move().is_some() {
        return "Read the log of the switch service or Neutron: does it reach the switch?";
    }
    match node.current_step() {
        Some((_, _, planned)) => step_advice(&planned.step),
        None => "",
    }
}

fn step_advice(step: &Step) -> &'static str {
    match step {
        Step::PrepareImage => "See Images: the image cache's log has the source's responses",
        Step::Hold(_) => "Unhold the node when the work on it is done, or abort",
        Step::Wait(_) => "Nothing: the step ends by itself",
        Step::WaitForBoot(_)
        | Step::WaitForSystem
        | Step::RunInstaller
        | Step::TearDownInstaller => "Look at the machine's console",
        Step::PinContainer | Step::PrepareKickstart | Step::RunPlaybook => {
            "Read the conductor's log"
        }
        Step::WriteImage => {
            "The agent tries its sources until the deadline; check its transfer rate"
        }
        Step::EraseDevices => "Overwriting takes hours; abort can interrupt it",
        Step::DeleteVolumes | Step::CreateVolumes => "Look at the BMC's job queue",
        step if step.boots_agent() => {
            "Look at the machine's console; it is power-cycled when no agent calls"
        }
        step if step.waits_for_agent() => "Look at the agent on the machine's console",
        _ => "Read the last error: is the BMC reachable, and its login right?",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_unbounded_waits_first_then_by_time_left() {
        use Urgency::{Bounded, Maintenance, Unbounded};
        let mut all = [Bounded(100), Maintenance, Bounded(900), Unbounded];
        all.sort_by_key(|urgency| Reverse(*urgency));
        assert_eq!(all, [Unbounded, Bounded(900), Bounded(100), Maintenance]);
    }

    #[test]
    fn a_hold_is_not_blamed_on_the_bmc() {
        let hold = bessemer_domain::plan::RequestedStep {
            step: "hold".to_owned(),
            args: Default::default(),
            priority: 50,
            limit_seconds: None,
        };
        assert!(step_advice(&Step::asked_for(hold)).starts_with("Unhold"));
    }
}
