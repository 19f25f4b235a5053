//! The event history, with search and pagination, newest first.

mod search;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::header;
use axum::response::{Html as HtmlResponse, IntoResponse, Response};
use bessemer_domain::{Event, EventRecord, RequestError, Revision, Subject};
use bessemer_ledger::Ledger;
use bessemer_wire::{event, words};
use maud::{Html, html};
use serde::Deserialize;

use self::search::{Found, Search};
use super::Shared;
use super::layout::{self, Page, Tab};
use super::problem::Problem;

/// Events per page.
const PAGE: usize = 100;

/// The limit of an export. `bessemer event export` has none.
const EXPORTED_MAX: usize = 10_000;

/// Longer strings in a record are truncated; a config drive has millions of characters.
const TEXT_SHOWN_MAX: usize = 400;

/// Longer lists in a record are truncated; a rollout names up to 10,000 nodes.
const ITEMS_SHOWN_MAX: usize = 500;

/// The search form. An event must match every field that is set.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Fields {
    /// Name or id of a node.
    node: String,
    /// An event type, or a prefix of one.
    kind: String,
    /// A substring of the command's actor.
    actor: String,
    /// Oldest and newest revision.
    from: String,
    to: String,
}

/// `GET /events`
pub(super) async fn page(
    State(dashboard): Shared,
    Query(fields): Query<Fields>,
) -> Result<HtmlResponse<String>, Problem> {
    let state = dashboard.api.ledger.state();
    let found = Search::try_new(&fields, &state)?.run(&dashboard.api.ledger, &state, PAGE)?;
    let main = html! {
        (form(&fields))
        section.panel {
            (table(&found, &fields))
            (older(&found, &fields))
        }
        p.note {
            a href=(format!("/events.jsonl?{}", query(&fields, None))) { "Export as JSON lines" } ", secrets masked, at most " (EXPORTED_MAX)
            ". For the full history with its hash chain: " code { "bessemer event export FILE" }
        }
    };
    let page = Page { tab: Tab::Events, title: "Events", live: None, scripts: &[] };
    Ok(HtmlResponse(page.with(&dashboard.api, &main).into_string()))
}

/// `GET /events.jsonl`
pub(super) async fn export(
    State(dashboard): Shared,
    Query(fields): Query<Fields>,
) -> Result<Response, Problem> {
    let ledger = dashboard.api.ledger.clone();
    let state = ledger.state();
    let search = Search::try_new(&fields, &state)?;
    let (found, _) = search.revisions(&ledger, &state, EXPORTED_MAX)?;
    let lines = found.into_iter().rev().map(move |revision| line(&ledger, revision));
    let headers = [
        (header::CONTENT_TYPE, "application/jsonl"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"events.jsonl\""),
    ];
    // Events may be large: each is read when its line is sent.
    Ok((headers, Body::from_stream(futures::stream::iter(lines))).into_response())
}

/// The event of a revision, as a line of JSON.
fn line(ledger: &Ledger, revision: Revision) -> Result<String, RequestError> {
    let stored = search::read(ledger, revision)?;
    let record = stored.map(|stored| event::masked_record(&stored.record)).transpose()?;
    Ok(format!("{}\n", serde_json::Value::Object(record.unwrap_or_default())))
}

fn form(fields: &Fields) -> Html {
    html! {
        form.filters method="get" action="/events" role="search" {
            h1 { "Events" }
            label.field { span { "Node" } input name="node" value=(fields.node) placeholder="name or UUID"; }
            label.field { span { "Type" } input name="kind" value=(fields.kind) placeholder="such as node.step" list="kinds"; }
            label.field { span { "Actor" } input name="actor" value=(fields.actor); }
            label.field { span { "From revision" } input.number name="from" value=(fields.from) inputmode="numeric" pattern="[0-9]*"; }
            label.field { span { "to" } input.number name="to" value=(fields.to) inputmode="numeric" pattern="[0-9]*"; }
            datalist #kinds { @for kind in KINDS { option value=(kind) {} } }
            button { "Search" }
        }
    }
}

/// Suggested prefixes. The field accepts any event type.
const KINDS: [&str; 8] = [
    "node.provision_state_changed",
    "node.deployment_requested",
    "node.step_",
    "node.step_failed",
    "node.power_",
    "node.maintenance_",
    "conductor.",
    "cluster.",
];

fn table(found: &Found, fields: &Fields) -> Html {
    html! {
        @if found.events.is_empty() { p.note { "No events match." } } @else {
            div.scroll tabindex="0" { table.history {
                thead { tr { th.right { "Revision" } th { "When (UTC)" } th { "Subject" } th { "Type" } th { "What" } th { "Who" } } }
                tbody { @for (record, stored) in &found.events { tr {
                    td.right { (record.revision) }
                    td.nowrap { (layout::instant(record.at)) }
                    td.nowrap { (subject(&record.subject, found)) }
                    td.nowrap { a href=(format!("/events?{}", query(&Fields { kind: record.event.name().to_owned(), ..fields.clone() }, None))) { (record.event.name()) } }
                    td { details { summary { (found.with_names(&described(record))) } pre { (masked_text(&stored.record)) } } }
                    td { (record.actor) }
                } } }
            } }
        }
    }
}

