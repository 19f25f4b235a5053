//! The form with a node's settings, and saving it.

use axum::extract::{Path, State};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use bessemer_access::Who;
use bessemer_domain::RequestError;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::{HardwareType, Node};
use bessemer_proto::v1;
use bessemer_wire::json;
use maud::html;
use serde::Deserialize;
use strum::VariantArray;
use uuid::Uuid;

use crate::dashboard::layout::{Page, Tab, input};
use crate::dashboard::problem::Problem;
use crate::dashboard::{Dashboard, Shared};
use crate::handlers::caller::Requester;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::dashboard) struct Fields {
    command_id: String,
    /// The node's version when the form was rendered.
    version: u64,
    pub(super) name: String,
    pub(super) driver: String,
    address: String,
    username: String,
    password: String,
    pub(super) verify_ca: String,
    pub(super) mac_addresses: String,
    resource_class: String,
    conductor_group: String,
    description: String,
    /// The button that answered the question about a certificate: a value for `verify_ca`.
    pub(super) trust: String,
    /// The certificate to ask about.
    #[serde(skip)]
    pub(super) fingerprint: String,
}

/// The prefix of a hardware type's BMC keys.
fn prefix(driver: &str) -> Option<&'static str> {
    HardwareType::named(driver)?.key_prefix()
}

impl Fields {
    fn of(node: &Node) -> Self {
        let spec = &node.spec;
        let key = |name: &str| {
            let value = prefix(&spec.driver)
                .and_then(|prefix| spec.driver_info.get(&format!("{prefix}_{name}")));
            value
                .map(|value| {
                    value
                        .as_str()
                        .map_or_else(|| value.to_string(), bessemer_wire::redact::without_login)
                })
                .unwrap_or_default()
        };
        Self {
            version: node.version,
            name: node.name.as_ref().map(ToString::to_string).unwrap_or_default(),
            driver: spec.driver.clone(),
            address: key("address"),
            username: key("username"),
            verify_ca: key("verify_ca"),
            resource_class: spec.resource_class.clone(),
            conductor_group: spec.conductor_group.clone(),
            description: spec.description.clone(),
            ..Self::default()
        }
    }

    /// Each field by its path in an update mask.
    fn by_path(&self) -> Vec<(String, &str)> {
        let own = [
            ("name", &self.name),
            ("spec.resource_class", &self.resource_class),
            ("spec.conductor_group", &self.conductor_group),
            ("spec.description", &self.description),
        ];
        let mut all: Vec<_> =
            own.into_iter().map(|(path, value)| (path.to_owned(), value.trim())).collect();
        if let Some(prefix) = prefix(&self.driver) {
            let keys = [
                ("address", self.address.trim()),
                ("username", self.username.trim()),
                ("password", &self.password),
                ("verify_ca", self.verify_ca.trim()),
            ];
            all.extend(
                keys.into_iter()
                    .map(|(key, value)| (format!("spec.driver_info.{prefix}_{key}"), value)),
            );
        }
        all
    }

    pub(super) fn spec(&self) -> v1::NodeSpec {
        let given = self.by_path().into_iter().filter(|(_, value)| !value.is_empty());
        let info: JsonMap = given
            .filter_map(|(path, value)| {
                Some((path.strip_prefix("spec.driver_info.")?.to_owned(), value.into()))
            })
            .collect();
        v1::NodeSpec {
            driver: self.driver.clone(),
            driver_info: Some(json::to_proto(&info)),
            resource_class: self.resource_class.trim().to_owned(),
            conductor_group: self.conductor_group.trim().to_owned(),
            description: self.description.trim().to_owned(),
            ..v1::NodeSpec::default()
        }
    }
}

fn current(dashboard: &Dashboard, reference: &str) -> Result<(String, Fields), RequestError> {
    dashboard.api.ledger.look(|state| {
        let node = state
            .node(super::found(state, reference)?)
            .ok_or_else(|| RequestError::not_found("node", reference))?;
        Ok((node.id.to_string(), Fields::of(node)))
    })
}

/// `GET /nodes/{node}/edit`
pub(in crate::dashboard) async fn form(
    State(dashboard): Shared,
    Path(node): Path<String>,
) -> Result<Response, Problem> {
    let (id, fields) = current(&dashboard, &node)?;
    Ok(page(&dashboard, Some(&id), &fields, None))
}

