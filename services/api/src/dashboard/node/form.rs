//! The page that confirms an action and asks for its parameters.

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Html as HtmlResponse;
use bessemer_access::Who;
use bessemer_domain::node::Verb;
use bessemer_wire::ssh_key;
use maud::{Html, html};
use serde::Deserialize;
use uuid::Uuid;

use super::verb::Action;
use super::{NodeData, found, known, panels, preview};
use crate::dashboard::image::prepared_names;
use crate::dashboard::layout::{Page, Tab, input};
use crate::dashboard::problem::Problem;
use crate::dashboard::{Dashboard, Shared};

/// The union of all forms' fields. Fields that a form lacks are empty.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::dashboard) struct Fields {
    pub(super) command_id: String,
    /// The ids of the selected nodes, separated by commas.
    pub(super) nodes: String,
    /// Limits the action to the nodes whose failed operation it repeats.
    pub(super) retry: bool,
    pub(super) ssh_key: String,
    pub(super) wait_for_boot: bool,
    pub(super) kexec: bool,
    pub(super) reason: String,
    pub(super) image: String,
    pub(super) checksum: String,
    pub(super) image_type: String,
    pub(super) disk_format: String,
    pub(super) hostname: String,
    pub(super) user_data: String,
    pub(super) erase_devices_metadata: bool,
    pub(super) erase_devices: bool,
    pub(super) rescue_password: String,
    pub(super) step: String,
    /// The facts of the previews that the page showed, separated by spaces.
    pub(super) facts: String,
    /// Whether the form asks only for a new preview.
    pub(super) preview: bool,
    /// A root device hint as `KEY=VALUE`; empty leaves the choice to the node's own rules.
    pub(super) root_disk: String,
    /// The value of `root_disk` for which the page showed its preview.
    pub(super) previewed_disk: String,
    pub(super) reset_config_drive: bool,
    pub(super) reset_root_disk: bool,
    /// Whether a selection's action also applies to the nodes that it would skip, such as allocated ones.
    pub(super) include_skipped: bool,
    /// Whether the order is refused for a node that has been allocated since the page was shown.
    #[serde(skip)]
    pub(super) needs_unallocated: bool,
}

/// `GET /nodes/{node}/{action}`
pub(in crate::dashboard) async fn form(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path((reference, action)): Path<(String, String)>,
) -> Result<HtmlResponse<String>, Problem> {
    let action = Action::named(&action).ok_or_else(|| Problem::not_found("unknown action"))?;
    page(&dashboard, &who, &reference, action, &Fields::default(), None).await
}

/// The form with these values, below the reason why they were refused.
pub(super) async fn page(
    dashboard: &Dashboard,
    who: &Who,
    reference: &str,
    action: Action,
    values: &Fields,
    problem: Option<&Problem>,
) -> Result<HtmlResponse<String>, Problem> {
    let id = dashboard.api.ledger.look(|state| found(state, reference))?;
    let known = known(dashboard, id)?;
    let fields = fields(dashboard, action, values, true).await;
    let preview = preview::section(&dashboard.api, who, &[id], action, values, true).await;
    let fields = html! { (preview) (fields) };
    let title = format!("{} {}", action.title(), known.label());
    let page = Page { tab: Tab::None, title: &title, live: None, scripts: &["forms.js"] };
    let main = html! {
        @if let Some(problem) = problem { (problem.notice()) }
        (confirmation(&known, action, &fields))
    };
    Ok(HtmlResponse(page.with(&dashboard.api, &main).into_string()))
}

fn confirmation(known: &NodeData, action: Action, fields: &Html) -> Html {
    let id = known.metadata().id;
    let label = known.label();
    html! {
        section.panel.narrow {
            h1 { (action.title()) " " (label) "?" }
            (panels::short(known))
            @if let Some(consequence) = action.consequence() { p.warning { (consequence) } }
            form method="post" action=(format!("/nodes/{id}/{}", action.name())) {
                // Makes a double click or a reload idempotent.
                input type="hidden" name="command_id" value=(Uuid::new_v4());
                (fields)
                div.actions {
                    button class=(if action.consequence().is_some() { "primary danger" } else { "primary" }) type="submit" { (action.title()) " " (label) }
                    (preview::button(action))
                    a.button href=(format!("/nodes/{id}")) { "Cancel" }
                }
            }
        }
    }
}

