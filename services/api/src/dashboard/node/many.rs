//! One action for the nodes that are selected in the fleet's table.

use std::collections::BTreeMap;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{Html as HtmlResponse, IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_domain::node::{Node, Verb};
use bessemer_domain::selector::queries::describe_skip;
use bessemer_domain::{Cause, Invalid, RequestError};
use futures::{StreamExt, stream};
use maud::{Html, html};
use uuid::Uuid;

use super::act::send;
use super::form::Fields;
use super::verb::Action;
use super::{hand_over, preview, retry};
use crate::dashboard::layout::{Page, Tab, natural_key};
use crate::dashboard::problem::Problem;
use crate::dashboard::{Dashboard, Shared};

pub(super) const NODES_MAX: usize = 1000;
const AT_ONCE: usize = 16;

/// The choice of actions above the table.
pub(in crate::dashboard) fn actions() -> Html {
    html! {
        select name="action" aria-label="Action for the selected nodes" required {
            option value="" { "With the selected…" }
            @for action in Action::all() { option value=(action.name()) { (action.title()) } }
            option value=(hand_over::NAME) { (hand_over::TITLE) }
        }
        button { "Continue…" }
    }
}

/// The selected nodes, each once, by name.
pub(super) fn selected<'a>(
    dashboard: &Dashboard,
    references: impl Iterator<Item = &'a str>,
) -> Result<Vec<Node>, Problem> {
    let references: std::collections::BTreeSet<_> =
        references.filter(|it| !it.is_empty()).collect();
    if !(1..=NODES_MAX).contains(&references.len()) {
        return Err(RequestError::from(Invalid::new(
            "nodes",
            &references.len().to_string(),
            format!("are selected; select 1 to {NODES_MAX}"),
        ))
        .into());
    }
    let state = dashboard.api.ledger.state();
    let ids = references.into_iter().map(|reference| super::found(&state, reference));
    let ids = ids.collect::<Result<std::collections::BTreeSet<_>, _>>()?;
    let mut nodes: Vec<_> = ids.into_iter().filter_map(|id| state.node(id).cloned()).collect();
    nodes.sort_by_cached_key(|node| natural_key(&node.label()));
    Ok(nodes)
}

fn action(name: &str) -> Result<Action, Problem> {
    Action::named(name).ok_or_else(|| Problem::not_found("there is no such action"))
}

/// `POST /selection`: asks for confirmation, and changes nothing.
pub(in crate::dashboard) async fn form(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Form(pairs): Form<Vec<(String, String)>>,
) -> Result<HtmlResponse<String>, Problem> {
    let values = |name: &'static str| {
        pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    };
    if values("action").next() == Some(hand_over::NAME) {
        let nodes = selected(&dashboard, values("node"))?;
        return Ok(hand_over::page(&dashboard, &nodes, &hand_over::Fields::default(), None));
    }
    let action = action(values("action").next().unwrap_or_default())?;
    let nodes = selected(&dashboard, values("node"))?;
    let include_skipped = values("include_skipped").any(|it| it == "true");
    let retry = values("retry").any(|it| it == "true");
    let fields = Fields { include_skipped, retry, ..Fields::default() };
    Ok(page(&dashboard, &who, action, &nodes, &fields, html! {}).await)
}

/// Names the nodes that are left out although the action applies to their state, and offers the same
/// form with them.
fn skipped_note(
    action: Action,
    retry: bool,
    selected: &[Node],
    skipped: &[(&Node, Cause)],
) -> Html {
    let mut by_cause = BTreeMap::<_, Vec<_>>::new();
    for (node, cause) in skipped {
        by_cause.entry(describe_skip(cause.as_str())).or_default().push(node.label());
    }
    html! { @if !skipped.is_empty() {
        form method="post" action="/selection" {
            input type="hidden" name="action" value=(action.name());
            input type="hidden" name="include_skipped" value="true";
            input type="hidden" name="retry" value=(retry);
            @for node in selected { input type="hidden" name="node" value=(node.id); }
            p.note {
                @for (cause, names) in &by_cause {
                    "Left out because they are " (cause) ": " (names.join(", ")) " "
                }
                button { "Include them…" }
            }
        }
    } }
}

