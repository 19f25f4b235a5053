//! A node as a caller with a project sees it. Every front end reads a project's data from here.

use std::borrow::Cow;
use std::sync::Arc;

use super::is_lessee;
use crate::machine::State;
use crate::model::Revision;
use crate::model::ids::{CommandId, VolumeTargetId};
use crate::model::json::JsonMap;
use crate::network::port::Port;
use crate::network::{Attachment, SWITCHPORT};
use crate::node::Node;
use crate::order::operation::Operation;
use crate::tenant::Item;
use crate::tenant::rules::Past;

/// A node and its parts, without the data of other tenures. A lessee also lacks the owner's.
#[derive(Debug, Clone, Copy)]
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

    pub(super) fn admits(self, item: &Item) -> bool {
        let Self { project, state, node } = self;
        project.is_none_or(|it| state.tenures(node).admits(node, it, item))
    }

    fn past(self, revision: Revision) -> Past {
        self.project.map_or(Past::Whole, |it| self.state.tenures(self.node).past(it, revision))
    }

    /// Whether the caller has a project.
    #[must_use]
    pub const fn is_restricted(self) -> bool {
        self.project.is_some()
    }

    /// Whether the caller is a lessee, or lacks the node's deployment or disks.
    #[must_use]
    pub fn is_partial(self) -> bool {
        is_lessee(self.project, self.node) || self.hides_deployment() || !self.admits(&Item::Disks)
    }

    /// Whether the node has a deployment that the caller may not read.
    #[must_use]
    pub fn hides_deployment(self) -> bool {
        self.node.deployment.iter().any(|it| !self.shows_request(it.id)) || self.hides_system()
    }

    /// Whether a rebuild could inherit from a deployment that the caller may not read.
    #[must_use]
    pub fn hides_basis(self) -> bool {
        self.node.deployment.is_some()
            && self.state.requests(self.node).any(|id| !self.shows_request(id))
    }

    /// Whether the node has another tenant's system.
    #[must_use]
    pub fn hides_system(self) -> bool {
        self.state.deployments(self.node).any(|id| !self.admits(&Item::System(id)))
    }

    /// Whether the caller reads the request of one of the node's deployments.
    #[must_use]
    pub fn shows_request(self, deployment: CommandId) -> bool {
        self.admits(&Item::Deployment(deployment))
    }

    /// Whether the caller reads one of the node's volume targets.
    #[must_use]
    pub fn shows_volume(self, target: VolumeTargetId) -> bool {
        self.admits(&Item::Volume(target))
    }

    /// Whether the caller reads one of the node's operations.
    #[must_use]
    pub fn shows_operation(self, operation: &Operation) -> bool {
        let spec = &self.node.spec;
        self.project.is_none_or(|name| {
            let is_owners = spec.owner == name && !self.is_of_earlier_owner(operation.revision);
            (is_owners || (spec.lessee == name && operation.lessee == name))
                && operation.order.labels.iter().all(|it| it.request.admits(name))
        })
    }

    /// Whether another project had the node at this revision. An owner does not see that time.
    #[must_use]
    pub fn is_of_earlier_owner(self, revision: Revision) -> bool {
        self.past(revision) == Past::Hidden
    }

    /// Whether the node's past at this revision can hold data that is hidden from the caller.
    #[must_use]
    pub fn is_partial_at(self, revision: Revision) -> bool {
        self.is_partial() || self.past(revision) != Past::Whole
    }

    /// The node for the checks of the caller's requests, which need the owner's settings.
    #[must_use]
    pub fn node_with_settings(self) -> Cow<'n, Node> {
        let Self { project, state, node } = self;
        project.map_or(Cow::Borrowed(node), |it| {
            Cow::Owned(state.tenures(node).seen_by(state, node, it))
        })
    }

    /// The node.
    #[must_use]
    pub fn node(self) -> Cow<'n, Node> {
        let mut seen = self.node_with_settings();
        if is_lessee(self.project, self.node) {
            Arc::make_mut(&mut seen.to_mut().spec).driver_info.clear();
            seen.to_mut().inventory = None;
        } else if self.is_partial() {
            seen.to_mut().machine.staged = None;
        }
        seen
    }

    /// The settings of the node's switch ports, and its VIFs.
    #[must_use]
    pub fn attachment(self) -> Cow<'s, Attachment> {
        let attachment = self.state.attachment(self.node.id);
        if self.project.is_none() {
            return Cow::Borrowed(attachment);
        }
        let mut seen = attachment.clone();
        seen.vifs.retain(|it| self.admits(&Item::Vif(it.id.clone())));
        seen.placements_mut().for_each(|it| it.usage = None);
        if self.hides_system() {
            seen.failure = None;
            seen.pending.iter_mut().for_each(|it| it.resets.clear());
            seen.placements_mut().for_each(|it| it.bindings.clear());
        }
        Cow::Owned(seen)
    }

    /// The `extra` of one of the node's ports, without the VLANs of another tenant.
    #[must_use]
    pub fn extra_of(self, port: &Port) -> Cow<'_, JsonMap> {
        let mut extra = Cow::Borrowed(&*port.spec.extra);
        if !self.admits(&Item::Switchport(port.id)) {
            extra.to_mut().remove(SWITCHPORT);
        }
        extra
    }
}
