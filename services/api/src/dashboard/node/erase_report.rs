//! The page with a node's erase report.

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::response::Html as HtmlResponse;
use bessemer_access::Who;
use bessemer_domain::RequestError;
use bessemer_proto::{message, v1};
use bessemer_wire::erasure;
use maud::{Html, html};

use crate::dashboard::Shared;
use crate::dashboard::layout::{Page, Tab};
use crate::dashboard::problem::Problem;
use crate::handlers::caller::Requester;

#[derive(serde::Deserialize)]
pub(crate) struct Selection {
    #[serde(default)]
    revision: u64,
}

/// `GET /nodes/{node}/erase-report`
pub(crate) async fn page(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(node): Path<String>,
    Query(Selection { revision }): Query<Selection>,
) -> Result<HtmlResponse<String>, Problem> {
    let has_none = revision == 0
        && dashboard.api.ledger.look(|state| {
            Ok::<_, RequestError>(state.last_erasure(super::found(state, &node)?).is_none())
        })?;
    let main = if has_none {
        html! { h1 { "Erase report" } p { "No erasure of this node has been recorded." } }
    } else {
        let request = message!(v1::GetEraseReportRequest { node, revision });
        content(&dashboard.api.get_erase_report(&Requester::new(who), request).await?)
    };
    let page = Page { tab: Tab::None, title: "Erase report", live: None, scripts: &[] };
    Ok(HtmlResponse(page.with(&dashboard.api, &main).into_string()))
}

fn content(report: &v1::NodeEraseReport) -> Html {
    html! {
        div.head {
            h1 { "Erase report" }
            a href=(format!("/nodes/{}", report.node_id)) { (report.node_name) }
            @if report.previous_revision > 0 {
                a href=(format!("?revision={}", report.previous_revision)) { "Previous report" }
            }
        }
        section.panel {
            (list(&erasure::summary(report)))
            p.note {
                "To check that the record is unchanged, pass the value of Event to "
                code { "bessemer event verify --against" } "."
            }
        }
        div.columns {
            @for medium in &report.media {
                section.panel.problem[medium.outcome == "failed"] {
                    h2 { (medium.device) }
                    (list(&erasure::details(medium)))
                }
            }
        }
    }
}

fn list(fields: &[(&str, String)]) -> Html {
    html! {
        dl.facts { @for (label, value) in fields { div { dt { (label) } dd { (value) } } } }
    }
}