/// The form for those of the nodes to which the action applies.
async fn page(
    dashboard: &Dashboard,
    who: &Who,
    action: Action,
    nodes: &[Node],
    values: &Fields,
    notice: Html,
) -> HtmlResponse<String> {
    let selected = nodes;
    let state = dashboard.api.ledger.state();
    let (nodes, left_out): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| {
        action.applies(node.provision.state, node.maintenance.is_some())
            && (!values.retry || retry::action(&state, node) == Some(action))
    });
    let cause =
        |node| action.impact().skips(&state, node, None).filter(|_| !values.include_skipped);
    let skipped: Vec<_> = nodes.iter().filter_map(|node| Some((*node, cause(node)?))).collect();
    let nodes: Vec<_> = nodes.into_iter().filter(|node| cause(node).is_none()).collect();
    let skipped = skipped_note(action, values.retry, selected, &skipped);
    let ids: Vec<_> = nodes.iter().map(|node| node.id.to_string()).collect();
    let names: Vec<_> = nodes.iter().map(|node| node.label()).collect();
    let left_out: Vec<_> = left_out
        .iter()
        .map(|node| format!("{} ({})", node.label(), node.provision.state))
        .collect();
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    let title = format!("{} {} {noun}", action.title(), nodes.len());
    let fields = super::form::fields(dashboard, action, values, false).await;
    let previewed: Vec<_> = nodes.iter().map(|node| node.id).collect();
    let preview = preview::section(&dashboard.api, who, &previewed, action, values, false).await;
    let continues = values.retry
        && action == Action::Provision(Verb::Manage)
        && nodes.iter().any(|node| retry::provides(&state, node));
    let main = html! {
        (notice)
        section.panel.narrow {
            @if nodes.is_empty() {
                h1 { (action.title()) " applies to none of these nodes" }
                p { (left_out.join(", ")) }
                (skipped)
                p { a href="/" { "To the fleet" } }
            } @else {
                h1 { (title) "?" }
                p { (names.join(", ")) }
                @if !left_out.is_empty() {
                    p.note { "Left out because of their state: " (left_out.join(", ")) }
                }
                (skipped)
                @if continues {
                    p.note { "The next page previews the cleaning, and asks you to confirm it." }
                }
                @if let Some(what) = action.consequence() { p.warning { "On each: " (what) } }
                form method="post" action=(format!("/selection/{}", action.name())) {
                    input type="hidden" name="command_id" value=(Uuid::new_v4());
                    input type="hidden" name="nodes" value=(ids.join(","));
                    input type="hidden" name="include_skipped" value=(values.include_skipped);
                    input type="hidden" name="retry" value=(values.retry);
                    (preview)
                    @if values.retry && action == Action::Provision(Verb::Rebuild) {
                        p.note { "Each node repeats the deployment that has failed on it." }
                    } @else { (fields) }
                    div.actions {
                        button.primary.danger[action.consequence().is_some()] { (title) }
                        (preview::button(action))
                        a.button href="/" { "Cancel" }
                    }
                }
            }
        }
    };
    let page = Page { tab: Tab::None, title: &title, live: None, scripts: &["forms.js"] };
    HtmlResponse(page.with(&dashboard.api, &main).into_string())
}

/// `POST /selection/{action}`. A node that refuses does not stop the others.
pub(in crate::dashboard) async fn act(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(name): Path<String>,
    Form(fields): Form<Fields>,
) -> Result<Response, Problem> {
    let (action, nodes) = (action(&name)?, selected(&dashboard, fields.nodes.split(','))?);
    if fields.preview {
        return Ok(page(&dashboard, &who, action, &nodes, &fields, html! {}).await.into_response());
    }
    let state = dashboard.api.ledger.state();
    let is_set_aside = |node: &Node| {
        action.impact().skips(&state, node, None).is_some_and(|it| it != Cause::NodeAllocated)
    };
    if !fields.include_skipped && nodes.iter().any(is_set_aside) {
        let notice = html! { div.panel.problem role="alert" {
            p { b { "Nothing was done." } " A node was set aside while this page was open." }
        } };
        let form = page(&dashboard, &who, action, &nodes, &fields, notice).await;
        return Ok((StatusCode::CONFLICT, form).into_response());
    }
    let continues = fields.retry && action == Action::Provision(Verb::Manage);
    let uncleaned = nodes.iter().filter(|node| continues && retry::provides(&state, node));
    let uncleaned: Vec<_> = uncleaned.map(|node| node.id.to_string()).collect();
    // A node may have recovered since the form was shown.
    let is_due = |node: &Node| !fields.retry || retry::action(&state, node) == Some(action);
    let nodes: Vec<_> = nodes.into_iter().filter(is_due).collect();
    let form_id = fields.command_id.parse().unwrap_or_else(|_| Uuid::new_v4());
    let (count, api, who) = (nodes.len(), &dashboard.api, &who);
    let needs_unallocated = action.impact().skips_allocated(None) && !fields.include_skipped;
    let one = |node: Node| {
        let id = node.id.to_string();
        // A form that is sent twice acts once on each node.
        let mut fields = Fields { needs_unallocated, ..fields.clone() };
        fields.command_id = Uuid::new_v5(&form_id, id.as_bytes()).to_string();
        async move { send(api, who, id, action, fields).await.err().map(|problem| (node, problem)) }
    };
    let outcomes: Vec<_> = stream::iter(nodes).map(one).buffered(AT_ONCE).collect().await;
    let refused: Vec<_> = outcomes.into_iter().flatten().collect();
    if refused.is_empty() && uncleaned.is_empty() {
        return Ok(Redirect::to("/").into_response());
    }
    let mut by_message = BTreeMap::<_, Vec<_>>::new();
    for (node, problem) in &refused {
        by_message.entry(problem.message()).or_default().push(node);
    }
    let notice = html! { @if !refused.is_empty() {
        div.panel.problem role="alert" {
            p { b { (action.title()) ": " (refused.len()) " of " (count) " refused" } }
            ul { @for (message, nodes) in &by_message { li {
                @if nodes.len() < count {
                    @for node in nodes { a href={ "/nodes/" (node.id) } { (node.label()) } " " }
                }
                (message)
            } } }
            @if refused.len() < count { p { "The others accepted it." } }
        }
    } };
    if !uncleaned.is_empty() {
        let nodes = selected(&dashboard, uncleaned.iter().map(String::as_str))?;
        let fields = Fields { retry: false, ..fields };
        let provide = Action::Provision(Verb::Provide);
        return Ok(page(&dashboard, who, provide, &nodes, &fields, notice).await.into_response());
    }
    let nodes: Vec<_> = refused.into_iter().map(|(node, _)| node).collect();
    Ok((StatusCode::CONFLICT, page(&dashboard, who, action, &nodes, &fields, notice).await)
        .into_response())
}