/// `is_single` is false for a selection, whose nodes cannot share a host name.
pub(super) async fn fields(
    dashboard: &Dashboard,
    action: Action,
    values: &Fields,
    is_single: bool,
) -> Html {
    match action {
        Action::Provision(Verb::Adopt) => deployment(dashboard, values, true, is_single).await,
        Action::Provision(Verb::Deploy | Verb::Rebuild) | Action::ProvideAndDeploy => html! {
            @let needs_image = action != Action::Provision(Verb::Rebuild);
            (deployment(dashboard, values, needs_image, is_single).await)
            @if !needs_image {
                label {
                    input type="checkbox" name="reset_config_drive" value="true"
                        checked[values.reset_config_drive];
                    " Drop the previous keys and user data"
                }
                label {
                    input type="checkbox" name="reset_root_disk" value="true"
                        checked[values.reset_root_disk];
                    " Choose the root disk again"
                }
            }
            label { input type="checkbox" name="wait_for_boot" value="true" checked[values.wait_for_boot]; " Fail unless the system reports in (it has at least 30 minutes)" }
            label {
                input type="checkbox" name="kexec" value="true" checked[values.kexec];
                " Start the system by kexec, without a firmware boot (needs cloud-init and a config drive)"
            }
        },
        Action::Provision(Verb::Clean) => html! {
            fieldset {
                legend { "Steps" }
                label { input type="checkbox" name="erase_devices_metadata" value="true" checked; " erase_devices_metadata: partition tables and signatures" }
                label { input type="checkbox" name="erase_devices" value="true" checked[values.erase_devices]; " erase_devices: overwrite the disks, which takes hours" }
            }
        },
        Action::Provision(Verb::Rescue) => html! {
            label.field { "Password" input type="password" name="rescue_password" required maxlength="255" autocomplete="new-password"; span.note { "of user rescue; it is stored as a hash, until the machine has it" } }
        },
        Action::Provision(Verb::Service) => html! {
            label.field { "Step" input name="step" value=(values.step) required list="steps" autocomplete="off" spellcheck="false"; span.note { "a universal step, or one of the agent's plug-ins that needs no arguments" } }
            datalist #steps { @for step in ["reboot", "power_off", "power_on", "hold"] { option value=(step) {} } }
        },
        Action::Maintain => html! {
            label.field { "Reason" input name="reason" value=(values.reason) maxlength="255" autocomplete="off"; }
        },
        _ => html! {},
    }
}

async fn deployment(
    dashboard: &Dashboard,
    values: &Fields,
    is_required: bool,
    is_single: bool,
) -> Html {
    let prepared = prepared_names(dashboard).await;
    let note = if is_required {
        "URL, or the name of a prepared image"
    } else {
        "URL, or the name of a prepared image; empty fields keep what was deployed"
    };
    html! {
        label.field hidden {
            "Operating system"
            select #system { option value="" { "Another image" } }
        }
        label.field {
            "Image"
            input name="image" value=(values.image) required[is_required] list="images"
                autocomplete="off" spellcheck="false";
            span.note { (note) }
        }
        datalist #images { @for name in &prepared { option value=(name) {} } }
        (input("Checksum", "checksum", &values.checksum,
            "SHA-256 or SHA-512, or the URL of a checksum file; a prepared image has its own"))
        div.pair {
            label.field { "Image type" select name="image_type" {
                option value="" { "whole-disk" }
                option selected[values.image_type == "partition"] { "partition" }
            } }
            label.field { "Disk format" select name="disk_format" {
                option value="" { "detect automatically" }
                @for format in ["raw", "qcow2", "vmdk", "vhd", "vhdx", "vdi"] {
                    option selected[values.disk_format == format] { (format) }
                }
            } }
        }
        @if is_single { (input("Host name", "hostname", &values.hostname, "default: the node's")) }
        label.field {
            "SSH public keys"
            textarea name="ssh_key" rows="2" spellcheck="false" {
                @if !ssh_key::is_private(&values.ssh_key) { (values.ssh_key) }
            }
            span.note { "one on each line, for the image's default user" }
        }
        label hidden { input #remember-keys type="checkbox"; " Save these keys in this browser" }
        label.field {
            "User data"
            textarea name="user_data" rows="5" spellcheck="false" { (values.user_data) }
            span.note { "for cloud-init, on the config drive" }
        }
    }
}
