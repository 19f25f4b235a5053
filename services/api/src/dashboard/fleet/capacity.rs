//! The free, leased and unfit servers of each class, rack and tenant.

use bessemer_domain::State;
use bessemer_domain::fitness::Availability;
use bessemer_domain::fitness::queries::{count_by, usual_keys};
use bessemer_domain::node::Node;
use bessemer_domain::selector::NodeKey;
use bessemer_wire::redact;
use maud::{Html, html};

use crate::dashboard::layout::{Section, grouped, natural_key};

const ROWS_MAX: usize = 100;

/// A key that no node has gets no table.
pub(super) fn tables(state: &State, nodes: &[&Node]) -> Section {
    let titles = usual_keys().into_iter().zip(["Class", "Rack", "Tenant"]);
    let tables = Vec::from_iter(titles.filter_map(|(key, title)| table(state, nodes, key, title)));
    Section::new(
        "capacity",
        html! { @if !tables.is_empty() { div.capacity { @for table in tables { (table) } } } },
    )
}

fn table(state: &State, nodes: &[&Node], key: NodeKey, title: &str) -> Option<Html> {
    let mut rows = Vec::from_iter(count_by(state, nodes.iter().copied(), &[key]));
    if rows.iter().all(|(values, _)| values[0].is_empty()) {
        return None;
    }
    rows.sort_by_cached_key(|(values, _)| (values[0].is_empty(), natural_key(&values[0])));
    Some(html! {
        section.panel aria-label={ "Servers by " (title.to_lowercase()) } {
            div.scroll tabindex="0" { table {
                thead { tr { th { (title) } @for kind in Availability::ALL { th.right { (kind.into_str()) } } } }
                tbody { @for (values, counts) in rows.iter().take(ROWS_MAX) { tr {
                    td { @if values[0].is_empty() { span.note { "none" } } @else { (redact::text(&values[0])) } }
                    @for (kind, count) in Availability::ALL.into_iter().zip(counts) {
                        td.right.failed[kind == Availability::Unfit && *count > 0] { (grouped((*count).into())) }
                    }
                } } }
            } }
            @if rows.len() > ROWS_MAX { p.note { "bessemer node list --count-by has all " (rows.len()) " rows." } }
        }
    })
}
