//! The fleet: every node as a cell of a map, and as a line of a list.

mod attention;
mod capacity;
mod changes;
mod row;
mod table;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{Html as HtmlResponse, IntoResponse, Response};
use bessemer_access::Who;
use bessemer_domain::node::{Node, ProvisionState};
use bessemer_domain::{RequestError, State as ClusterState, Tip};
use maud::{Html, html};
use serde::Deserialize;
use strum::VariantArray;

use self::view::View;
use super::layout::{self, Page, Section, Tab};
use super::node::may_act;
use super::phase::Phase;
use super::problem::Problem;
use super::{Dashboard, Shared, live as stream};

/// The filters beside the provision states: name, title and style.
const FILTERS: [(&str, &str, &str); 6] = [
    ("free", "free", "ready"),
    ("leased", "leased", "active"),
    ("unfit", "unfit", "failed"),
    ("attention", "need attention", "failed"),
    ("failed", "failed", "failed"),
    ("maintenance", "in maintenance", ""),
];

/// Whether the node passes one of [`FILTERS`], or has the provision state of that name.
fn passes(filter: &str, state: &ClusterState, node: &Node) -> bool {
    match filter {
        "" => true,
        "attention" => {
            !attention::reasons(state, node).is_empty() || attention::is_late(state, node)
        }
        "free" | "leased" | "unfit" => filter == state.availability(node).into_str(),
        "failed" => node.has_failed(),
        "maintenance" => node.maintenance.is_some(),
        name => name == node.provision.state.into_str(),
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    /// Part of a name, id, MAC address, IP address, BMC address, image, reason, owner or
    /// allocation.
    q: String,
    /// A provision state, or one of [`FILTERS`].
    state: String,
    /// A node selector. The page has only the nodes that match.
    select: String,
    /// The node key by which the map is grouped.
    group: String,
    /// The key of a column, after `-` for descending order.
    sort: String,
    /// From 0.
    page: usize,
}

impl Search {
    fn matches(&self, state: &ClusterState, node: &Node) -> bool {
        let wanted = self.q.trim().to_lowercase();
        let named = |name: &str| name.to_lowercase().contains(&wanted);
        passes(&self.state, state, node)
            && (wanted.is_empty()
                || node.name.as_ref().is_some_and(|name| named(name.as_str()))
                || node.id.to_string().starts_with(&wanted)
                || row::search_terms(state, node).contains(&row::without_separators(&wanted)))
    }
}

/// `GET /`
pub(super) async fn page(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Query(search): Query<Search>,
) -> Response {
    let state = dashboard.api.ledger.state();
    let mut page = Page { tab: Tab::Fleet, title: "Fleet", live: None, scripts: &[] };
    let view = match View::try_new(&search) {
        Ok(view) => view,
        Err(invalid) => {
            let main = html! {
                (form(&state, &search, &View::default()))
                p.panel.problem role="alert" { (layout::with_code(&invalid.to_string())) }
            };
            let body = HtmlResponse(page.with(&dashboard.api, &main).into_string());
            return (axum::http::StatusCode::BAD_REQUEST, body).into_response();
        }
    };
    let main = html! {
        (form(&state, &search, &view))
        @for warning in view.warnings(&state) { p.warning role="alert" { (warning) } }
        (filters(&state, &search, &view))
        div.overview {
            section.panel #map aria-label="Map of the fleet" hidden {
                h2.hidden { "Map" }
                div #cells {}
                p.note #pointed aria-live="polite" { "Point at a cell, or move with the arrow keys; Enter opens the node." }
            }
            (layout::placed(&attention::causes(&state, view.nodes(&state), may_act(&who))))
        }
        (layout::placed(&capacity::tables(&state, &Vec::from_iter(view.nodes(&state)))))
        (table::table(&state, &search, &view, may_act(&who)))
        (layout::placed(&charts(&dashboard)))
    };
    let live = format!("/fleet/live?{}", search.query("", "", 0));
    page.live = Some(&live);
    page.scripts = &["map.js", "fleet.js"];
    HtmlResponse(page.with(&dashboard.api, &main).into_string()).into_response()
}

/// `GET /fleet.json`: all rows at once, for the map.
pub(super) async fn snapshot(
    State(dashboard): Shared,
    Query(search): Query<Search>,
) -> Result<Response, Problem> {
    let view = View::try_new(&search).map_err(RequestError::from)?;
    let state = dashboard.api.ledger.state();
    // Tens of thousands of rows take a moment.
    let made = tokio::task::spawn_blocking(move || row::snapshot(&state, &view).to_string()).await;
    let headers = [(axum::http::header::CONTENT_TYPE, "application/json")];
    Ok((headers, made.unwrap_or_default()).into_response())
}

/// `GET /fleet/live`: streams changed rows. To resume, the query gives the last tip received.
pub(super) async fn live(
    from: Result<Query<Tip>, QueryRejection>,
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Query(search): Query<Search>,
) -> Result<Response, Problem> {
    let view = View::try_new(&search).map_err(RequestError::from)?;
    let from = from.ok().map(|Query(from)| from);
    let changes = changes::follow(Arc::clone(&dashboard), from, view, may_act(&who));
    Ok(stream::answer(&dashboard, changes))
}

fn form(state: &ClusterState, search: &Search, view: &View) -> Html {
    const SEARCHED: &str = "Name, MAC, image, reason or owner";
    html! {
        form.filters action="/" method="get" role="search" {
            h1 { "Fleet" }
            input type="hidden" name="state" value=(search.state);
            label.field {
                span.hidden { (SEARCHED) }
                input #search type="search" name="q" value=(search.q) placeholder=(SEARCHED)
                    autocomplete="off";
            }
            label.field {
                span.hidden { "Selector" }
                input #select type="search" name="select" value=(search.select) spellcheck="false"
                    placeholder="Selector: extra.rack in (r1,r2)";
            }
            label.field #grouping hidden {
                "grouped by "
                select #group name="group" {
                    option value="" { "nothing" }
                    @for key in view.keys(state) { option selected[key == search.group] { (key) } }
                }
            }
            button { "Search" }
        }
    }
}

fn filters(state: &ClusterState, search: &Search, view: &View) -> Html {
    let nodes: Vec<_> = view.nodes(state).collect();
    let mut counts = BTreeMap::<ProvisionState, usize>::new();
    for node in &nodes {
        *counts.entry(node.provision.state).or_default() += 1;
    }
    let chip = |name: &str, style: &str, count: usize, title: Html| {
        let is_current = search.state == name;
        html! {
            a class={ "state " (style) } href={ "/?" (search.query(name, &search.sort, 0)) }
                data-state=(name) aria-current=[is_current.then_some("true")]
                hidden[count == 0 && !is_current && !name.is_empty()] {
                (title) " " b { (layout::grouped(count as u64)) }
            }
        }
    };
    html! {
        div.states #states role="group" aria-label="Filters" {
            (chip("", "", nodes.len(), html! { "all" }))
            @for (name, title, style) in FILTERS {
                @let count = nodes.iter().filter(|node| passes(name, state, node)).count();
                (chip(name, style, count, html! { (title) }))
            }
            @for state in ProvisionState::VARIANTS {
                @let phase = Phase::of(*state);
                @let title = html! { span.mark aria-hidden="true" { (phase.mark()) } (state) };
                (chip(state.into_str(), phase.into_str(), *counts.get(state).unwrap_or(&0), title))
            }
        }
    }
}

/// Shown below the table.
pub(super) fn charts(dashboard: &Dashboard) -> Section {
    Section::new("charts", dashboard.samples.fleet_charts())
}
