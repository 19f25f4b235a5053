//! Prints what an order would do.

use std::collections::BTreeSet;

use bessemer_client::Error;
use bessemer_domain::order::queries::preview::without_fates;
use bessemer_proto::v1::{Node, NodeOrder, OrderPreview};
use bessemer_wire::preview::{DISK_COLUMNS, disk_rows, summary};
use futures::{StreamExt, stream};
use tonic::Code;

use super::columns::NODES;
use super::name::label;
use super::refusal::in_options;
use super::selection::REQUESTS_MAX;
use crate::failure::Failure;
use crate::output::{Table, escaped, fields, json, print};
use crate::session::{Session, hint};

const STEPS_IN_A_LINE: usize = 6;

/// As data, this is the list of the nodes, each with its `preview` or its `refusal`.
pub(super) async fn show(
    session: &Session,
    nodes: &[Node],
    order: impl Fn(String) -> NodeOrder,
) -> Result<(), Failure> {
    let orders = nodes.iter().map(|node| order(label(node).to_owned()));
    let previews = fetch(orders.map(|order| session.client.preview_order(order))).await;
    let mut items = Vec::new();
    let mut refused = 0;
    let mut unchecked = 0;
    let mut hints = BTreeSet::new();
    for (node, preview) in nodes.iter().zip(previews) {
        let mut item = json(node);
        refused += usize::from(preview.as_ref().is_ok_and(|it| it.would_fail));
        match preview {
            Ok(preview) if session.format.is_prose() => print(&text(&preview, true))?,
            Ok(mut preview) => {
                preview.node = None;
                item["preview"] = json(&preview);
            }
            // A reader still gets the list.
            Err(Error::Refused(it))
                if it.code == Code::PermissionDenied
                    && it.metadata.get("call").is_some_and(|it| it.ends_with("/PreviewOrder")) =>
            {
                eprintln!("warning: no preview: {}", escaped(&it.message));
                return session.format.list(nodes, &NODES);
            }
            Err(Error::Refused(refusal)) => {
                let (message, remedy) = in_options(&refusal).unzip();
                eprintln!(
                    "{}: {}",
                    label(node),
                    escaped(message.as_ref().unwrap_or(&refusal.message))
                );
                hints.extend(remedy.or_else(|| hint(&refusal)));
                *(if refusal.code == Code::Unavailable { &mut unchecked } else { &mut refused }) +=
                    1;
                item["refusal"] = refusal.message.into();
            }
            Err(error) => return Err(error.into()),
        }
        items.push(item);
    }
    if session.format.is_data() {
        session.format.data(&items)?;
    } else if !session.format.is_prose() {
        session.format.list(nodes, &NODES)?;
    }
    let count = nodes.len();
    let failure = match (refused, unchecked) {
        (0, 0) => return Ok(()),
        (0, _) => Failure::failed(format!(
            "the operation cannot be previewed for {unchecked} of {count} nodes"
        )),
        _ => Failure::refused(format!("the operation would fail for {refused} of {count} nodes")),
    };
    Err(hints.into_iter().fold(failure, Failure::hint))
}

/// Adds previews to the plan of a rollout. Fails if one shows that its node would fail.
pub(crate) async fn append(
    session: &Session,
    requests: impl Iterator<Item = impl Future<Output = Result<OrderPreview, Error>>>,
) -> Result<(), Failure> {
    let previews = fetch(requests).await;
    if session.format.is_prose() {
        print_all(&previews)?;
    }
    let fails = |preview: &&Result<OrderPreview, Error>| match preview {
        Ok(preview) => preview.would_fail,
        Err(Error::Refused(it)) => ![Code::PermissionDenied, Code::Unavailable].contains(&it.code),
        Err(_) => false,
    };
    match (previews.iter().filter(fails).count(), previews.len()) {
        (0, _) => Ok(()),
        (failed, count) => {
            Err(Failure::refused(format!("the rollout would fail for {failed} of {count} nodes")))
        }
    }
}

pub(crate) fn print_all(previews: &[Result<OrderPreview, Error>]) -> Result<(), Failure> {
    if !previews.is_empty() {
        print("\n")?;
    }
    for preview in previews {
        match preview {
            Ok(preview) => print(&text(preview, false))?,
            Err(error) => eprintln!("warning: {}", escaped(&error.to_string())),
        }
    }
    Ok(())
}

pub(crate) async fn fetch(
    requests: impl Iterator<Item = impl Future<Output = Result<OrderPreview, Error>>>,
) -> Vec<Result<OrderPreview, Error>> {
    stream::iter(requests).map(Box::pin).buffered(REQUESTS_MAX).collect().await
}

/// The facts that hold an order to a preview which a person has confirmed.
pub(crate) fn confirmed_facts(preview: &OrderPreview) -> String {
    // The last survey may be outdated, and then the agent decides.
    let is_uncertain = preview.is_unverifiable || preview.would_fail;
    if is_uncertain { without_fates(&preview.facts) } else { preview.facts.clone() }
}

pub(crate) fn text(preview: &OrderPreview, with_facts: bool) -> String {
    let mut lines = vec![("Node", preview.node.as_ref().map_or("", label).to_owned())];
    lines.extend(summary(preview));
    for (_, steps) in lines.iter_mut().filter(|it| it.0 == "Steps") {
        let rows = preview.steps.chunks(STEPS_IN_A_LINE).map(|it| it.join(", "));
        *steps = rows.collect::<Vec<_>>().join(",\n");
    }
    if !preview.disks.is_empty() {
        let mut disks = Table::new(DISK_COLUMNS);
        disk_rows(preview).for_each(|row| disks.row(row.into()));
        lines.push(("Disks", disks.render().trim_end().to_owned()));
    }
    lines.extend(with_facts.then(|| ("Facts", preview.facts.clone())));
    fields(&lines) + "\n"
}
