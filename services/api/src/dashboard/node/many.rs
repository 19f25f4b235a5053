//! One action for the nodes that are selected in the fleet's table.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_domain::Invalid;
use bessemer_wire::Failure;
use futures::{StreamExt, stream};
use maud::{Markup, html};
use uuid::Uuid;

use super::act::{Fields, send};
use super::verb::Action;
use crate::dashboard::layout::{Page, Tab};
use crate::dashboard::problem::Problem;
use crate::dashboard::{Dashboard, Shared};

const NODES_MAX: usize = 1000;
const AT_ONCE: usize = 16;

/// The choice of actions above the table.
pub(in crate::dashboard) fn actions() -> Markup {
    html! {
        select name="action" aria-label="Action for the selected nodes" required {
            option value="" { "With the selected…" }
            @for action in Action::all() { option value=(action.name()) { (action.title()) } }
        }
        button { "Continue…" }
    }
}

/// The ids and names of the selected nodes, each once.
fn selected<'a>(
    dashboard: &Dashboard,
    references: impl Iterator<Item = &'a str>,
) -> Result<Vec<(String, String)>, Problem> {
    let references: std::collections::BTreeSet<_> =
        references.filter(|it| !it.is_empty()).collect();
    if !(1..=NODES_MAX).contains(&references.len()) {
        return Err(Failure::from(Invalid::new(
            "nodes",
            &references.len().to_string(),
            format!("are selected; select 1 to {NODES_MAX}"),
        ))
        .into());
    }
    let state = dashboard.api.ledger.state();
    let named = |reference| {
        super::found(&state, reference)
            .map(|id| (id.to_string(), state.node(id).map(|node| node.label()).unwrap_or_default()))
    };
    let mut nodes: Vec<_> = references.into_iter().map(named).collect::<Result<_, _>>()?;
    nodes.sort_by(|one, other| one.1.cmp(&other.1));
    Ok(nodes)
}

fn action(name: &str) -> Result<Action, Problem> {
    Action::named(name).ok_or_else(|| Problem::not_found("there is no such action"))
}

/// `POST /selection`: asks for confirmation, and changes nothing.
pub(in crate::dashboard) async fn form(
    State(dashboard): Shared,
    Form(pairs): Form<Vec<(String, String)>>,
) -> Result<Html<String>, Problem> {
    let values = |name: &'static str| {
        pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    };
    let action = action(values("action").next().unwrap_or_default())?;
    let (ids, names): (Vec<_>, Vec<_>) = selected(&dashboard, values("node"))?.into_iter().unzip();
    let title = format!(
        "{} {} {}",
        action.title(),
        ids.len(),
        if ids.len() == 1 { "node" } else { "nodes" }
    );
    let fields = super::form::fields(&dashboard, action, false).await;
    let main = html! {
        section.panel.narrow {
            h1 { (title) "?" }
            p { (names.join(", ")) }
            @if let Some(consequence) = action.consequence() { p.warning { "On each: " (consequence) } }
            form method="post" action=(format!("/selection/{}", action.name())) {
                input type="hidden" name="command_id" value=(Uuid::new_v4());
                input type="hidden" name="nodes" value=(ids.join(","));
                (fields)
                div.actions { button.primary.danger[action.consequence().is_some()] { (title) } a.button href="/" { "Cancel" } }
            }
        }
    };
    Ok(Html(
        Page { tab: Tab::None, title: &title, live: None, scripts: &[] }
            .with(&dashboard.api, &main)
            .into_string(),
    ))
}

/// `POST /selection/{action}`. A node that refuses does not stop the others.
pub(in crate::dashboard) async fn act(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(name): Path<String>,
    Form(fields): Form<Fields>,
) -> Result<Response, Problem> {
    let (action, nodes) = (action(&name)?, selected(&dashboard, fields.nodes.split(','))?);
    let form_id = fields.command_id.parse().unwrap_or_else(|_| Uuid::new_v4());
    let (count, api, who) = (nodes.len(), &dashboard.api, &who);
    let one = |(id, label): (String, String)| {
        // A form that is sent twice acts once on each node.
        let mut fields = fields.clone();
        fields.command_id = Uuid::new_v5(&form_id, id.as_bytes()).to_string();
        async move {
            send(api, who, id.clone(), action, fields)
                .await
                .err()
                .map(|problem| (id, label, problem))
        }
    };
    let outcomes: Vec<_> = stream::iter(nodes).map(one).buffered(AT_ONCE).collect().await;
    let refused: Vec<_> = outcomes.into_iter().flatten().collect();
    if refused.is_empty() {
        return Ok(Redirect::to("/").into_response());
    }
    let title = format!("{}: {} of {count} refused", action.title(), refused.len());
    let main = html! {
        section.panel.problem role="alert" {
            h1 { (title) }
            ul { @for (id, label, problem) in &refused { li { a href=(format!("/nodes/{id}")) { (label) } ": " (problem.message()) } } }
            p { @if refused.len() < count { "The others accepted it. " } a href="/" { "To the fleet" } }
        }
    };
    let page = Page { tab: Tab::None, title: &title, live: None, scripts: &[] }.with(api, &main);
    Ok((StatusCode::CONFLICT, Html(page.into_string())).into_response())
}
