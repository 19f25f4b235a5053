//! The rollout pages: progress, nodes that need attention, and actions.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{Html as HtmlResponse, IntoResponse, Redirect, Response};
use bessemer_access::Who;
use bessemer_domain::RequestError;
use bessemer_proto::{message, v1};
use bessemer_wire::rollout;
use futures::FutureExt;
use maud::{Html, html};

use super::layout::{self, Page, Section, Tab, ago, facts, text};
use super::node::may_act;
use super::problem::Problem;
use super::{Dashboard, Shared, live as stream};
use crate::handlers::caller::Requester;
use crate::handlers::rollout::{find, newest_first};

const POLL_PERIOD: Duration = Duration::from_secs(1);

/// The most nodes shown for one rollout. Failed and running ones come first.
const SHOWN_MAX: usize = 300;

/// Each action's name in URLs, and its button label.
const ACTIONS: [(&str, &str); 3] = [("pause", "Pause"), ("resume", "Resume"), ("abort", "Abort")];

/// `GET /rollouts`
pub(super) async fn page(State(dashboard): Shared) -> HtmlResponse<String> {
    let page =
        Page { tab: Tab::Rollouts, title: "Rollouts", live: Some("/rollouts/live"), scripts: &[] };
    HtmlResponse(page.of(&dashboard.api, &[list(&dashboard)]).into_string())
}

/// `GET /rollouts/live`
pub(super) async fn live(State(dashboard): Shared) -> Response {
    let shared = Arc::clone(&dashboard);
    let render = move || {
        let dashboard = Arc::clone(&shared);
        async move { vec![list(&dashboard)] }.boxed()
    };
    stream::sections(&dashboard, POLL_PERIOD, Box::new(render))
}

/// `GET /rollouts/{rollout}`
pub(super) async fn one(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(reference): Path<String>,
) -> Result<HtmlResponse<String>, Problem> {
    shown(&dashboard, &who, &reference, None)
}

/// `GET /rollouts/{rollout}/live`
pub(super) async fn one_live(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(reference): Path<String>,
) -> Result<Response, Problem> {
    let id = metadata(&known(&dashboard, &reference)?).id;
    let (shared, may_act) = (Arc::clone(&dashboard), may_act(&who));
    let render = Box::new(move || {
        let sections = match known(&shared, &id) {
            Ok(rollout) => sections(&rollout, may_act),
            Err(problem) => {
                vec![Section::new("head", html! { p.chip.failed { (problem.message()) } })]
            }
        };
        std::future::ready(sections).boxed()
    });
    Ok(stream::sections(&dashboard, POLL_PERIOD, render).into_response())
}

