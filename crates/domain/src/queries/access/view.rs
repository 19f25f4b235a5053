//! A node as a caller with a project sees it. Every front end reads a project's data from here.

use std::borrow::Cow;

use super::{awaits_cleaning_for, inherited_by, is_lessee};
use crate::machine::State;
use crate::machine::rules::tenancy::Inherited;
use crate::model::Revision;
use crate::model::json::JsonMap;
use crate::model::network::{Attachment, SWITCHPORT};
use crate::model::node::{Node, NodeSpec};
use crate::model::port::PortSpec;

/// A node and its parts, without the data of earlier tenants. A lessee also lacks the owner's.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct View<'s, 'n> {
    project: Option<&'s str>,
    state: &'s State,
    node: &'n Node,
}

impl<'s, 'n> View<'s, 'n> {
    /// The view of a caller with this project, or with none.
    #[must_use]
    pub const fn new(project: Option<&'s str>, state: &'s State, node: &'n Node) -> Self {
        Self { project, state, node }
    }

    /// Whether anything is hidden from the caller.
    #[must_use]
    pub fn is_partial(self) -> bool {
        is_lessee(self.project, self.node)
            || self.hides_deployment()
            || awaits_cleaning_for(self.project, self.state, self.node)
    }

    /// Whether the node has a deployment that is older than the caller's lease or ownership.
    #[must_use]
    pub fn hides_deployment(self) -> bool {
        inherited_by(self.project, self.state, self.node).is_some()
    }

    /// Whether the node has an earlier tenant's system, whose networks and volumes are hidden too.
    #[must_use]
    pub fn hides_system(self) -> bool {
        inherited_by(self.project, self.state, self.node) == Some(Inherited::FromLessee)
    }

    /// Whether an earlier project had the node at this revision. An owner does not see that time.
    #[must_use]
    pub fn is_of_earlier_owner(self, revision: Revision) -> bool {
        let last = self.state.parts(self.node.id).tenancy.owner_changed_at;
        self.project.is_some() && last.is_some_and(|it| revision <= it)
    }

    /// Whether the node's past at this revision can hold data that is hidden from the caller.
    #[must_use]
    pub fn is_partial_at(self, revision: Revision) -> bool {
        let last = self.state.parts(self.node.id).tenancy.earlier_system_until;
        self.is_partial()
            || self.is_of_earlier_owner(revision)
            || (self.project.is_some() && last.is_some_and(|it| revision <= it))
    }

    /// The node.
    #[must_use]
    pub fn node(self) -> Cow<'n, Node> {
        if !self.is_partial() {
            return Cow::Borrowed(self.node);
        }
        let mut seen = self.state.without_earlier_data(self.node, self.hides_deployment());
        if is_lessee(self.project, self.node) {
            let spec = NodeSpec { driver_info: JsonMap::new(), ..NodeSpec::clone(&seen.spec) };
            seen.spec = spec.into();
            seen.inventory = None;
        } else {
            seen.machine.staged = None;
        }
        Cow::Owned(seen)
    }

    /// The settings of the node's switch ports, and its VIFs.
    #[must_use]
    pub fn attachment(self) -> Cow<'s, Attachment> {
        let attachment = self.state.attachment(self.node.id);
        if !self.hides_system() {
            return Cow::Borrowed(attachment);
        }
        let mut seen = Attachment { vifs: Vec::new(), failure: None, ..attachment.clone() };
        seen.pending.iter_mut().for_each(|it| it.resets.clear());
        for placement in
            seen.applied.iter_mut().chain(seen.pending.iter_mut().map(|it| &mut it.target))
        {
            placement.bindings.clear();
            placement.usage = None;
        }
        Cow::Owned(seen)
    }

    /// The `extra` of one of the node's ports, without the VLANs of an earlier tenant.
    #[must_use]
    pub fn extra_of(self, port: &PortSpec) -> Cow<'_, JsonMap> {
        let last = self.state.attachment(self.node.id).latest().and_then(|it| it.usage.as_ref());
        let is_left_over = last.is_some_and(|usage| {
            !["", &self.node.spec.owner, &self.node.spec.lessee].contains(&usage.project.as_str())
                && usage.ports.contains_key(&port.address.to_string())
        });
        let mut extra = Cow::Borrowed(&port.extra);
        if self.hides_system() || (self.is_partial() && is_left_over) {
            extra.to_mut().remove(SWITCHPORT);
        }
        extra
    }
}
