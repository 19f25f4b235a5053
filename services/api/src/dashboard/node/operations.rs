//! A node's recent operations, each with its result and a link to its log.

use bessemer_domain::order::operation::{Ending, Operation};
use bessemer_wire::{quantity, redact, time};
use maud::{Html, html};

use crate::dashboard::layout::{self, with_code};
use crate::dashboard::phase::Phase;
use crate::handlers::diagnose::causes::headline;

pub(super) const SHOWN_MAX: usize = 10;

/// Only those who may act can read logs.
pub(super) fn panel(newest_first: &[Operation], may_act: bool) -> Html {
    html! { @if !newest_first.is_empty() {
        section.panel #operations aria-label="Operations" {
            h2 { "Operations" }
            div.scroll tabindex="0" { table {
                thead { tr {
                    th { "Operation" } th { "Result" } th { "Cause" } th { "By" } th { "Started" }
                    th.right { "Took" }
                    @if may_act { th { "Log" } }
                } }
                tbody { @for operation in newest_first { (row(operation, may_act)) } }
            } }
        }
    } }
}

fn row(operation: &Operation, may_act: bool) -> Html {
    let Operation { order, node, actor, started_at, end, .. } = operation;
    let ending = end.as_ref().map(|it| it.result.state);
    let phase = match ending {
        None => Phase::Busy,
        Some(Ending::Succeeded) => Phase::Active,
        Some(Ending::Failed) => Phase::Failed,
        Some(_) => Phase::Idle,
    };
    let message = end.as_ref().map(|it| redact::text(&it.result.message)).unwrap_or_default();
    html! { tr {
        td { (order.kind) }
        td { (layout::chip(phase, ending.map_or("running", |it| it.into_str()))) }
        td.wrap title=(message) { (with_code(&headline(&message))) }
        td {
            @if let Some(id) = order.rollout {
                a href={ "/rollouts/" (id) } { "rollout of " (actor) }
            } @else { (actor) }
        }
        td { (layout::ago(Some(&time::to_proto(*started_at)))) }
        td.right { @if let Some(end) = end { (quantity::duration(end.at.since(*started_at))) } }
        @if may_act { td { a href={ "/nodes/" (node) "/logs?operation=" (order.id) } { "Log" } } }
    } }
}
