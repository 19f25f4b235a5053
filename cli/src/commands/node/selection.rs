//! Selects the nodes of a command by names, ranges of names or a selector.

use std::collections::HashSet;

use bessemer_domain::model::selector::{Field, Selector};
use bessemer_proto::v1::{GetNodeRequest, Node, NodeFilter};
use bessemer_wire::filter;
use futures::{StreamExt, TryStreamExt, stream};

use super::range::{NAMES_MAX, NodeRange};
use crate::failure::Failure;
use crate::output::escaped;
use crate::session::Session;

/// Maximum number of concurrent requests.
pub(super) const REQUESTS_MAX: usize = 64;

/// The number of skipped nodes that a note names.
const LISTED_MAX: usize = 10;

pub(crate) const INCLUDE_ALLOCATED: &str =
    "to include allocated nodes, name them, or add `allocated=any` to --select";

/// The nodes that a command applies to.
#[derive(Debug, clap::Args)]
pub(crate) struct Selection {
    /// Names or ids. `rack1-n[01-40]` and `n[1,3,7-9]` stand for several
    #[arg(value_name = "NODE", required_unless_present = "select")]
    nodes: Vec<NodeRange>,
    /// Select nodes instead, as in `state=available,trait!=CUSTOM_GPU,extra.rack in (r1,r2)`. An
    /// order that deploys, or that selects by `state`, skips allocated nodes unless
    /// `allocated=true` or `allocated=any`.
    #[arg(long, value_name = "SELECTOR", conflicts_with = "nodes")]
    select: Option<Selector>,
    /// Change nothing. List the selected nodes or, for a destructive verb, preview it on each.
    #[arg(long)]
    dry_run: bool,
}

/// A resolved selection.
#[derive(Debug, Clone)]
pub(crate) enum SelectedNodes {
    /// One node, by name.
    One(String),
    /// Several names, or any number of matches.
    Many(Vec<String>),
}

impl Selection {
    pub(crate) const fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// The only named node. `None` for a range, several names or `--select`.
    pub(super) fn single(&self) -> Option<&str> {
        match &self.nodes[..] {
            [only] => only.plain(),
            _ => None,
        }
    }

    /// Resolves to names or ids, in order and without duplicates.
    pub(crate) async fn resolve(&self, session: &Session) -> Result<SelectedNodes, Failure> {
        self.resolve_skipping(session, false).await
    }

    /// Whether an order must skip allocated nodes, because the selector does not mention them.
    pub(crate) fn skips_allocated(&self, deploys: bool) -> bool {
        self.select.as_ref().is_some_and(|it| {
            !it.mentions(Field::Allocated) && (deploys || it.mentions(Field::State))
        })
    }

    /// Like [`Self::resolve`]. With `skips_allocated`, leaves those out and says so.
    pub(crate) async fn resolve_skipping(
        &self,
        session: &Session,
        skips_allocated: bool,
    ) -> Result<SelectedNodes, Failure> {
        if let Some(selector) = &self.select {
            let filter = filter::with_selector(NodeFilter::default(), selector.clone());
            let nodes = session.client.all_nodes(&filter).await?;
            if nodes.is_empty() {
                return Err(Failure::refused("no node matches --select")
                    .hint("`bessemer node list` lists the nodes"));
            }
            let nodes = if skips_allocated { without_allocated(nodes)? } else { nodes };
            let id = |node: &Node| node.metadata.as_ref().map(|metadata| metadata.id.clone());
            return Ok(SelectedNodes::Many(nodes.iter().filter_map(id).collect()));
        }
        if let Some(name) = self.single() {
            return Ok(SelectedNodes::One(name.to_owned()));
        }
        let mut seen = HashSet::new();
        if self.nodes.iter().map(|range| range.count).sum::<usize>() > NAMES_MAX {
            return Err(Failure::refused(format!(
                "the arguments expand to more than {NAMES_MAX} names"
            )));
        }
        let names = self.nodes.iter().flat_map(NodeRange::names);
        Ok(SelectedNodes::Many(names.filter(|name| seen.insert(name.clone())).collect()))
    }
}

fn without_allocated(nodes: Vec<Node>) -> Result<Vec<Node>, Failure> {
    let is_allocated = |node: &Node| node.status.iter().any(|it| !it.allocation_id.is_empty());
    let (allocated, free): (Vec<_>, Vec<_>) = nodes.into_iter().partition(is_allocated);
    if allocated.is_empty() {
        return Ok(free);
    }
    let mut names: Vec<_> = allocated.iter().take(LISTED_MAX).map(super::label).collect();
    names.extend((allocated.len() > LISTED_MAX).then_some("…"));
    let names = escaped(&names.join(", ")).to_string();
    if free.is_empty() {
        let message = format!("every node that matches --select is allocated: {names}");
        return Err(Failure::refused(message).hint(INCLUDE_ALLOCATED));
    }
    let count = allocated.len();
    let noun = if count == 1 { "node" } else { "nodes" };
    eprintln!("note: skipping {count} allocated {noun} ({names}); {INCLUDE_ALLOCATED}");
    Ok(free)
}

impl SelectedNodes {
    pub(crate) fn names(self) -> Vec<String> {
        match self {
            Self::One(name) => vec![name],
            Self::Many(names) => names,
        }
    }

    /// Reads all nodes, so that an unknown name fails before any node is changed.
    pub(super) async fn read(&self, session: &Session) -> Result<Vec<Node>, Failure> {
        let names = match self {
            Self::One(name) => std::slice::from_ref(name),
            Self::Many(names) => names,
        };
        let reading = stream::iter(names).map(|name| async {
            let request = GetNodeRequest { node: name.clone(), ..GetNodeRequest::default() };
            session.client.get_node(request).await.map_err(Failure::from)
        });
        reading.buffered(REQUESTS_MAX).try_collect().await
    }
}
