//! The preview on a confirmation page. The form carries its facts.

use bessemer_access::Who;
use bessemer_domain::FeatureLevel;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::node::Verb;
use bessemer_proto::v1;
use bessemer_wire::preview::{DISK_COLUMNS, disk_rows, summary};
use bessemer_wire::{ApiError, redact};
use futures::{StreamExt, stream};
use maud::{Markup, html};

use super::act::{order, with_form_labels};
use super::form::Fields;
use super::verb::Action;
use crate::dashboard::remedies::in_dashboard;
use crate::operations::api::Api;
use crate::operations::caller::Requester;

const AT_ONCE: usize = 64;

const FACTS_OF_NO_NODE: &str = "none";

/// For the actions whose fields change the preview.
pub(super) fn button(action: Action) -> Markup {
    let has_fields = matches!(
        action,
        Action::ProvideAndDeploy | Action::Provision(Verb::Deploy | Verb::Rebuild | Verb::Service)
    );
    html! { @if has_fields { button name="preview" value="true" { "Update preview" } } }
}

pub(super) async fn section(
    api: &Api,
    who: &Who,
    nodes: &[NodeId],
    action: Action,
    values: &Fields,
) -> Markup {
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
        && previews.iter().any(|it| it.1.as_ref().is_err_and(|it| it.rejection().is_some()))
    {
        // The refusal may end while the page is open, and empty facts would bind nothing.
        facts.push(FACTS_OF_NO_NODE);
    }
    let state = api.ledger.state();
    html! {
        @if state.feature_level() >= FeatureLevel::BINDS_ORDERS {
            input type="hidden" name="facts" value=(facts.join(" "));
        }
        @for (node, preview) in &previews {
            @let name = state.node(*node).map(|node| node.label()).unwrap_or_default();
            @match preview {
                Ok(Some(preview)) => details.preview open[nodes.len() == 1] {
                    summary { "What happens to " (name) }
                    (details(preview))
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
) -> Result<Option<v1::OrderPreview>, ApiError> {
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
        preview.facts = bessemer_domain::queries::preview::without_fates(&preview.facts);
    }
    if lacks_image || !fields.preview {
        // The last part binds the image, which is yet to be chosen.
        preview.facts.truncate(preview.facts.rfind('-').unwrap_or_default());
    }
    Ok(Some(preview))
}

fn details(preview: &v1::OrderPreview) -> Markup {
    html! {
        dl.facts {
            @for (label, value) in summary(preview) { div { dt { (label) } dd { (value) } } }
        }
        @if !preview.disks.is_empty() {
            table {
                thead { tr { @for title in DISK_COLUMNS { th { (title) } } } }
                tbody {
                    @for row in disk_rows(preview) { tr { @for cell in row { td { (cell) } } } }
                }
            }
        }
    }
}
