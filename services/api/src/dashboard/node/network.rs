//! A node's switch ports: the panel on its page, and the forms that change them.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{Html as HtmlResponse, IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_domain::RequestError;
use bessemer_domain::model::JsonMap;
use bessemer_domain::network::port::Port;
use bessemer_domain::network::{Backend, SWITCHPORT, Switchport};
use bessemer_domain::node::implementations;
use bessemer_proto::v1;
use bessemer_wire::{json, network};
use maud::{Html, html};
use prost_types::FieldMask;
use serde::Deserialize;
use uuid::Uuid;

use super::{NodeData, panels};
use crate::dashboard::layout::{Page, Tab, code, facts, input, text};
use crate::dashboard::problem::Problem;
use crate::dashboard::{Dashboard, Shared};
use crate::handlers::caller::Requester;

const LINK_KEYS: [&str; 3] = ["switch_id", "port_id", "switch_info"];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    #[default]
    Interface,
    Port,
    Attach,
    Detach,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::dashboard) struct Fields {
    command_id: String,
    change: Change,
    /// The version of the node or port when the form was rendered.
    version: u64,
    interface: String,
    port: String,
    switch_id: String,
    port_id: String,
    switch_info: String,
    switchport: String,
    vif: String,
}

impl Fields {
    fn of(port: &Port) -> Self {
        let link = |key| port.spec.local_link_connection.get(key).and_then(|it| it.as_str());
        let [switch_id, port_id, switch_info] =
            LINK_KEYS.map(|key| link(key).unwrap_or_default().to_owned());
        let switchport = Switchport::of(&port.spec).ok().flatten();
        let switchport = switchport.map(|it| it.to_string()).unwrap_or_default();
        Self { switch_id, port_id, switch_info, switchport, ..Self::default() }
    }
}

pub(super) fn panel(known: &NodeData) -> Html {
    let Some(status) = known.status().network else { return html! {} };
    html! {
        section.panel {
            h2 { "Network" }
            (facts(vec![
                ("Interface", text(interface(known))),
                ("Ports are on", text(&network::summary(&status))),
                ("Settings", html! { @for binding in &status.bindings { div { (code(binding)) } } }),
                ("VIFs", html! { @for vif in &status.vifs { div { (code(&vif.id)) } } }),
            ]))
        }
    }
}

fn interface(known: &NodeData) -> &str {
    let chosen = known.node.spec.as_ref().and_then(|spec| spec.interfaces.get("network"));
    chosen.map_or("noop", String::as_str)
}

/// `GET /nodes/{node}/network`
pub(in crate::dashboard) async fn form(
    State(dashboard): Shared,
    Path(node): Path<String>,
) -> Result<Response, Problem> {
    page(&dashboard, &node, &Fields::default(), None)
}

/// `POST /nodes/{node}/network`
pub(in crate::dashboard) async fn save(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(node): Path<String>,
    Form(fields): Form<Fields>,
) -> Result<Response, Problem> {
    let id = dashboard.api.ledger.look(|state| super::found(state, &node))?.to_string();
    match Box::pin(apply(&dashboard, &Requester::new(who), id.clone(), &fields)).await {
        Ok(()) => Ok(Redirect::to(&format!("/nodes/{id}/network")).into_response()),
        Err(failure) => page(&dashboard, &id, &fields, Some(failure.into())),
    }
}

async fn apply(
    dashboard: &Dashboard,
    requester: &Requester,
    node: String,
    fields: &Fields,
) -> Result<(), RequestError> {
    let api = &dashboard.api;
    let command_id = fields.command_id.clone();
    match fields.change {
        Change::Interface => {
            let interfaces = [("network".to_owned(), fields.interface.clone())].into();
            let request = v1::UpdateNodeRequest {
                command_id,
                node,
                version: fields.version,
                spec: Some(v1::NodeSpec { interfaces, ..Default::default() }),
                update_mask: Some(FieldMask { paths: vec!["spec.interfaces.network".to_owned()] }),
                ..Default::default()
            };
            api.update_node(requester, request).await.map(drop)
        }
        Change::Port => {
            let find = |state: &bessemer_domain::State| {
                crate::handlers::resource::find(state.ports(), &fields.port).cloned()
            };
            let request = port_update(&api.ledger.look(find)?, fields)?;
            api.update_port(requester, request).await.map(drop)
        }
        Change::Attach => {
            let mut request = v1::AttachVifRequest::default();
            (request.command_id, request.node) = (command_id, node);
            fields.vif.trim().clone_into(&mut request.vif);
            api.attach_vif(requester, request).await.map(drop)
        }
        Change::Detach => {
            let mut request = v1::DetachVifRequest::default();
            (request.command_id, request.node) = (command_id, node);
            request.vif.clone_from(&fields.vif);
            api.detach_vif(requester, request).await.map(drop)
        }
    }
}

