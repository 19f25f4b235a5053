//! The preview on a confirmation page. The form carries its facts.

use bessemer_access::Who;
use bessemer_domain::RequestError;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Verb;
use bessemer_proto::v1;
use bessemer_wire::preview::{DISK_COLUMNS, disk_rows, summary};
use bessemer_wire::redact;
use futures::{StreamExt, stream};
use maud::{Html, html};

use super::act::{order, with_form_labels};
use super::form::Fields;
use super::verb::Action;
use crate::dashboard::remedies::in_dashboard;
use crate::handlers::api::Api;
use crate::handlers::caller::Requester;

const AT_ONCE: usize = 64;

const FACTS_OF_NO_NODE: &str = "none";

/// For the actions whose fields change the preview.
pub(super) fn button(action: Action) -> Html {
    let has_fields = matches!(
        action,
        Action::ProvideAndDeploy | Action::Provision(Verb::Deploy | Verb::Rebuild | Verb::Service)
    );
    html! { @if has_fields { button name="preview" value="true" formnovalidate { "Update preview" } } }
}

/// With `offers_disks`, the table of a deployment's disks lets the user choose the root disk.
pub(super) async fn section(
    api: &Api,
    who: &Who,
    nodes: &[NodeId],
    action: Action,
    values: &Fields,
    offers_disks: bool,
) -> Html {
    let one = |node| async move {
        (node, Box::pin(preview(api, who, node, action, values.clone())).await)
    };
    let previews: Vec<_> =
        stream::iter(nodes.iter().copied()).map(one).buffered(AT_ONCE).collect().await;
    let mut facts: Vec<_> = previews
        .iter()
        .filter_map(|(_, it)| Some(it.as_ref().ok()?.as_ref()?.facts.as_str()))
        .collect();
    if facts.is_empty()
        && previews.iter().any(|it| it.1.as_ref().is_err_and(RequestError::is_due_to_state))
    {
        // The refusal may end while the page is open, and empty facts would bind nothing.
        facts.push(FACTS_OF_NO_NODE);
    }
    let state = api.ledger.state();
    let deploys = matches!(
        action,
        Action::ProvideAndDeploy | Action::Provision(Verb::Deploy | Verb::Rebuild)
    );
    let choice = (deploys && offers_disks).then_some(values.root_disk.as_str());
    html! {
        @if values.root_disk != values.previewed_disk && !values.preview {
            p.warning role="alert" { "Nothing was done yet. Check the disks for this root disk, and confirm again." }
        }
        input type="hidden" name="facts" value=(facts.join(" "));
        @for (node, preview) in &previews {
            @let name = state.node(*node).map(|node| node.label()).unwrap_or_default();
            @match preview {
                Ok(Some(preview)) => details.preview open[nodes.len() == 1] {
                    summary { "What happens to " (name) }
                    (details(preview, choice))
                },
                Ok(None) => {},
                Err(failure) => p.note {
                    "No preview for " (name) ": " (redact::text(&failure.to_string()))
                    @if let Some(remedy) = failure.remedy().and_then(in_dashboard) { ". " (remedy) }
                },
            }
        }
    }
}

async fn preview(
    api: &Api,
    who: &Who,
    node: NodeId,
    action: Action,
    mut fields: Fields,
) -> Result<Option<v1::OrderPreview>, RequestError> {
    if action.consequence().is_none()
        || (action == Action::Provision(Verb::Service) && fields.step.is_empty())
    {
        return Ok(None);
    }
    // The machine and its disks do not depend on what is still to be typed.
    let lacks_image = fields.image.trim().is_empty() && action != Action::Provision(Verb::Rebuild);
    if lacks_image {
        fields.image = "http://image.invalid/".to_owned();
        fields.checksum = "0".repeat(64);
    }
    fields.rescue_password = "preview".to_owned();
    fields.erase_devices_metadata = true;
    let Some(order) = order(node.to_string(), action, &fields)? else { return Ok(None) };
    let mut preview =
        api.preview_order(&Requester::new(who.clone()), order).await.map_err(with_form_labels)?;
    if lacks_image {
        preview.source.clear();
        preview.digest.clear();
    }
    if preview.is_unverifiable {
        // The page always sends the facts, and has no way to omit them.
        preview.facts = bessemer_domain::order::queries::preview::without_fates(&preview.facts);
    }
    if lacks_image || !fields.preview {
        // The last part binds the image, which is yet to be chosen.
        preview.facts.truncate(preview.facts.rfind('-').unwrap_or_default());
    }
    Ok(Some(preview))
}

/// A hint that names only this disk, by the most lasting of its properties.
fn hint(disk: &v1::Disk, preview: &v1::OrderPreview) -> String {
    fn properties(it: &v1::Disk) -> [(&'static str, &String); 4] {
        [("serial", &it.serial), ("wwn", &it.wwn), ("by_path", &it.by_path), ("name", &it.name)]
    }
    let all = || preview.disks.iter().flat_map(|it| &it.disk).flat_map(properties);
    let is_unique =
        |own: &(_, &String)| !own.1.is_empty() && all().filter(|it| it == own).count() == 1;
    let found = properties(disk).into_iter().find(is_unique);
    found.map(|(key, value)| format!("{key}=s== {value}")).unwrap_or_default()
}

/// `choice` is the chosen root disk, if one can be chosen.
fn details(preview: &v1::OrderPreview, choice: Option<&str>) -> Html {
    let radio = |row: &v1::DiskFate, chosen: &str| {
        let disk = row.disk.clone().unwrap_or_default();
        let value = hint(&disk, preview);
        html! {
            input type="radio" name="root_disk" value=(value) checked[!value.is_empty() && value == chosen]
                disabled[row.fate == "protected" || value.is_empty()]
                aria-label={ "Write the image to " (disk.name) };
        }
    };
    html! {
        dl.facts {
            @for (label, value) in summary(preview) { div { dt { (label) } dd { (value) } } }
        }
        @if !preview.disks.is_empty() {
            div.scroll tabindex="0" { table {
                thead { tr {
                    @if choice.is_some() { th { "Root" } }
                    @for title in DISK_COLUMNS { th { (title) } }
                } }
                tbody { @for (cells, row) in disk_rows(preview).zip(&preview.disks) { tr {
                    @if let Some(chosen) = choice { td { (radio(row, chosen)) } }
                    @for cell in cells { td { (cell) } }
                } } }
            } }
            @if let Some(chosen) = choice {
                input type="hidden" name="previewed_disk" value=(chosen);
                label {
                    input type="radio" name="root_disk" value="" checked[chosen.is_empty()];
                    " Choose the root disk automatically"
                }
            }
        }
    }
}
