//! A node's page: status, history and actions.

mod act;
pub(super) mod edit;
pub(super) mod enroll;
pub(super) mod erase_report;
mod form;
pub(super) mod hand_over;
mod health;
mod history;
pub(super) mod logs;
pub(super) mod many;
pub(super) mod network;
mod operations;
mod panels;
mod preview;
pub(super) mod retry;
mod verb;
mod waterfall;

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{Html, IntoResponse, Response};
use bessemer_access::{Role, Who};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::order::operation::Operation;
use bessemer_domain::{RequestError, State as ClusterState, Subject};
use bessemer_ledger::StoredEvent;
use bessemer_proto::v1;
use futures::FutureExt;
use maud::html;

use super::layout::{self, Page, Section, Tab};
use super::problem::Problem;
use super::{Dashboard, Shared, live as stream};
use crate::handlers::event::filter;
use crate::handlers::ledger_error;
use crate::handlers::redaction::Clearance;
use crate::handlers::reference::NodeReference;

pub(super) use act::act;
pub(super) use form::form;

/// How many of the node's newest events the page uses. A deployment has about thirty.
const EVENTS_SHOWN: u64 = 200;

/// Conductors report progress three times a second.
const POLL_PERIOD: Duration = Duration::from_millis(400);

/// The data from which a node's page is rendered.
struct NodeData {
    node: v1::Node,
    ports: Vec<String>,
    /// Newest first.
    operations: Vec<Operation>,
    /// The most recent events, oldest first.
    events: Vec<StoredEvent>,
}

/// `GET /nodes/{node}`
pub(super) async fn page(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(reference): Path<String>,
) -> Result<Html<String>, Problem> {
    let id = dashboard.api.ledger.look(|state| found(state, &reference))?;
    let health = health::Reader::new(&who, id).read(&dashboard).await;
    page_with(&dashboard, &who, &reference, health.as_ref())
}

/// `GET /nodes/{node}/live`
pub(super) async fn live(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(reference): Path<String>,
) -> Result<Response, Problem> {
    let id = dashboard.api.ledger.look(|state| found(state, &reference))?;
    let (shared, may_act) = (Arc::clone(&dashboard), may_act(&who));
    let health = Arc::new(health::Reader::new(&who, id));
    let render = Box::new(move || {
        let (dashboard, health) = (Arc::clone(&shared), Arc::clone(&health));
        let sections = async move {
            let health = health.read(&dashboard).await;
            match known(&dashboard, id) {
                Ok(known) => sections(&known, may_act, health.as_ref()),
                Err(problem) => {
                    vec![Section::new("head", html! { p.chip.failed { (problem.message()) } })]
                }
            }
        };
        sections.boxed()
    });
    Ok(stream::sections(&dashboard, POLL_PERIOD, render).into_response())
}

fn page_with(
    dashboard: &Dashboard,
    who: &Who,
    reference: &str,
    health: Option<&v1::NodeHealth>,
) -> Result<Html<String>, Problem> {
    let id = dashboard.api.ledger.look(|state| found(state, reference))?;
    let known = known(dashboard, id)?;
    let live = format!("/nodes/{id}/live");
    let title = known.label().to_owned();
    let page = Page { tab: Tab::None, title: &title, live: Some(&live), scripts: &[] };
    let main = html! {
        @for section in sections(&known, may_act(who), health) { (layout::placed(&section)) }
    };
    Ok(Html(page.with(&dashboard.api, &main).into_string()))
}

fn found(state: &ClusterState, reference: &str) -> Result<NodeId, RequestError> {
    let reference: NodeReference = reference.parse()?;
    Ok(reference.find(state)?.id)
}

fn known(dashboard: &Dashboard, id: NodeId) -> Result<NodeData, Problem> {
    let api = &dashboard.api;
    let (node, ports, version) = api.ledger.look(|state| {
        let node =
            state.node(id).ok_or_else(|| RequestError::not_found("node", &id.to_string()))?;
        let ports = state.ports().of(id).map(|port| port.spec.address.to_string()).collect();
        Ok::<_, RequestError>((api.node_message(state, node), ports, node.version))
    })?;
    let subject = Subject::Node(id);
    let (mut after, mut events) = (version.saturating_sub(EVENTS_SHOWN), Vec::new());
    while after < version {
        let batch = api.ledger.subject_events_after(&subject, after, EVENTS_SHOWN as usize);
        let batch = batch.map_err(ledger_error::loading)?;
        let Some(last) = batch.last() else { break };
        after = filter::record(last)?.sequence;
        events.extend(batch);
    }
    let operations = api.ledger.look(|state| {
        state.operations().of(id).rev().take(operations::SHOWN_MAX).cloned().collect()
    });
    Ok(NodeData { node: Clearance::Redacted.message(node)?, ports, operations, events })
}

impl NodeData {
    fn metadata(&self) -> v1::Metadata {
        self.node.metadata.clone().unwrap_or_default()
    }

    fn status(&self) -> v1::NodeStatus {
        self.node.status.clone().unwrap_or_default()
    }

    /// The name, or the id of a node without one.
    fn label(&self) -> &str {
        match &self.node.metadata {
            Some(metadata) if metadata.name.is_empty() => &metadata.id,
            Some(metadata) => &metadata.name,
            None => "",
        }
    }
}

/// Whether the user is offered actions that make changes.
pub(super) fn may_act(who: &Who) -> bool {
    match who {
        Who::Unasked(_) => true,
        Who::Nobody => false,
        Who::Known(identity) => matches!(identity.role, Role::Admin | Role::Operator),
    }
}

fn sections(known: &NodeData, may_act: bool, health: Option<&v1::NodeHealth>) -> Vec<Section> {
    let events = history::read(&known.events);
    vec![
        Section::new("head", panels::head(known, may_act)),
        Section::new("waiting", panels::waiting(known)),
        Section::new("waterfall", waterfall::waterfall(&events)),
        Section::new("operations", operations::panel(&known.operations, may_act)),
        Section::new("facts", panels::facts(known)),
        Section::new("health", health.map(health::panels).unwrap_or_default()),
        Section::new("history", history::history(&events, known)),
    ]
}
