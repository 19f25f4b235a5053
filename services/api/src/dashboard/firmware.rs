//! The fleet's firmware by model and version, and its drift.

use std::time::SystemTime;

use axum::extract::{Query, State};
use axum::response::Html as HtmlResponse;
use bessemer_proto::{message, v1};
use bessemer_wire::firmware::{ages_in_words, differences_in_words};
use maud::{Html, html};
use serde::Deserialize;

use super::Shared;
use super::layout::{Page, Tab, chip, grouped, with_code};
use super::phase::Phase;
use super::problem::Problem;
use crate::handlers::firmware::fleet_firmware;

/// The most nodes that one row names.
const NAMED_MAX: usize = 12;

const NO_BASELINE: &str = "No node has a baseline. Name runbooks with \
                           `bessemer cluster settings firmware.baselines=RUNBOOK`.";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    select: String,
    runbook: String,
    all: bool,
}

/// `GET /firmware`
pub(super) async fn page(
    State(dashboard): Shared,
    Query(search): Query<Search>,
) -> Result<HtmlResponse<String>, Problem> {
    let request = message!(v1::GetFleetFirmwareRequest {
        selector: search.select.clone(),
        runbook: search.runbook.trim().to_owned(),
        all_components: search.all
    });
    let fleet = fleet_firmware(&dashboard.api.ledger.state(), &request).map_err(Problem::from);
    let main = html! {
        div.head { h1 { "Firmware" } }
        form.filters method="get" action="/firmware" role="search" {
            input name="select" value=(search.select) aria-label="Selector" placeholder="Selector, such as extra.rack=r1";
            input name="runbook" value=(search.runbook) aria-label="Runbook" placeholder="Compare with this runbook";
            label { input type="checkbox" name="all" value="true" checked[search.all]; " All components" }
            button type="submit" { "Show" }
        }
        @match &fleet {
            Err(problem) => (problem.notice()),
            Ok(fleet) => {
                @for warning in &fleet.warnings { div.panel.problem { p { (warning) } } }
                @if fleet.models.is_empty() {
                    p.note { "No nodes." }
                } @else if search.runbook.is_empty() && fleet.models.iter().all(|it| it.groups.is_empty()) {
                    p.note { (with_code(NO_BASELINE)) }
                }
                @for it in &fleet.models { (model(it)) }
            }
        }
    };
    let page = Page { tab: Tab::Firmware, title: "Firmware", live: None, scripts: &[] };
    Ok(HtmlResponse(page.with(&dashboard.api, &main).into_string()))
}

fn model(model: &v1::ModelFirmware) -> Html {
    let name = if model.model.is_empty() { "Unknown model" } else { &model.model };
    html! {
        section.panel {
            h2 { (name) }
            p.note {
                (grouped(model.node_count.into())) @if model.node_count == 1 { " node" } @else { " nodes" }
                @if !model.readings.is_empty() { ", read " (ages_in_words(model, None, SystemTime::now())) " ago" }
                @if model.unread_count > 0 {
                    ", " (grouped(model.unread_count.into())) " not read yet; "
                    (with_code("`bessemer firmware refresh` reads them"))
                }
            }
            @if !model.versions.is_empty() {
                div.scroll tabindex="0" { table {
                    thead { tr { th { "Component" } th { "Version" } th.right { "Nodes" } } }
                    tbody { @for it in &model.versions { tr {
                        td { (it.component) } td { (it.version) } td.right { (grouped(it.node_count.into())) }
                    } } }
                } }
            }
            @if !model.groups.is_empty() {
                div.scroll tabindex="0" { table {
                    thead { tr { th { "Drift" } th { "Baseline" } th { "Read" } th { "Differences" } th { "Nodes" } } }
                    tbody { @for it in &model.groups { (group(model, it)) } }
                } }
            }
        }
    }
}

fn group(model: &v1::ModelFirmware, group: &v1::DriftGroup) -> Html {
    let phase = match group.drift.as_str() {
        "equal" => Phase::Active,
        "different" => Phase::Failed,
        _ => Phase::Idle,
    };
    let unnamed = group.nodes.len().saturating_sub(NAMED_MAX);
    html! {
        tr {
            td { (chip(phase, &group.drift)) }
            td { (group.baseline) }
            td.nowrap { (ages_in_words(model, Some(group), SystemTime::now())) }
            td { @for line in differences_in_words(group) { div { (with_code(&line)) } } }
            td {
                @for node in group.nodes.iter().take(NAMED_MAX) { a.nowrap href=(format!("/nodes/{node}")) { (node) } " " }
                @if unnamed > 0 { "and " (grouped(unnamed as u64)) " more" }
            }
        }
    }
}