/// `POST /rollouts/{rollout}/{action}`: runs the action and returns to the rollout's page, which
/// shows any rejection.
pub(super) async fn act(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path((reference, action)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let (api, command_id) = (&dashboard.api, String::new());
    let steer = v1::SteerRolloutRequest { command_id, rollout: reference.clone() };
    let requester = Requester::new(who.clone());
    let steered = match action.as_str() {
        "pause" => api.pause_rollout(&requester, steer).await,
        "resume" => api.resume_rollout(&requester, steer).await,
        "abort" => api.abort_rollout(&requester, steer).await,
        _ => return Err(Problem::not_found("unknown action")),
    };
    after_action(&dashboard, &who, &reference, steered.map(drop))
}

/// `POST /rollouts/{rollout}/nodes/{node}/{action}`: releases or skips one node, likewise.
pub(super) async fn act_on_node(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path((reference, node, action)): Path<(String, String, String)>,
) -> Result<Response, Problem> {
    let request = message!(v1::RolloutNodeRequest { rollout: reference.clone(), node });
    let (api, requester) = (&dashboard.api, Requester::new(who.clone()));
    let result = match action.as_str() {
        "release" => api.release_rollout_node(&requester, request).await,
        "skip" => api.skip_rollout_node(&requester, request).await,
        _ => return Err(Problem::not_found("unknown action")),
    };
    after_action(&dashboard, &who, &reference, result.map(drop))
}

fn after_action(
    dashboard: &Dashboard,
    who: &Who,
    reference: &str,
    result: Result<(), RequestError>,
) -> Result<Response, Problem> {
    match result {
        Ok(()) => Ok(Redirect::to(&format!("/rollouts/{reference}")).into_response()),
        Err(failure) => {
            let problem = Problem::from(failure);
            let page = shown(dashboard, who, reference, Some(&problem))?;
            Ok((problem.status(), page).into_response())
        }
    }
}

fn shown(
    dashboard: &Dashboard,
    who: &Who,
    reference: &str,
    problem: Option<&Problem>,
) -> Result<HtmlResponse<String>, Problem> {
    let rollout = known(dashboard, reference)?;
    let live = format!("/rollouts/{}/live", metadata(&rollout).id);
    let title = format!("Rollout {}", label(&rollout));
    let page = Page { tab: Tab::Rollouts, title: &title, live: Some(&live), scripts: &[] };
    let main = html! {
        @if let Some(problem) = problem { (problem.notice()) }
        @for section in sections(&rollout, may_act(who)) { (layout::placed(&section)) }
    };
    Ok(HtmlResponse(page.with(&dashboard.api, &main).into_string()))
}

fn known(dashboard: &Dashboard, reference: &str) -> Result<v1::Rollout, Problem> {
    let state = dashboard.api.ledger.state();
    Ok(rollout::whole_to_proto(&state, find(&state, reference)?))
}

fn metadata(rollout: &v1::Rollout) -> v1::Metadata {
    rollout.metadata.clone().unwrap_or_default()
}

fn status(rollout: &v1::Rollout) -> v1::RolloutStatus {
    rollout.status.clone().unwrap_or_default()
}

fn label(rollout: &v1::Rollout) -> String {
    let v1::Metadata { id, name, .. } = metadata(rollout);
    if name.is_empty() { id } else { name }
}

/// Describes the rollout's deployment or runbooks.
fn what(rollout: &v1::Rollout) -> String {
    let v1::RolloutSpec { verb, deployment, runbooks, .. } =
        rollout.spec.clone().unwrap_or_default();
    if !runbooks.is_empty() {
        return format!("run {}", runbooks.join(", "));
    }
    let deployment = deployment.unwrap_or_default();
    let image = deployment.image.map(|image| image.source);
    format!("{verb} {}", image.unwrap_or(deployment.deploy_interface))
}

fn chip(status: &v1::RolloutStatus) -> Html {
    let state = status.state.as_str();
    if status.failed_count > 0 {
        return html! { span.chip.failed { (state) ", " (status.failed_count) " failed" } };
    }
    let class = match state {
        "running" => "chip busy",
        "stopped" => "chip failed",
        "completed" => "chip active",
        _ => "chip",
    };
    html! { span class=(class) { (state) } }
}

fn progress(status: &v1::RolloutStatus) -> Html {
    let ended = status.succeeded_count + status.failed_count;
    let total = ended + status.in_flight_count + status.pending_count;
    let done = status.succeeded_count;
    html! {
        progress max=(total.max(1)) value=(done) aria-label="Nodes that have succeeded" {}
        " " (done) " of " (total) " succeeded"
    }
}

fn list(dashboard: &Dashboard) -> Section {
    let state = dashboard.api.ledger.state();
    let rollouts: Vec<_> =
        newest_first(&state).into_iter().map(|it| rollout::to_proto(&state, it)).collect();
    Section::new(
        "rollouts",
        html! {
            div.head { h1 { "Rollouts" } }
            section.panel {
                @if rollouts.is_empty() { p.note { "No rollouts. Start one with: bessemer rollout apply" } } @else {
                    div.scroll tabindex="0" { table {
                        thead { tr { th { "Rollout" } th { "State" } th { "Nodes" } th.right { "Failed" } th.right { "In flight" } th { "What" } th { "Begun" } th { "Waits for" } } }
                        tbody { @for rollout in &rollouts { (line(rollout)) } }
                    } }
                }
            }
        },
    )
}

fn line(rollout: &v1::Rollout) -> Html {
    let (metadata, status) = (metadata(rollout), status(rollout));
    let waits = status.waiting_on.as_ref().map(|waits| waits.what.as_str());
    html! {
        tr {
            td { a href=(format!("/rollouts/{}", metadata.id)) { (label(rollout)) } }
            td { (chip(&status)) }
            td.nowrap { (progress(&status)) }
            td.right { (status.failed_count) }
            td.right { (status.in_flight_count) }
            td.break { (what(rollout)) }
            td.nowrap { (ago(metadata.created_at.as_ref())) }
            td { @if status.reason.is_empty() { (waits.unwrap_or_default()) } @else { (status.reason) } }
        }
    }
}

fn sections(rollout: &v1::Rollout, may_act: bool) -> Vec<Section> {
    let status = status(rollout);
    vec![
        Section::new("head", head(rollout, &status, may_act)),
        Section::new("facts", summary(rollout, &status)),
        Section::new("nodes", nodes(&metadata(rollout).id, &status, may_act)),
    ]
}

fn head(rollout: &v1::Rollout, status: &v1::RolloutStatus, may_act: bool) -> Html {
    let id = metadata(rollout).id;
    let is_allowed = |action: &str| match status.state.as_str() {
        "running" => action != "resume",
        "paused" | "stopped" => action != "pause",
        _ => false,
    };
    html! {
        div.head {
            h1 { "Rollout " (label(rollout)) }
            (chip(status))
            span.nowrap { (progress(status)) }
        }
        @if may_act {
            div.actions role="group" aria-label="What can be done" {
                @for (action, title) in ACTIONS.into_iter().filter(|(action, _)| is_allowed(action)) {
                    form method="post" action=(format!("/rollouts/{id}/{action}")) { button type="submit" { (title) } }
                }
            }
        }
        @if !status.reason.is_empty() { div.panel.problem { p { b { "Stopped: " } (status.reason) } } }
        @for warning in &status.warnings { p.note { "Warning: " (warning) } }
        @if let Some(wait) = &status.waiting_on {
            section.panel.waiting { h2 { "Waiting for " (layout::with_code(&wait.what)) } p.note { "for " (layout::lasting(wait.since.as_ref())) } }
        }
    }
}

fn summary(rollout: &v1::Rollout, status: &v1::RolloutStatus) -> Html {
    let spec = rollout.spec.clone().unwrap_or_default();
    let percent = spec.max_failed_percent.unwrap_or_default();
    let check = spec.health_check.as_ref().map(rollout::health_check_in_words);
    html! {
        section.panel {
            (facts(vec![
                ("What", text(&what(rollout))),
                ("Requested by", text(&status.created_by)),
                ("Begun", ago(metadata(rollout).created_at.as_ref())),
                ("Succeeded", html! { (status.succeeded_count) }),
                ("Failed", html! { (status.failed_count) ", at most " (status.failed_max) }),
                ("Not touched", html! { (status.skipped_count) }),
                ("At once", html! {
                    (spec.canary) @if !spec.runbooks.is_empty() { " of each model" } " first, then up to " (spec.max_in_flight)
                    @for condition in rollout::conditions_in_words(&spec) { "; " (condition) }
                }),
                ("Stops", html! { "after more than " (percent) " % have failed" }),
                ("Health check", text(&check.unwrap_or_default())),
            ]))
        }
    }
}

fn nodes(id: &str, status: &v1::RolloutStatus, may_act: bool) -> Html {
    // Failures first, because they need attention.
    let order = [
        "failed",
        "waiting",
        "deploying",
        "running",
        "checking",
        "skipped",
        "pending",
        "succeeded",
    ];
    let mut nodes: Vec<_> = status.nodes.iter().collect();
    nodes.sort_by_key(|node| order.iter().position(|state| *state == node.state));
    let has_buttons = may_act && nodes.iter().any(|node| node.state == "waiting");
    html! {
        section.panel {
            h2 { "Nodes" }
            div.scroll tabindex="0" { table {
                thead { tr { th { "Node" } th { "State" } th { "Why" } @if has_buttons { th.right { "Action" } } } }
                tbody { @for node in nodes.iter().take(SHOWN_MAX) { tr {
                    td { a href=(format!("/nodes/{}", node.node_id)) { @if node.name.is_empty() { (node.node_id) } @else { (node.name) } } }
                    td { (node_chip(&node.state)) }
                    td { (node.reason) }
                    @if has_buttons { td.right.nowrap { @if node.state == "waiting" {
                        @for (action, title) in [("release", "Release"), ("skip", "Skip")] {
                            form method="post" action=(format!("/rollouts/{id}/nodes/{}/{action}", node.node_id)) {
                                button type="submit" aria-label={ (title) " " (node.name) } { (title) }
                            }
                        }
                    } } }
                } } }
            } }
            @if nodes.len() > SHOWN_MAX { p.note { "The first " (SHOWN_MAX) " of " (layout::grouped(nodes.len() as u64)) "; bessemer rollout status -o wide lists all." } }
        }
    }
}

fn node_chip(state: &str) -> Html {
    let class = match state {
        "deploying" | "running" | "checking" | "waiting" => "chip busy",
        "failed" => "chip failed",
        "succeeded" => "chip active",
        _ => "chip",
    };
    html! { span class=(class) { (state) } }
}
