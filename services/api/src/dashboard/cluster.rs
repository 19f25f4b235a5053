//! The cluster itself: members, conductors, image caches.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{Html as HtmlResponse, Response};
use bessemer_ledger::{MemberStatus, Status};
use bessemer_proto::v1;
use bessemer_wire::quantity;
use futures::FutureExt;
use maud::{Html, html};

use super::layout::{self, Page, Section, Tab, code, facts, text};
use super::{Dashboard, Shared, live as stream};
use crate::upstream::image_caches::CacheContents;

const POLL_PERIOD: Duration = Duration::from_secs(2);

/// `GET /cluster`
pub(super) async fn page(State(dashboard): Shared) -> HtmlResponse<String> {
    let sections = sections(&dashboard).await;
    let page = Page { tab: Tab::Cluster, title: "Site", live: Some("/cluster/live"), scripts: &[] };
    HtmlResponse(page.of(&dashboard.api, &sections).into_string())
}

/// `GET /cluster/live`
pub(super) async fn live(State(dashboard): Shared) -> Response {
    let shared = Arc::clone(&dashboard);
    let render = move || {
        let dashboard = Arc::clone(&shared);
        async move { sections(&dashboard).await }.boxed()
    };
    stream::sections(&dashboard, POLL_PERIOD, Box::new(render))
}

async fn sections(dashboard: &Dashboard) -> Vec<Section> {
    let api = &dashboard.api;
    let (state, status) = (api.ledger.state(), api.ledger.status());
    let all = api.ledger.members().await;
    let conductors = api.conductors();
    let caches = api.image_caches();
    let (caches, versions) = tokio::join!(caches.held(), api.versions());
    let id = state.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    vec![
        Section::new(
            "summary",
            html! {
                div.head { h1 { "Site" } (code(&id)) }
                (summary(&status, state.tip().revision.0, &state.tip().hash.to_string()))
            },
        ),
        Section::new("members", members(&all)),
        Section::new("conductors", self::conductors(&conductors)),
        Section::new("caches", self::caches(&caches)),
        Section::new("versions", self::versions(&versions)),
        Section::new("charts", dashboard.samples.ledger_charts()),
    ]
}

fn summary(status: &Status, revision: u64, hash: &str) -> Html {
    let index = |index: Option<u64>| text(&layout::grouped(index.unwrap_or_default()));
    html! {
        section.panel.summary {
            (facts(vec![
                ("This API service", html! { (status.member_id) }),
                ("Leader", match status.leader { Some(leader) => html! { "API service " (leader) }, None => html! { span.chip.failed { "none" } } }),
                ("Term", html! { (status.term) }),
                ("Revision", text(&layout::grouped(revision))),
                ("Log", html! { (index(status.first_log_index)) " – " (index(status.last_log_index)) }),
                ("Applied", index(status.applied_index)),
                ("Snapshot", index(status.snapshot_index)),
                ("Version", text(env!("CARGO_PKG_VERSION"))),
                ("Waits for", text(status.waits_for.as_deref().unwrap_or_default())),
                ("Newest hash", code(&hash[..16])),
            ]))
        }
    }
}

fn members(members: &[MemberStatus]) -> Html {
    let number = |number: Option<u64>| number.map_or_else(|| "–".to_owned(), layout::grouped);
    html! {
        section.panel {
            h2 { "API services" }
            div.scroll tabindex="0" { table {
                thead { tr { th.right { "Id" } th { "Address" } th { "Role" } th { "Up" } th.right { "Log held up to" } th.right { "Behind by" } } }
                tbody { @for member in members { tr {
                    td.right { (member.id) }
                    td { code { (member.address) } }
                    td { @if member.leader { span.chip.active { "leader" } } @else if member.voter { "voter" } @else { "learner" } }
                    td { @match member.up { Some(true) => "yes", Some(false) => span.chip.failed { "no" }, None => span.note { "unknown" } } }
                    td.right { (number(member.matched_index)) }
                    td.right { (number(member.lag)) }
                } } }
            } }
        }
    }
}