/// Keeps the keys of the link that the form does not have, and an untouched `switchport`.
fn port_update(port: &Port, fields: &Fields) -> Result<v1::UpdatePortRequest, RequestError> {
    let mut link = port.spec.local_link_connection.to_object();
    let values = [&fields.switch_id, &fields.port_id, &fields.switch_info];
    for (key, value) in LINK_KEYS.into_iter().zip(values) {
        match value.trim() {
            "" => link.remove(key),
            value => link.insert(key.to_owned(), value.into()),
        };
    }
    let mut paths = vec!["spec.local_link_connection".to_owned()];
    let mut extra = JsonMap::new();
    let switchport = fields.switchport.trim();
    if switchport != Fields::of(port).switchport {
        paths.push(format!("spec.extra.{SWITCHPORT}"));
        if !switchport.is_empty() {
            extra.insert(
                SWITCHPORT.to_owned(),
                serde_json::json!(switchport.parse::<Switchport>()?),
            );
        }
    }
    Ok(v1::UpdatePortRequest {
        command_id: fields.command_id.clone(),
        port: port.id.to_string(),
        version: fields.version,
        spec: Some(v1::PortSpec {
            local_link_connection: Some(json::to_proto(&link)),
            extra: Some(json::to_proto(&extra)),
            ..Default::default()
        }),
        update_mask: Some(FieldMask { paths }),
    })
}

/// The forms. `sent` has the values of one that was refused.
fn page(
    dashboard: &Dashboard,
    reference: &str,
    sent: &Fields,
    problem: Option<Problem>,
) -> Result<Response, Problem> {
    let id = dashboard.api.ledger.look(|state| super::found(state, reference))?;
    let known = super::known(dashboard, id)?;
    let ports: Vec<_> = dashboard.api.ledger.look(|state| state.ports().of(id).cloned().collect());
    let driver = known.node.spec.as_ref().map_or("", |spec| &spec.driver);
    let has_vifs = Backend::named(interface(&known)).is_some_and(Backend::has_vifs);
    let form = |change: &str, version: u64, button: &str, content: Html| {
        html! {
            form method="post" action=(format!("/nodes/{id}/network")) {
                input type="hidden" name="command_id" value=(Uuid::new_v4());
                input type="hidden" name="change" value=(change);
                input type="hidden" name="version" value=(version);
                (content)
                div.actions { button { (button) } }
            }
        }
    };
    let main = html! {
        @if let Some(problem) = &problem { (problem.notice()) }
        section.panel.narrow {
            h1 { "Network of " a href=(format!("/nodes/{id}")) { (known.label()) } }
            (panels::short(&known))
            p.note { "On a deployed node, a new VLAN or VIF takes effect at once." }
            (form("interface", known.node.version, "Save the interface", html! {
                label.field {
                    "Network interface"
                    select name="interface" {
                        @for name in implementations(driver, "network") {
                            option selected[name == interface(&known)] { (name) }
                        }
                    }
                }
            }))
            @for port in &ports {
                @let stored = Fields::of(port);
                @let values = if sent.port == port.id.to_string() { sent } else { &stored };
                h2 { "Port " (port.spec.address) }
                (form("port", port.version, "Save the port", port_fields(port, values, has_vifs)))
            }
            @if has_vifs {
                h2 { "VIFs" }
                @for vif in known.status().network.unwrap_or_default().vifs {
                    (form("detach", 0, "Detach", html! {
                        input type="hidden" name="vif" value=(vif.id);
                        p { (code(&vif.id)) }
                    }))
                }
                (form("attach", 0, "Attach", input("Neutron port", "vif", &sent.vif, "its UUID")))
            }
        }
    };
    let page = Page { tab: Tab::None, title: "Network", live: None, scripts: &["forms.js"] };
    let page = HtmlResponse(page.with(&dashboard.api, &main).into_string());
    Ok((problem.map_or(StatusCode::OK, |it| it.status()), page).into_response())
}

fn port_fields(port: &Port, values: &Fields, has_vifs: bool) -> Html {
    html! {
        input type="hidden" name="port" value=(port.id);
        div.pair {
            (input("Switch", "switch_id", &values.switch_id, "its MAC address"))
            (input("Switch port", "port_id", &values.port_id, "such as Ethernet7"))
        }
        (input("Switch name", "switch_info", &values.switch_info, ""))
        @if has_vifs {
            input type="hidden" name="switchport" value=(values.switchport);
        } @else {
            (input("Tenant's VLAN", "switchport", &values.switchport, "such as access/native_vlan=100"))
        }
    }
}
