//! The shared page layout: head, navigation, member status and value formatting.

use bessemer_domain::Timestamp;
use bessemer_domain::node::ProvisionState;
use bessemer_wire::{quantity, time};
use maud::{DOCTYPE, Html, html};
use prost_types::Timestamp as ProtoTimestamp;

use super::assets;
use super::phase::Phase;
use crate::background::health;
use crate::handlers::api::Api;

/// The pages that the navigation leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Fleet,
    Stuck,
    Rollouts,
    Firmware,
    Images,
    Cluster,
    Events,
    Doctor,
    /// Reached from another page.
    None,
}

const TABS: [(Tab, &str, &str); 8] = [
    (Tab::Fleet, "/", "Fleet"),
    (Tab::Stuck, "/stuck", "Waiting"),
    (Tab::Rollouts, "/rollouts", "Rollouts"),
    (Tab::Firmware, "/firmware", "Firmware"),
    (Tab::Images, "/images", "Images"),
    (Tab::Cluster, "/cluster", "Site"),
    (Tab::Events, "/events", "Events"),
    (Tab::Doctor, "/doctor", "Doctor"),
];

/// A part of a page that is replaced when it has changed.
#[derive(Debug)]
pub(super) struct Section {
    /// Identifies the section within the page.
    pub(super) id: &'static str,
    pub(super) body: Html,
}

impl Section {
    pub(super) const fn new(id: &'static str, body: Html) -> Self {
        Self { id, body }
    }
}

#[derive(Debug)]
pub(super) struct Page<'a> {
    pub(super) tab: Tab,
    pub(super) title: &'a str,
    /// The URL of the page's event stream; `None` for a static page.
    pub(super) live: Option<&'a str>,
    /// Scripts in addition to the common ones.
    pub(super) scripts: &'a [&'a str],
}

impl Page<'_> {
    /// Renders the sections below the member's status.
    pub(super) fn of(&self, api: &Api, sections: &[Section]) -> Html {
        let main = html! { @for section in sections { (placed(section)) } };
        self.with(api, &main)
    }

    pub(super) fn with(&self, api: &Api, main: &Html) -> Html {
        document(
            self.title,
            self.scripts,
            self.live,
            &html! {
                header.top {
                    a.brand href="/" { img src=(assets::url("icon.svg")) alt="" width="18" height="18"; "Bessemer" }
                    nav aria-label="Pages" {
                        @for (tab, url, name) in TABS {
                            a href=(url) aria-current=[(tab == self.tab).then_some("page")] { (name) }
                        }
                    }
                    div.grow {}
                    (placed(&standing(api)))
                    button.quiet #theme type="button" hidden title="Dark or light" aria-label="Dark or light" { "◑" }
                }
                main #main { (main) }
            },
        )
    }
}

/// A page without navigation, which needs no member state.
pub(super) fn bare(title: &str, main: &Html) -> Html {
    document(title, &[], None, &html! { main #main { (main) } })
}

fn document(title: &str, scripts: &[&str], live: Option<&str>, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · Bessemer" }
                link rel="icon" href=(assets::url("icon.svg")) type="image/svg+xml";
                link rel="stylesheet" href=(assets::url("style.css"));
                // Must run before the first paint, or the page would flash.
                script src=(assets::url("theme.js")) {}
                script src=(assets::url("live.js")) defer {}
                @for script in scripts { script src=(assets::url(script)) defer {} }
            }
            body data-live=[live] {
                a.skip href="#main" { "Skip to content" }
                (body)
            }
        }
    }
}

pub(super) fn placed(section: &Section) -> Html {
    html! { div.section data-section=(section.id) { (section.body) } }
}

/// Shows which member rendered the page, and how stale its state may be.
pub(super) fn standing(api: &Api) -> Section {
    /// A busy member always has some entries that it has not applied yet.
    const IN_FLIGHT_MAX: u64 = 100;
    let status = api.ledger.status();
    let revision = api.ledger.look(|state| state.tip().revision);
    let last = status.last_log_index.unwrap_or_default();
    let behind = last.saturating_sub(status.applied_index.unwrap_or_default());
    let role = match status.leader {
        Some(leader) if leader == status.member_id => "leads".to_owned(),
        Some(leader) => format!("follows API service {leader}"),
        None => String::new(),
    };
    let title = "Pages are made from this API service's own copy of the state, which may be behind the leader's by a moment";
    Section::new(
        "standing",
        html! {
            div.standing title=(title) {
                @if let Err(reason) = health::check_serving(&status) {
                span.chip.failed { "API service " (status.member_id) ": " (reason) "; this may be stale, and nothing can be changed" }
            } @else {
                    span.note { "API service " (status.member_id) " " (role) }
                    span.note { "revision " (grouped(revision.0)) }
                    @if behind > IN_FLIGHT_MAX { span.chip.busy { (grouped(behind)) " entries behind" } }
                }
            }
        },
    )
}