/// `POST /nodes/{node}/edit`: changes the fields that differ. An empty password keeps the stored
/// one.
pub(in crate::dashboard) async fn save(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(node): Path<String>,
    Form(mut fields): Form<Fields>,
) -> Result<Response, Problem> {
    let (id, old) = current(&dashboard, &node)?;
    fields.driver.clone_from(&old.driver);
    let paths: Vec<_> = fields
        .by_path()
        .into_iter()
        .zip(old.by_path())
        .filter(|(new, old)| new != old)
        .map(|((path, _), _)| path)
        .collect();
    if !paths.is_empty() {
        let request = v1::UpdateNodeRequest {
            command_id: fields.command_id.clone(),
            node: id.clone(),
            version: fields.version,
            name: fields.name.trim().to_owned(),
            spec: Some(fields.spec()),
            update_mask: Some(prost_types::FieldMask { paths }),
        };
        if let Err(failure) = dashboard.api.update_node(&Requester::new(who), request).await {
            // The user has now been told that the node has changed, and may save again.
            fields.version = old.version;
            return Ok(page(&dashboard, Some(&id), &fields, Some(failure.into())));
        }
    }
    Ok(Redirect::to(&format!("/nodes/{id}")).into_response())
}

/// The form of the node with this id, or of a new one. It never holds a password.
pub(super) fn page(
    dashboard: &Dashboard,
    id: Option<&str>,
    fields: &Fields,
    problem: Option<Problem>,
) -> Response {
    let (title, action, back) = match id {
        Some(id) => ("Edit the node", format!("/nodes/{id}/edit"), format!("/nodes/{id}")),
        None => ("Enroll a node", "/enroll".to_owned(), "/".to_owned()),
    };
    let certificate_note = match id {
        Some(_) => "sha256:FINGERPRINT pins it; empty uses the conductor's CAs",
        None => "leave it empty to see the BMC's certificate, and pin it",
    };
    let main = html! {
        @if let Some(problem) = &problem { (problem.notice()) }
        section.panel.narrow {
            h1 { (title) }
            form method="post" action=(action) {
                input type="hidden" name="command_id" value=(Uuid::new_v4());
                input type="hidden" name="version" value=(fields.version);
                (input("Name", "name", &fields.name, ""))
                @if id.is_none() {
                    label.field { "Hardware type" select name="driver" { @for driver in HardwareType::VARIANTS.iter().map(|it| it.into_str()) { option selected[fields.driver == driver] { (driver) } } } }
                    (input("MAC addresses", "mac_addresses", &fields.mac_addresses, "separated by spaces; read from a Redfish BMC if empty"))
                }
                @if id.is_none() || prefix(&fields.driver).is_some() {
                    (input("BMC address", "address", &fields.address, ""))
                    div.pair {
                        (input("BMC user name", "username", &fields.username, ""))
                        label.field { "BMC password" input type="password" name="password" autocomplete="new-password"; @if id.is_some() { span.note { "empty keeps the stored one" } } }
                    }
                    @if fields.driver != HardwareType::Ipmi.into_str() { (input("Redfish certificate", "verify_ca", &fields.verify_ca, certificate_note)) }
                }
                div.pair {
                    (input("Resource class", "resource_class", &fields.resource_class, ""))
                    (input("Conductor group", "conductor_group", &fields.conductor_group, ""))
                }
                label.field { "Description" textarea name="description" rows="2" { (fields.description) } }
                @if !fields.fingerprint.is_empty() {
                    div.warning role="alert" {
                        p { "The BMC presents this certificate. Compare it with the one in the BMC's own interface. The password has not been sent yet." }
                        p { code.fingerprint { (fields.fingerprint) } }
                        noscript { p { "Enter the password again." } }
                    }
                }
                div.actions {
                    @if fields.fingerprint.is_empty() {
                        button.primary { (if id.is_some() { "Save" } else { "Enroll and verify" }) }
                    } @else {
                        button.primary name="trust" value=(fields.fingerprint) { "Pin and enroll" }
                        button name="trust" value="true" { "Use the conductor's CAs" }
                    }
                    a.button href=(back) { "Cancel" }
                }
            }
        }
    };
    let page = Html(
        Page { tab: Tab::None, title, live: None, scripts: &["forms.js"] }
            .with(&dashboard.api, &main)
            .into_string(),
    );
    (problem.map_or(axum::http::StatusCode::OK, |it| it.status()), page).into_response()
}
