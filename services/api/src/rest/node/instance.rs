//! `instance_uuid`, which clients that choose their own nodes set. Setting it creates an allocation
//! with that id.

use axum::http::StatusCode;
use bessemer_domain::model::ids::{AllocationId, NodeId};
use bessemer_domain::{Cause, CommandBody, ErrorCode, Invalid, State};
use bessemer_proto::v1;
use serde_json::Value;
use uuid::Uuid;

use crate::handlers::reference::new_id;
use crate::rest::Shared;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::value::text;

const FIELD: &str = "instance_uuid";

/// A change of `instance_uuid`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Association {
    /// Allocates the node to this instance.
    Begin(Uuid),
    /// Releases the node from this instance.
    End(String),
}

impl Association {
    /// Derives the change from the field's old and new values.
    pub(super) fn between(old: &Value, new: &Value) -> Result<Option<Self>, Fault> {
        let (held, wanted) = (text(FIELD, old)?, text(FIELD, new)?);
        match (held.is_empty(), wanted.is_empty()) {
            (true, true) => Ok(None),
            (false, true) => Ok(Some(Self::End(held))),
            (true, false) => {
                let id = new_id(&wanted).map_err(|it| Invalid { field: FIELD.to_owned(), ..it })?;
                Ok(Some(Self::Begin(id)))
            }
            (false, false) => {
                let message =
                    format!("{FIELD} `{wanted}` cannot be set: the node belongs to {held}");
                let reason = ErrorCode::AlreadyExists.reason();
                Err(Fault::new(StatusCode::CONFLICT, reason, message).because(Cause::NodeAllocated))
            }
        }
    }

    /// Refuses an instance that another node has, before a node is created for it.
    pub(super) fn check_unused(
        &self,
        state: &State,
        asked: &RequestContext,
        body: &Body,
    ) -> Result<(), Fault> {
        let Self::Begin(id) = self else { return Ok(()) };
        if state.allocation(AllocationId::new(*id)).is_none()
            || asked.first_outcome(state, &body.0, FIELD)?.is_some()
        {
            return Ok(());
        }
        Err(Fault::new(
            StatusCode::CONFLICT,
            ErrorCode::AlreadyExists.reason(),
            format!("{FIELD} `{id}` belongs to another node"),
        ))
    }

    /// Fails if [`Self::apply`] would be rejected now, so that no part of the request takes effect.
    pub(super) fn precheck(
        &self,
        state: &State,
        asked: &RequestContext,
        body: &Body,
        node: NodeId,
    ) -> Result<(), Fault> {
        if asked.first_outcome(state, &body.0, FIELD)?.is_some() {
            return Ok(());
        }
        let command = asked.caller(&body.0, FIELD)?.command(match self {
            Self::Begin(id) => CommandBody::CreateAllocation {
                allocation: AllocationId::new(*id),
                spec: Box::default(),
                node: Some(node),
            },
            Self::End(held) => CommandBody::DeleteAllocation { allocation: held.parse()? },
        });
        Ok(state.check(&command)?)
    }

    /// Creates or deletes the allocation.
    pub(super) async fn apply(
        self,
        rest: &Shared,
        asked: &RequestContext,
        body: &Body,
        node: NodeId,
    ) -> Result<(), Fault> {
        let command_id = asked.command_id(&body.0, FIELD);
        match self {
            Self::Begin(id) => {
                let message = v1::CreateAllocationRequest {
                    command_id,
                    id: id.to_string(),
                    name: String::new(),
                    spec: Some(v1::AllocationSpec::default()),
                    node: node.to_string(),
                };
                rest.api.create_allocation(&asked.requester(), message).await?;
            }
            Self::End(allocation) => {
                let message =
                    v1::DeleteAllocationRequest { command_id, allocation, group: String::new() };
                rest.api.delete_allocation(&asked.requester(), message).await?;
            }
        }
        Ok(())
    }
}
