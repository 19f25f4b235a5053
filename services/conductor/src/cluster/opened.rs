//! Opens the sealed URLs and kickstart templates of the replica's nodes, so that no step has to.
//!
//! A fold compares a node with its event, so it gets the node as it is stored.

use std::collections::BTreeMap;

use bessemer_domain::machine::NodeRecord;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{State, Subject};
use bessemer_secrets::{KeyRing, open_text};

pub(super) struct OpenedNodes {
    keys: Option<KeyRing>,
    /// The stored records of the nodes that the replica has opened.
    stored: BTreeMap<NodeId, NodeRecord>,
}

impl OpenedNodes {
    pub(super) const fn new(keys: Option<KeyRing>) -> Self {
        Self { keys, stored: BTreeMap::new() }
    }

    /// Opens a state that replaces the replica's.
    pub(super) fn open_all(&mut self, state: &mut State) {
        self.stored.clear();
        self.open(state, Vec::from_iter(state.nodes().map(|node| node.id)));
    }

    /// A text whose key is missing stays sealed, and fails the node's next plan.
    pub(super) fn open(&mut self, state: &mut State, nodes: impl IntoIterator<Item = NodeId>) {
        for id in nodes {
            let mut open =
                |kind, text: &mut String| drop(open_text(self.keys.as_ref(), kind, text));
            if let Some(stored) = state.open_node(id, &mut open) {
                self.stored.insert(id, stored);
            }
        }
    }

    /// Closes the nodes that events of these subjects can change, and returns them.
    pub(super) fn close<'a>(
        &mut self,
        state: &mut State,
        subjects: impl Iterator<Item = &'a Subject>,
    ) -> Vec<NodeId> {
        let mut nodes = Vec::new();
        for subject in subjects {
            match subject {
                Subject::Node(id) => nodes.push(*id),
                Subject::Cluster | Subject::Conductor(_) => nodes.extend(self.stored.keys()),
                _ => {}
            }
        }
        nodes.sort_unstable();
        nodes.dedup();
        nodes.iter().filter_map(|id| self.stored.remove(id)).for_each(|it| state.close_node(it));
        nodes
    }
}
