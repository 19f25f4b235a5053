//! The table of nodes, as it is without scripts. `fleet.js` draws the same rows.

use bessemer_domain::node::Node;
use bessemer_domain::{State, plan};
use bessemer_wire::time;
use maud::{Html, html};

use super::view::View;
use super::{Search, row};
use crate::dashboard::phase::Phase;
use crate::dashboard::{layout, node};

const PAGE_ROWS: usize = 100;

/// Key and title.
const COLUMNS: [(&str, &str); 13] = [
    ("name", "Node"),
    ("state", "State"),
    ("since", "For"),
    ("why", "Problem, or waits for"),
    ("owner", "Owner"),
    ("allocation", "Allocation"),
    ("power", "Power"),
    ("image", "Image"),
    ("address", "Address"),
    ("hardware", "Hardware"),
    ("group", "Group"),
    ("class", "Class"),
    ("conductor", "Conductor"),
];

/// The texts by which the columns are sorted. From the fourth on, they are also shown.
fn cells(state: &State, node: &Node) -> [String; 13] {
    let [power, image, address, hardware, failure, owner, allocation] = row::details(state, node);
    [
        node.label(),
        node.provision.state.to_string(),
        format!("{:020}", u64::MAX - node.provision.since.as_micros()),
        if failure.is_empty() {
            plan::queries::waiting_on(state, node).map(|wait| wait.what).unwrap_or_default()
        } else {
            failure
        },
        owner,
        allocation,
        power,
        image,
        address,
        hardware,
        node.spec.conductor_group.clone(),
        node.spec.resource_class.clone(),
        state.owner(node).map(ToString::to_string).unwrap_or_default(),
    ]
}

impl Search {
    fn link(&self, sort: &str, page: usize) -> String {
        format!("/?{}", self.query(&self.state, sort, page))
    }

    pub(super) fn query(&self, state: &str, sort: &str, page: usize) -> String {
        let pairs = [
            ("q", self.q.as_str()),
            ("state", state),
            ("select", &self.select),
            ("group", &self.group),
            ("sort", sort),
            ("page", &page.to_string()),
        ]
        .map(|(key, value)| (key, value.to_owned()));
        let encoded = pairs.map(|(key, value)| {
            format!(
                "{key}={}",
                percent_encoding::utf8_percent_encode(&value, percent_encoding::NON_ALPHANUMERIC)
            )
        });
        encoded.join("&")
    }
}

pub(super) fn table(state: &State, search: &Search, view: &View, may_act: bool) -> Html {
    let is_descending = search.sort.starts_with('-');
    let sorted = COLUMNS
        .iter()
        .position(|(key, _)| *key == search.sort.trim_start_matches('-'))
        .unwrap_or_default();
    let mut found: Vec<_> = view.nodes(state).filter(|node| search.matches(state, node)).collect();
    found.sort_by_cached_key(|node| {
        (
            if sorted == 0 {
                String::new()
            } else {
                std::mem::take(&mut cells(state, node)[sorted])
            },
            layout::natural_key(&node.label()),
        )
    });
    if is_descending {
        found.reverse();
    }
    let page = search.page.min(found.len().saturating_sub(1) / PAGE_ROWS);
    let (first, end) = (page * PAGE_ROWS, found.len().min((page + 1) * PAGE_ROWS));
    let count = match state.node_count() {
        0 => "No node is enrolled yet".to_owned(),
        _ if found.len() > PAGE_ROWS => format!("{} to {end} of {} nodes", first + 1, found.len()),
        all => format!("{} of {all} nodes", found.len()),
    };
    html! {
        section.panel aria-label="List of nodes" {
            form.toolbar #selection method="post" action="/selection" {
                p.note #listed { (count) }
                @if may_act { (node::many::actions()) a.button href="/enroll" { "Enroll a node…" } }
                a.button #previous href=(search.link(&search.sort, page.saturating_sub(1))) hidden[page == 0] { "Previous" }
                a.button #next href=(search.link(&search.sort, page + 1)) hidden[end == found.len()] { "Next" }
            }
            div.scroll tabindex="0" {
                table #list {
                    thead { tr {
                        @if may_act { th { span.hidden { "Selected" } input #all type="checkbox" aria-label="Select all that match" hidden; } }
                        @for (index, (key, title)) in COLUMNS.iter().enumerate() {
                            @let order = (index == sorted).then_some(if is_descending { "descending" } else { "ascending" });
                            th.right[*key == "since"] data-key=(key) aria-sort=[order] {
                                a href=(search.link(&format!("{}{key}", if order == Some("ascending") { "-" } else { "" }), 0)) { (title) }
                            }
                        }
                    } }
                    tbody { @for node in &found[first..end] { (line(state, node, may_act)) } }
                }
            }
        }
    }
}

fn line(state: &State, node: &Node, may_act: bool) -> Html {
    html! {
        tr {
            @if may_act { td { input type="checkbox" form="selection" name="node" value=(node.id) aria-label=(format!("Select {}", node.label())); } }
            td { a href=(format!("/nodes/{}", node.id)) { (node.label()) } }
            td { (layout::chip(Phase::of_node(node), node.provision.state.into_str())) @if node.maintenance.is_some() { " " span.chip { "maintenance" } } @if state.unfit_by(node).is_some() { " " span.chip.failed { "unfit" } } }
            td.right { (layout::lasting(Some(&time::to_proto(node.provision.since)))) }
            @for (cell, (key, _)) in cells(state, node).iter().zip(COLUMNS).skip(3) { td.why[key == "why"] { (cell) } }
        }
    }
}