/// A number with thousands separators.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            // A narrow no-break space.
            grouped.push('\u{202f}');
        }
        grouped.push(digit);
    }
    grouped
}

/// A provision state, with colour and mark.
pub(super) fn state_chip(state: &str) -> Html {
    let phase = state.parse::<ProvisionState>().map_or(Phase::Idle, Phase::of);
    chip(phase, state)
}

pub(super) fn chip(phase: Phase, state: &str) -> Html {
    html! { span class={ "chip " (phase.into_str()) } { span.mark aria-hidden="true" { (phase.mark()) } (state) } }
}

/// A past time, relative to now. The script keeps it current.
pub(super) fn ago(at: Option<&ProtoTimestamp>) -> Html {
    relative(at, "ago")
}

/// A future time, relative to now.
pub(super) fn until(at: Option<&ProtoTimestamp>) -> Html {
    relative(at, "until")
}

/// The time elapsed since `at`.
pub(super) fn lasting(at: Option<&ProtoTimestamp>) -> Html {
    relative(at, "for")
}

fn relative(at: Option<&ProtoTimestamp>, kind: &str) -> Html {
    let Some(at) = at else { return html! { span.note { "–" } } };
    let instant = quantity::instant(Some(at));
    html! { time datetime=(instant) title=(instant) data-relative=(kind) { (clock(&instant)) } }
}

/// An absolute time.
pub(super) fn instant(at: Timestamp) -> Html {
    let instant = quantity::instant(Some(&time::to_proto(at)));
    html! { time datetime=(instant) { (clock(&instant)) } }
}

/// Shortens `2026-11-21T05:20:00.123Z` to `2026-11-21 05:20:00`.
fn clock(instant: &str) -> String {
    instant.split('.').next().unwrap_or(instant).trim_end_matches('Z').replace('T', " ")
}

/// A description list that omits terms without a value.
pub(super) fn facts(facts: Vec<(&str, Html)>) -> Html {
    html! {
        dl.facts {
            @for (term, value) in facts {
                @if !value.clone().into_string().is_empty() { div { dt { (term) } dd { (value) } } }
            }
        }
    }
}

/// A text field of a form.
pub(super) fn input(label: &str, name: &str, value: &str, note: &str) -> Html {
    html! { label.field { (label) input name=(name) value=(value) autocomplete="off" spellcheck="false"; @if !note.is_empty() { span.note { (note) } } } }
}

/// The end of a UUID. The start of a version 7 UUID is the time, which many share.
pub(super) fn short_id(id: impl ToString) -> String {
    let id = id.to_string();
    format!("…{}", id.get(id.len().saturating_sub(8)..).unwrap_or_default())
}

/// Text, or nothing.
pub(super) fn text(text: &str) -> Html {
    html! { (text) }
}

/// Text to copy, or nothing.
pub(super) fn code(text: &str) -> Html {
    if text.is_empty() {
        html! {}
    } else {
        html! { code { (text) } }
    }
}

/// A sort key by which `n2` comes before `n10`.
pub(super) fn natural_key(text: &str) -> Vec<(usize, Vec<u8>)> {
    let runs = text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|run| {
        if !run[0].is_ascii_digit() {
            return (usize::MAX, run.to_ascii_lowercase());
        }
        let digits: Vec<_> = run.iter().copied().skip_while(|digit| *digit == b'0').collect();
        (digits.len(), digits)
    })
    .collect()
}

/// A message, with the parts in backticks as code.
pub(super) fn with_code(message: &str) -> Html {
    let message = bessemer_wire::quantity::with_units(message);
    html! {
        @for (index, part) in message.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_thousands() {
        let spaced = |number| grouped(number).replace('\u{202f}', " ");
        assert_eq!([spaced(0), spaced(999), spaced(1000)], ["0", "999", "1 000"]);
        assert_eq!(spaced(1_234_567), "1 234 567");
    }

    #[test]
    fn escapes_page_content() {
        let shown = state_chip("<script>alert(1)</script>").into_string();
        assert!(!shown.contains("<script>"), "{shown}");
    }
}
