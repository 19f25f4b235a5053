//! Selects the nodes of a command by names, ranges of names or a selector.

use std::collections::{BTreeMap, HashSet};

use bessemer_domain::model::selector::{NodeKey, Selector};
use bessemer_proto::message;
use bessemer_proto::v1::{GetNodeRequest, Node, SelectNodesRequest, SelectNodesResponse};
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
    /// Select nodes instead, as in `state=available,trait!=CUSTOM_GPU,extra.rack in (r1,r2)`. A
    /// deployment, or an operation that selects by `state`, skips allocated nodes unless
    /// `allocated=true` or `allocated=any`.
    #[arg(long, value_name = "SELECTOR", conflicts_with = "nodes")]
    select: Option<Selector>,
    /// Preview a destructive operation, or else list the nodes, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// A resolved selection.
#[derive(Debug, Clone)]
pub(crate) enum SelectedNodes {
    /// One node, by name.
    One(String),
    /// Several names, or any number of matches.
    Many(Batch),
}

/// Several nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Batch {
    /// The names or ids of those that the action applies to.
    pub(crate) names: Vec<String>,
    /// The names to show for ids.
    pub(crate) labels: BTreeMap<String, String>,
    /// The number of matching nodes that it skips.
    pub(crate) skipped: usize,
    /// Whether each order must require a node without an allocation.
    pub(crate) unallocated: bool,
}

impl FromIterator<String> for Batch {
    fn from_iter<I: IntoIterator<Item = String>>(names: I) -> Self {
        Self { names: names.into_iter().collect(), ..Self::default() }
    }
}

impl Selection {
    pub(crate) const fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    pub(crate) const fn selector(&self) -> Option<&Selector> {
        self.select.as_ref()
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
        self.resolve_for(session, "update").await
    }

    /// The cluster's answer to `--select`, if that is given. `action` is as for `SelectNodes`.
    pub(crate) async fn matches(
        &self,
        session: &Session,
        action: &str,
    ) -> Result<Option<SelectNodesResponse>, Failure> {
        let Some(selector) = &self.select else { return Ok(None) };
        let request = message!(SelectNodesRequest {
            selector: selector.to_string(),
            action: action.to_owned()
        });
        let found = session.client.select_nodes(request).await?;
        print_warnings(&found);
        if found.nodes.is_empty() {
            return Err(Failure::refused("no node matches --select")
                .hint("`bessemer node list` lists the nodes"));
        }
        Ok(Some(found))
    }

    /// Like [`Self::resolve`], for an action that may skip nodes.
    pub(crate) async fn resolve_for(
        &self,
        session: &Session,
        action: &str,
    ) -> Result<SelectedNodes, Failure> {
        if let Some(found) = self.matches(session, action).await? {
            return without_skipped(found).map(SelectedNodes::Many);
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

fn print_warnings(found: &SelectNodesResponse) {
    for warning in &found.warnings {
        eprintln!("warning: --select: {}", escaped(warning));
    }
}

/// Prints the warnings for the selector of a list. A member that cannot give any is no error.
pub(super) async fn warn_of(session: &Session, selector: &Selector) {
    if selector.requirements.iter().any(|it| matches!(it.key, NodeKey::Extra(_))) {
        let request = message!(SelectNodesRequest {
            selector: selector.to_string(),
            action: "update".to_owned()
        });
        session.client.select_nodes(request).await.iter().for_each(print_warnings);
    }
}

/// Prints a note that names the skipped nodes.
fn without_skipped(found: SelectNodesResponse) -> Result<Batch, Failure> {
    let (free, allocated): (Vec<_>, Vec<_>) =
        found.nodes.into_iter().partition(|it| it.skip_cause.is_empty());
    let free = Batch {
        skipped: allocated.len(),
        unallocated: found.unallocated,
        labels: free.iter().map(|it| (it.id.clone(), it.label.clone())).collect(),
        names: free.into_iter().map(|it| it.id).collect(),
    };
    if allocated.is_empty() {
        return Ok(free);
    }
    let mut names: Vec<_> = allocated.iter().take(LISTED_MAX).map(|it| it.label.as_str()).collect();
    names.extend((allocated.len() > LISTED_MAX).then_some("…"));
    let names = escaped(&names.join(", ")).to_string();
    if free.names.is_empty() {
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
            Self::Many(batch) => batch.names,
        }
    }

    /// Reads all nodes, so that an unknown name fails before any node is changed.
    pub(super) async fn read(&self, session: &Session) -> Result<Vec<Node>, Failure> {
        let names = match self {
            Self::One(name) => std::slice::from_ref(name),
            Self::Many(batch) => &batch.names,
        };
        let reading = stream::iter(names).map(|name| async {
            let request = GetNodeRequest { node: name.clone(), ..GetNodeRequest::default() };
            session.client.get_node(request).await.map_err(Failure::from)
        });
        reading.buffered(REQUESTS_MAX).try_collect().await
    }
}
