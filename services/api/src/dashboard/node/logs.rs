//! The page with the log of a node's operation.

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::response::Html;
use bessemer_access::Who;
use bessemer_proto::{message, v1};
use bessemer_wire::logs::{SOURCES, to_text};
use maud::html;

use crate::dashboard::Shared;
use crate::dashboard::layout::{Page, Tab};
use crate::dashboard::problem::Problem;
use crate::handlers::caller::Requester;

#[derive(serde::Deserialize, Default)]
#[serde(default)]
pub(crate) struct Selection {
    operation: String,
    source: String,
}

/// `GET /nodes/{node}/logs`
pub(crate) async fn page(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
    Path(node): Path<String>,
    Query(Selection { operation, source }): Query<Selection>,
) -> Result<Html<String>, Problem> {
    let request = message!(v1::GetNodeLogsRequest { node, operation });
    let logs = dashboard.api.get_node_logs(&Requester::new(who), request).await?;
    let text = to_text(logs.lines.iter().filter(|it| source.is_empty() || it.source == source));
    let link = |source: &str| format!("?operation={}&source={source}", logs.operation);
    let main = html! {
        div.head {
            h1 { "Logs" }
            a href=(format!("/nodes/{}", logs.node_id)) { "Node" }
            @if !logs.operation.is_empty() { span.note { "operation " (logs.operation) } }
            @if logs.is_running { span.chip.busy { "running; reload for more" } }
            a href=(link("")) { "all" }
            @for source in SOURCES { a href=(link(source)) { (source) } }
        }
        @for missing in &logs.missing { p.note { "Lines may be missing from conductor " (missing) } }
        @if text.is_empty() { p { "No conductor has such lines." } } @else { pre.log { (text) } }
    };
    let page = Page { tab: Tab::None, title: "Logs", live: None, scripts: &[] };
    Ok(Html(page.with(&dashboard.api, &main).into_string()))
}
