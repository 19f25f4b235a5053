//! Finds the users of a network, a VIF or a switch port without a scan of all nodes.
//!
//! An entry follows from one node's record alone, and is renewed whenever that changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use super::isolation::{Claim, Segment, held_by};
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::network::{Link, NetworkUser};
use crate::node::Node;
use crate::resource::Tag;

#[derive(Debug, Clone, Default)]
pub(crate) struct NetworkIndex {
    /// Omits the nodes that have no network and no VIF.
    entries: OrdMap<NodeId, Arc<Entry>>,
    users: OrdMap<Segment, OrdMap<NetworkUser, OrdSet<NodeId>>>,
    by_tag: OrdSet<(Tag, NodeId)>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Entry {
    claims: Vec<Claim>,
    /// Those of its VIFs, and of the switch ports that it may not have left.
    tags: Vec<Tag>,
}

impl Entry {
    fn of(state: &State, node: &Node) -> Self {
        let attachment = state.attachment(node.id);
        // A node that has no unfinished move was moved as soon as its link was changed.
        let is_unsettled =
            attachment.pending.is_some() || attachment.failure.is_some() || attachment.is_stale;
        let bindings = attachment.possible().filter(|_| is_unsettled);
        let of_links =
            bindings.flat_map(|(binding, _)| binding.links()).flat_map(|link| link.tags());
        let of_vifs = attachment.vifs.iter().map(|vif| Tag::of(&vif.id));
        Self {
            claims: Vec::from_iter(BTreeSet::from_iter(held_by(state, node))),
            tags: of_links.chain(of_vifs).collect(),
        }
    }
}

impl NetworkIndex {
    fn replace(&mut self, node: NodeId, new: Entry) {
        if self.entries.get(&node).map_or_else(|| new == Entry::default(), |old| **old == new) {
            return;
        }
        let old = self.entries.remove(&node).unwrap_or_default();
        for (segment, user) in &old.claims {
            let users = self.users.entry(segment.clone()).or_default();
            let nodes = users.entry(user.clone()).or_default();
            nodes.remove(&node);
            if nodes.is_empty() {
                users.remove(user);
            }
            if users.is_empty() {
                self.users.remove(segment);
            }
        }
        for tag in &old.tags {
            self.by_tag.remove(&(*tag, node));
        }
        for (segment, user) in new.claims.iter().cloned() {
            self.users.entry(segment).or_default().entry(user).or_default().insert(node);
        }
        self.by_tag.extend(new.tags.iter().map(|tag| (*tag, node)));
        if new != Entry::default() {
            self.entries.insert(node, Arc::new(new));
        }
    }

    /// The users for whom other nodes than this have a network.
    pub(super) fn other_users(
        &self,
        segment: &Segment,
        node: NodeId,
    ) -> impl Iterator<Item = &NetworkUser> {
        let users = self.users.get(segment).into_iter().flatten();
        users
            .filter(move |(_, nodes)| nodes.iter().any(|other| *other != node))
            .map(|(user, _)| user)
    }

    fn tagged(&self, tag: Tag) -> impl Iterator<Item = NodeId> {
        let all = (tag, NodeId::new(Uuid::nil()))..=(tag, NodeId::new(Uuid::max()));
        self.by_tag.range(all).map(|(_, node)| *node)
    }
}

/// Renews the entry of a node, which may have been deleted.
pub(crate) fn renew(state: &mut State, id: NodeId) {
    let entry = state.node(id).map(|node| Entry::of(state, node)).unwrap_or_default();
    state.indexes.networks.replace(id, entry);
}

/// Renews all entries, after a change of the records that no event of a node has made.
pub(crate) fn renew_all(state: &mut State) {
    Vec::from_iter(state.nodes().map(|node| node.id)).into_iter().for_each(|id| renew(state, id));
}

/// Whether any node has this VIF attached.
pub(crate) fn is_attached(state: &State, vif: &str) -> bool {
    let mut nodes = state.indexes.networks.tagged(Tag::of(vif));
    nodes.any(|node| state.attachment(node).vifs.iter().any(|attached| attached.id == vif))
}

/// The first other node whose unfinished move may have left a setting on this switch port.
pub(super) fn still_on<'a>(state: &'a State, link: &Link, node: NodeId) -> Option<&'a Node> {
    let tagged = link.tags_of_same_port().flat_map(|tag| state.indexes.networks.tagged(tag));
    let is_there = |other: &NodeId| {
        let mut links =
            state.attachment(*other).possible().flat_map(|(binding, _)| binding.links());
        *other != node && links.any(|other| other.is_same_port(link))
    };
    state.node(tagged.filter(is_there).min()?)
}
