//! The form that gives nodes to another project with their systems, and sending it.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{Html as HtmlResponse, IntoResponse, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_domain::node::Node;
use bessemer_domain::{Invalid, RequestError};
use bessemer_proto::{message, v1};
use maud::{Html, html};
use serde::Deserialize;
use uuid::Uuid;

use super::many::selected;
use crate::dashboard::layout::{Page, Tab, input};
use crate::dashboard::problem::Problem;
use crate::dashboard::{Dashboard, Shared};
use crate::handlers::caller::Requester;

/// The name in the choice of actions.
pub(super) const NAME: &str = "hand-over";
pub(super) const TITLE: &str = "Hand over";

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::dashboard) struct Fields {
    command_id: String,
    /// Ids, separated by spaces.
    nodes: String,
    role: Role,
    project: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Role {
    #[default]
    Lessee,
    Owner,
    NoLessee,
}

/// `GET /nodes/{node}/hand-over`
pub(in crate::dashboard) async fn form(
    State(dashboard): Shared,
    Path(node): Path<String>,
) -> Result<HtmlResponse<String>, Problem> {
    let nodes = selected(&dashboard, [node.as_str()].into_iter())?;
    Ok(page(&dashboard, &nodes, &Fields::default(), None))
}

/// `POST /hand-over`
pub(in crate::dashboard) async fn send(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Form(fields): Form<Fields>,
) -> Result<Response, Problem> {
    let nodes = selected(&dashboard, fields.nodes.split(' '))?;
    let project = fields.project.trim();
    let request = message!(v1::HandOverNodesRequest {
        command_id: fields.command_id.clone(),
        nodes: nodes.iter().map(|it| it.id.to_string()).collect(),
        owner: (fields.role == Role::Owner).then(|| project.to_owned()),
        lessee: (fields.role != Role::Owner).then(|| project.to_owned()),
    });
    let handed = if project.is_empty() == (fields.role == Role::NoLessee) {
        dashboard.api.hand_over_nodes(&Requester::new(who), request).await
    } else {
        let reason = "must name the new lessee or owner, and be empty to end a lease";
        Err(RequestError::from(Invalid::new("project", project, reason)))
    };
    let (status, page) = match handed.map_err(Problem::from) {
        Ok(response) => (StatusCode::OK, render(&dashboard, &result(&nodes, &response))),
        Err(problem) => (problem.status(), page(&dashboard, &nodes, &fields, Some(&problem))),
    };
    Ok((status, page).into_response())
}

fn result(nodes: &[Node], response: &v1::HandOverNodesResponse) -> Html {
    html! { section.panel.narrow {
        h1 { "Handed over" }
        @for (node, handed) in nodes.iter().zip(&response.nodes) {
            p { a href=(format!("/nodes/{}", node.id)) { (node.label()) } }
            @for warning in &handed.warnings { div.warning role="alert" { (warning) } }
        }
    } }
}

pub(super) fn page(
    dashboard: &Dashboard,
    nodes: &[Node],
    fields: &Fields,
    problem: Option<&Problem>,
) -> HtmlResponse<String> {
    let ids: Vec<_> = nodes.iter().map(|it| it.id.to_string()).collect();
    let roles = [
        (Role::Lessee, "lessee", "A new lessee"),
        (Role::Owner, "owner", "A new owner"),
        (Role::NoLessee, "no_lessee", "The owner, and end the lease"),
    ];
    let main = html! {
        @if let Some(problem) = problem { (problem.notice()) }
        section.panel.narrow {
            h1 { (TITLE) }
            p {
                "The new project gets all that the old one has: the running system with its data, "
                "its user data, its networks and its allocation. Nothing is erased."
            }
            table {
                thead { tr { th { "Node" } th { "Owner" } th { "Lessee" } } }
                tbody { @for node in nodes {
                    tr { td { (node.label()) } td { (node.spec.owner) } td { (node.spec.lessee) } }
                } }
            }
            form method="post" action="/hand-over" {
                input type="hidden" name="command_id" value=(Uuid::new_v4());
                input type="hidden" name="nodes" value=(ids.join(" "));
                label.field { "Give to" select name="role" { @for (role, value, text) in roles {
                    option value=(value) selected[fields.role == role] { (text) }
                } } }
                (input("Project", "project", &fields.project, ""))
                div.actions { button.primary { (TITLE) } a.button href="/" { "Cancel" } }
            }
        }
    };
    render(dashboard, &main)
}

fn render(dashboard: &Dashboard, main: &Html) -> HtmlResponse<String> {
    let page = Page { tab: Tab::None, title: TITLE, live: None, scripts: &["forms.js"] };
    HtmlResponse(page.with(&dashboard.api, main).into_string())
}
