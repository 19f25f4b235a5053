//! The findings of `bessemer doctor`.

use axum::Extension;
use axum::extract::State;
use axum::response::Html as HtmlResponse;
use bessemer_access::Who;
use bessemer_proto::v1;
use maud::{Html, html};

use super::Shared;
use super::layout::{Page, Tab, chip, with_code};
use super::phase::Phase;
use super::problem::Problem;
use crate::handlers::caller::Requester;

/// `GET /doctor`
pub(super) async fn page(
    State(dashboard): Shared,
    Extension(who): Extension<Who>,
) -> Result<HtmlResponse<String>, Problem> {
    let request = v1::GetDiagnosisRequest::default();
    let findings =
        Box::pin(dashboard.api.get_diagnosis(&Requester::new(who), request)).await?.findings;
    let severities = [
        ("problem", Phase::Failed),
        ("warning", Phase::Busy),
        ("unknown", Phase::Idle),
        ("ok", Phase::Active),
    ];
    let main = html! {
        div.head { h1 { "Doctor" } a.button href="/doctor" { "Check again" } }
        section.panel aria-label="Findings" { div.scroll tabindex="0" { table.findings {
            thead { tr { th { "Result" } th { "About" } th { "Finding" } th { "What to do" } } }
            tbody {
                @for (severity, phase) in severities {
                    @for finding in findings.iter().filter(|it| it.severity == severity) {
                        (row(finding, phase))
                    }
                }
            }
        } } }
    };
    let page = Page { tab: Tab::Doctor, title: "Doctor", live: None, scripts: &[] };
    Ok(HtmlResponse(page.with(&dashboard.api, &main).into_string()))
}

fn row(finding: &v1::Finding, phase: Phase) -> Html {
    html! {
        tr {
            td { (chip(phase, &finding.severity)) }
            td { (finding.about) }
            td { (with_code(&finding.message)) }
            td {
                @if finding.about == "nodes" && phase != Phase::Active {
                    div { a href="/?state=attention" { "Nodes that need attention" } }
                }
                (with_code(&finding.advice))
            }
        }
    }
}
