//! Past versions of nodes, rebuilt from their events.

use bessemer_access::Who;
use bessemer_domain::migrate::past::{self, Hashed, History, Past};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::{ErrorKind, Invalid, Reason, RequestError, Revision, State, Subject};
use bessemer_proto::v1;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::event::{filter, reached};
use crate::handlers::project::{View, is_seen};
use crate::handlers::reference::NodeReference;
use crate::handlers::{ledger_error, operation};

/// Events read from the store at once.
const BATCH: usize = 1000;

impl History for Api {
    type Error = RequestError;

    fn after(&self, subject: &Subject, sequence: u64) -> Result<Vec<Hashed>, RequestError> {
        let page = self.ledger.subject_events_after(subject, sequence, BATCH);
        let page = page.map_err(ledger_error::loading)?;
        page.iter().map(|stored| Ok((filter::record(stored)?, stored.hash))).collect()
    }
}

impl Api {
    /// The node with one of its operations. If later ones have changed the node, it is as that one
    /// left it, unless the caller may not read its history or the events are dropped.
    pub(crate) async fn get_node_of_operation(
        &self,
        requester: &Requester,
        request: v1::GetOperationRequest,
    ) -> Result<v1::Node, RequestError> {
        let who = &requester.who;
        let state = &self.state(Freshness::Latest).await?;
        let found = operation::find(who.project(), state, &request.operation)?;
        let node = NodeReference::Id(found.node).find(state)?;
        let operation = bessemer_wire::operation::to_proto(state, found);
        if !is_seen(who.project(), node) {
            let reached = found.end.as_ref().map_or(node.provision.state, |it| it.provision_state);
            return Ok(lost_node(node.id, reached, operation));
        }
        let mut message = self.node_message_for(who.project(), state, node);
        let view = View::new(who.project(), state, node);
        if operation.has_successor && !view.is_partial_at(Revision(operation.end_revision)) {
            message =
                self.node_at_end(who.project(), state, node.id, &operation)?.unwrap_or(message);
        }
        message.status.get_or_insert_default().operation = Some(Box::new(operation));
        Ok(message)
    }

    fn node_at_end(
        &self,
        project: Option<&str>,
        state: &State,
        node: NodeId,
        operation: &v1::Operation,
    ) -> Result<Option<v1::Node>, RequestError> {
        let revision = Revision(operation.end_revision);
        let Ok(Past { state: past, .. }) = past::of_node(self, state, node, revision)? else {
            return Ok(None);
        };
        let Some(node) = past.node(node) else { return Ok(None) };
        let mut message = self.node_to_proto(&past, &View::new(project, &past, node).node());
        let status = message.status.get_or_insert_default();
        status.waiting_on = None;
        status.can_revert = false;
        status.failure_reason.clone_from(&operation.reason);
        Reason::named(&operation.reason)
            .map_or("", Reason::remedy)
            .clone_into(&mut status.failure_remedy);
        status.warnings = vec![format!(
            "this is the node at the end of operation {}; later operations have changed it",
            operation.id
        )];
        Ok(Some(message))
    }

    /// The node at `revision`, if the caller had access to it then. If the conductors' history is
    /// retained too, it includes the node's conductor and wait.
    pub(super) fn past_node(
        &self,
        state: &State,
        reference: &NodeReference,
        revision: u64,
        who: &Who,
    ) -> Result<v1::Node, RequestError> {
        let revision = reached("at_revision", revision, state)?;
        let id = reference.id(state)?;
        let Past { state: past, has_conductors, has_tenures, last_event } =
            past::of_node(self, state, id, revision)?.map_err(|dropped| {
                let first = self.ledger.dropped().revision.next().0;
                ErrorKind::EventsDropped { what: dropped.to_string(), first }
            })?;
        let Some(node) = past.node(id) else {
            return Err(self.absent(id, revision, last_event)?);
        };
        let is_of_earlier_owner =
            |now| View::new(who.project(), state, now).is_of_earlier_owner(revision);
        // A hand-over gives a project the history of the owner that it has replaced.
        let reader = who
            .project()
            .map(|own| if node.spec.owner.is_empty() { own } else { &node.spec.owner });
        let reader = if has_tenures { reader } else { who.project() };
        if View::new(reader, &past, node).is_partial()
            || state.node(id).is_some_and(is_of_earlier_owner)
        {
            return Err(Invalid::new(
                "at_revision",
                &revision.to_string(),
                "is before the project owned the node, or before its earlier tenant's data was cleaned",
            )
            .into());
        }
        let mut message = self.node_to_proto(&past, &View::new(reader, &past, node).node());
        if !has_conductors && let Some(status) = &mut message.status {
            (status.conductor, status.waiting_on) = (String::new(), None);
        }
        Ok(message)
    }

    /// Why there is no such node at a revision.
    fn absent(
        &self,
        id: NodeId,
        revision: Revision,
        deleted: Option<Revision>,
    ) -> Result<RequestError, RequestError> {
        let subject = Subject::Node(id);
        let reason = if let Some(deleted) = deleted {
            format!("is after node {id} was deleted, at revision {deleted}")
        } else {
            let first = self.ledger.subject_events_after(&subject, 0, 1);
            match first.map_err(ledger_error::loading)?.first() {
                Some(first) => {
                    format!("is before node {id} was created, at revision {}", first.revision)
                }
                None => return Ok(RequestError::not_found("node", &id.to_string())),
            }
        };
        Ok(Invalid::new("at_revision", &revision.to_string(), reason).into())
    }
}

/// All that a project learns of a node that it has lost during its operation.
fn lost_node(id: NodeId, state: ProvisionState, operation: v1::Operation) -> v1::Node {
    let mut node = v1::Node::default();
    node.metadata.get_or_insert_default().id = id.to_string();
    let status = node.status.get_or_insert_default();
    status.provision_state = state.to_string();
    status.operation = Some(Box::new(operation));
    node
}