fn subject(subject: &Subject, found: &Found) -> Html {
    match subject {
        Subject::Node(id) => {
            let name = found.names.get(&id.as_uuid());
            html! { a href=(format!("/nodes/{id}")) { "node " (name.map_or_else(|| layout::short_id(id), Clone::clone)) } }
        }
        Subject::Rollout(id) => {
            html! { a href=(format!("/rollouts/{id}")) { "rollout " (found.names.get(&id.as_uuid()).cloned().unwrap_or_else(|| layout::short_id(id))) } }
        }
        Subject::Conductor(id) => html! { "conductor " (id) },
        other => match other.to_string().split_once('/') {
            Some((kind, id)) => {
                html! { (kind.replace('_', " ")) " " code { (layout::short_id(id)) } }
            }
            None => html! { (other) },
        },
    }
}

fn older(found: &Found, fields: &Fields) -> Html {
    let Some(older) = found.older else { return html! {} };
    html! { p { a.button href=(format!("/events?{}", query(fields, Some(older)))) rel="next" { "Older" } } }
}

/// The form's fields for a URL; `to` replaces the newest revision.
fn query(fields: &Fields, to: Option<u64>) -> String {
    let to = to.map_or_else(|| fields.to.clone(), |to| to.to_string());
    let pairs = [
        ("node", &fields.node),
        ("kind", &fields.kind),
        ("actor", &fields.actor),
        ("from", &fields.from),
        ("to", &to),
    ];
    let given = pairs.into_iter().filter(|(_, value)| !value.is_empty());
    let encoded = given.map(|(name, value)| {
        let value = value.bytes().map(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' => {
                char::from(byte).to_string()
            }
            _ => format!("%{byte:02X}"),
        });
        format!("{name}={}", value.collect::<String>())
    });
    encoded.collect::<Vec<_>>().join("&")
}

/// A one-line summary of the event.
pub(super) fn described(record: &EventRecord) -> String {
    let data = serde_json::to_value(&record.event).ok();
    let data = data.and_then(|event| event.get("data").cloned()).unwrap_or_default();
    // A state change also shows its trigger.
    match &record.event {
        Event::ProvisionStateChanged { trigger, .. } => {
            format!("{} ({trigger})", words::describe(record.event.name(), &data))
        }
        event => words::describe(event.name(), &data),
    }
}

/// A stored record for display, with secrets masked and long strings and lists truncated.
pub(super) fn masked_text(stored: &[u8]) -> String {
    match event::masked_record(stored) {
        Ok(record) => {
            let mut record = serde_json::Value::Object(record);
            cut(&mut record);
            serde_json::to_string_pretty(&record).unwrap_or_default()
        }
        Err(failure) => failure.to_string(),
    }
}

fn cut(value: &mut serde_json::Value) {
    match value {
        serde_json::Value::String(text) => {
            let characters = text.chars().count();
            if characters > TEXT_SHOWN_MAX {
                let shown: String = text.chars().take(TEXT_SHOWN_MAX).collect();
                *text = format!("{shown}… ({characters} characters)");
            }
        }
        serde_json::Value::Array(items) => {
            let count = items.len();
            items.truncate(ITEMS_SHOWN_MAX);
            items.iter_mut().for_each(cut);
            if count > ITEMS_SHOWN_MAX {
                items.push(format!("… ({count} items)").into());
            }
        }
        serde_json::Value::Object(fields) => fields.values_mut().for_each(cut),
        serde_json::Value::Null | serde_json::Value::Bool(_) | serde_json::Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_truncated_and_counted() {
        let mut record =
            serde_json::json!({"few": vec![1; ITEMS_SHOWN_MAX], "many": vec![1; 10_000]});
        cut(&mut record);
        assert_eq!(record["few"], serde_json::json!(vec![1; ITEMS_SHOWN_MAX]));
        assert_eq!(record["many"].as_array().unwrap().len(), ITEMS_SHOWN_MAX + 1);
        assert_eq!(record["many"][ITEMS_SHOWN_MAX], "… (10000 items)");
    }

    #[test]
    fn search_round_trips_through_url() {
        let fields = Fields { node: "a&b=c é".into(), from: "7".into(), ..Fields::default() };
        assert_eq!(query(&fields, Some(9)), "node=a%26b%3Dc%20%C3%A9&from=7&to=9");
        assert_eq!(query(&Fields::default(), None), "");
    }

    #[test]
    fn masks_secrets_and_truncates_long_strings() {
        let long = "x".repeat(TEXT_SHOWN_MAX + 1);
        let stored = format!(r#"{{"a":{{"ipmi_password":"hunter2"}},"b":["{long}"]}}"#);
        let shown = masked_text(stored.as_bytes());
        assert!(!shown.contains("hunter2") && shown.contains("401 characters"), "{shown}");
    }
}