fn conductors(conductors: &[v1::Conductor]) -> Html {
    let total: u64 = conductors.iter().map(|conductor| conductor.node_count).sum();
    html! {
        section.panel {
            h2 { "Conductors" }
            @if conductors.is_empty() { p.note { "None has registered yet." } } @else {
                div.scroll tabindex="0" { table {
                    thead { tr { th { "Conductor" } th { "State" } th { "Since" } th { "Group" } th { "Hardware types" } th.right { "Nodes" } th { "Share" } th.right { "To hand over" } th.right { "Unpublished" } th { "Agents call" } } }
                    tbody { @for conductor in conductors { tr {
                        td { (conductor.id) }
                        td { (standing(conductor)) }
                        td { (layout::ago(conductor.since.as_ref())) }
                        td { (conductor.conductor_group) }
                        td { (conductor.hardware_types.join(", ")) }
                        td.right { (layout::grouped(conductor.node_count)) }
                        td.nowrap { meter min="0" max=(total.max(1)) value=(conductor.node_count) {} " " (quantity::percent(conductor.node_count, total)) " %" }
                        td.right { (conductor.handing_over_count) }
                        td.right { (unpublished(conductor)) }
                        td { code { (conductor.address) } }
                    } } }
                } }
                p.note { "Unpublished: nodes and other subjects with events that are not in NATS yet." }
            }
        }
    }
}

fn unpublished(conductor: &v1::Conductor) -> Html {
    let Some(condition) = &conductor.condition else { return html! { span.note { "unknown" } } };
    html! {
        (layout::grouped(condition.unpublished_subjects))
        @if let Some(since) = &condition.unpublished_since { " since " (layout::ago(Some(since))) }
    }
}

fn standing(conductor: &v1::Conductor) -> Html {
    match (conductor.online, conductor.draining) {
        (true, false) => html! { span.chip.active { "online" } },
        (true, true) => html! { span.chip.busy { "draining" } },
        (false, _) => html! { span.chip.failed { "offline" } },
    }
}

fn caches(caches: &[CacheContents]) -> Html {
    html! {
        section.panel {
            h2 { "Image caches" }
            @if caches.is_empty() { p.note { "This API service has none in image_caches." } } @else {
                div.scroll tabindex="0" { table {
                    thead { tr { th { "Cache" } th { "State" } th.right { "Images" } th.right { "Stored" } } }
                    tbody { @for cache in caches { tr {
                        td { code { (cache.url) } }
                        @match &cache.images {
                            Ok(images) => {
                                td { span.chip.active { "answers" } }
                                td.right { (images.len()) }
                                td.right { (quantity::bytes(stored_bytes(images))) }
                            }
                            Err(error) => { td colspan="3" { span.chip.failed { "does not answer" } " " span.note { (error) } } }
                        }
                    } } }
                } }
            }
        }
    }
}

fn versions(versions: &v1::Versions) -> Html {
    html! {
        section.panel {
            h2 { "Versions" }
            div.scroll tabindex="0" { table {
                thead { tr { th { "Process" } th { "Name" } th { "Version" } } }
                tbody { @for process in &versions.processes { tr {
                    td { (process.kind) }
                    td { code { (process.name) } }
                    td { (process.version) span.note { (process.error) } }
                } } }
            } }
            p.note {
                "The site uses feature level " (versions.feature_level)
                ". This API service supports level " (versions.supported_feature_level) "."
            }
        }
    }
}

/// Identical images are stored once.
fn stored_bytes(images: &[v1::Image]) -> u64 {
    let resolved = images.iter().filter_map(|image| image.resolved.as_ref());
    let by_id: std::collections::BTreeMap<_, _> =
        resolved.map(|image| (&image.id, image.pack_size_bytes)).collect();
    by_id.values().sum()
}
