//! `node list --watch`.

use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bessemer_proto::message;
use bessemer_proto::v1::{Node, NodeFilter, WatchNodesRequest};
use futures::StreamExt;

use super::columns::NODES;
use super::name::label;
use crate::failure::Failure;
use crate::output::{Format, escaped, json, print};
use crate::session::Session;

/// Prints the list, and then a row or a document for each change. Ends only with an error.
pub(super) async fn run(session: &Session, filter: NodeFilter) -> Result<(), Failure> {
    let mut updates =
        session.client.watch_nodes(message!(WatchNodesRequest { filter: Some(filter) }));
    let mut printer = Printer { format: session.format, widths: Vec::new() };
    let mut known: HashMap<String, Node> = HashMap::new();
    let mut nodes = Vec::new();
    let mut removed = Vec::new();
    while let Some(update) = updates.next().await {
        let update = update?;
        if update.reset {
            removed = known.keys().cloned().collect();
        }
        nodes.extend(update.nodes);
        removed.extend(update.removed_node_ids);
        if update.more {
            continue;
        }
        let arrived: HashMap<_, _> = nodes.iter().map(|it| (id(it), it.clone())).collect();
        for gone in removed.drain(..).filter(|it| !arrived.contains_key(it)) {
            if let Some(node) = known.remove(&gone) {
                eprintln!("{} was deleted, or no longer matches", escaped(label(&node)));
            }
        }
        nodes.retain(|node| known.get(&id(node)).is_none_or(|old| printer.differ(old, node)));
        printer.print(&std::mem::take(&mut nodes))?;
        known.extend(arrived);
    }
    Ok(())
}

fn id(node: &Node) -> String {
    node.metadata.as_ref().map(|it| it.id.clone()).unwrap_or_default()
}

struct Printer {
    format: Format,
    /// The widest cells so far. Empty until the headings are printed.
    widths: Vec<usize>,
}

impl Printer {
    /// Most changes of a node are in no column.
    fn differ(&self, old: &Node, new: &Node) -> bool {
        let row = |node| {
            NODES
                .table(std::slice::from_ref(node), self.format == Format::Wide, UNIX_EPOCH)
                .render()
        };
        if self.format.is_prose() { row(old) != row(new) } else { old != new }
    }

    fn print(&mut self, nodes: &[Node]) -> Result<(), Failure> {
        match self.format {
            Format::Table | Format::Wide => {
                let table = NODES.table(nodes, self.format == Format::Wide, SystemTime::now());
                print(&table.render_part(&mut self.widths))
            }
            Format::Name => self.format.list(nodes, &NODES),
            Format::Json => nodes.iter().try_for_each(|it| self.format.data(&json(it))),
            Format::Yaml => nodes
                .iter()
                .try_for_each(|it| print("---\n").and_then(|()| self.format.data(&json(it)))),
        }
    }
}
