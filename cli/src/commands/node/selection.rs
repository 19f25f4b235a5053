//! Selects the nodes of a command by names, ranges of names or a selector.

use std::collections::{BTreeMap, HashSet};

use bessemer_domain::Cause;
use bessemer_domain::selector::queries::describe_skip;
use bessemer_domain::selector::{Field, NodeKey, Requirement, Selector};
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

/// The nodes that a command applies to.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Selection {
    /// Names or ids. `rack1-n[01-40]` and `n[1,3,7-9]` stand for several
    #[arg(value_name = "NODE", required_unless_present = "select")]
    nodes: Vec<NodeRange>,
    /// Select nodes instead, as in `state=available,trait!=CUSTOM_GPU,extra.rack in (r1,r2)`. A
    /// deployment, or an operation that selects by `state`, skips allocated nodes unless
    /// `allocated=true` or `allocated=any`. One that stops or erases machines skips protected nodes
    /// unless `protected=true` or `protected=any`, and systems that are not adopted.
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

    /// The same selection for an operation that names an allocation, and so needs allocated nodes.
    pub(super) fn with_allocated(&self) -> Self {
        let mut selection = self.clone();
        let any = Requirement::any_of(
            NodeKey::Field(Field::Allocated),
            vec!["true".into(), "false".into()],
        );
        let selector = selection.select.as_mut().filter(|it| !it.mentions(Field::Allocated));
        selector.into_iter().for_each(|it| it.requirements.push(any.clone()));
        selection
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
            action: "read".to_owned()
        });
        session.client.select_nodes(request).await.iter().for_each(print_warnings);
    }
}

/// The skipped nodes of each cause: a phrase that names them, and the way to include them.
pub(crate) fn skipped(found: &SelectNodesResponse) -> Vec<(String, String)> {
    let mut by_cause = BTreeMap::<_, Vec<_>>::new();
    for node in found.nodes.iter().filter(|it| !it.skip_cause.is_empty()) {
        by_cause.entry(node.skip_cause.as_str()).or_default().push(node.label.as_str());
    }
    let describe = |(cause, mut names): (&str, Vec<&str>)| {
        let (word, count) = (describe_skip(cause), names.len());
        if count > LISTED_MAX {
            names.splice(LISTED_MAX.., ["…"]);
        }
        let noun = if count == 1 { "node" } else { "nodes" };
        let names = escaped(&names.join(", ")).to_string();
        if cause == Cause::SystemNotAdopted.as_str() {
            let phrase = format!("{count} {noun} with a system that is not adopted ({names})");
            return (phrase, "to include such nodes, name them".to_owned());
        }
        if cause == Cause::NodeUnfit.as_str() {
            let phrase = format!("{count} {noun} with a critical alert ({names})");
            return (phrase, "to deploy to such nodes all the same, name them".to_owned());
        }
        let remedy = format!("to include {word} nodes, name them, or add `{word}=any` to --select");
        (format!("{count} {word} {noun} ({names})"), remedy)
    };
    by_cause.into_iter().map(describe).collect()
}

/// Prints a note that names the skipped nodes.
fn without_skipped(found: SelectNodesResponse) -> Result<Batch, Failure> {
    let (notes, count) = (skipped(&found), found.nodes.len());
    let included: Vec<_> = found.nodes.into_iter().filter(|it| it.skip_cause.is_empty()).collect();
    if included.is_empty() {
        let (phrases, remedies): (Vec<_>, Vec<_>) = notes.into_iter().unzip();
        let message =
            format!("every node that matches --select is skipped: {}", phrases.join("; "));
        return Err(remedies.into_iter().fold(Failure::refused(message), Failure::hint));
    }
    notes.iter().for_each(|(phrase, remedy)| eprintln!("note: skipping {phrase}; {remedy}"));
    Ok(Batch {
        skipped: count - included.len(),
        unallocated: found.unallocated,
        labels: included.iter().map(|it| (it.id.clone(), it.label.clone())).collect(),
        names: included.into_iter().map(|it| it.id).collect(),
    })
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
