//! `instance_uuid`: whose a node is. Clients that choose their nodes themselves set it: it is the id of an allocation that they make so.

use axum::http::StatusCode;
use bessemer_domain::model::ids::{AllocationId, NodeId};
use bessemer_domain::{CommandBody, Invalid, State};
use bessemer_proto::v1;
use bessemer_wire::{ErrorCode, Failure};
use serde_json::Value;
use uuid::Uuid;

use crate::operations::reference::new_id;
use crate::rest::Shared;
use crate::rest::asked::Asked;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::value::text;

const FIELD: &str = "instance_uuid";

/// What a new `instance_uuid` asks for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Association {
    /// The node is given to this instance.
    Begin(Uuid),
    /// It is taken back from this one.
    End(String),
}

impl Association {
    /// From what the field was and what it is to be.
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
                Err(Fault::new(StatusCode::CONFLICT, reason, message))
            }
        }
    }

    /// Refuses an instance that another node has, before a node is created for it.
    pub(super) fn check_unused(
        &self,
        state: &State,
        asked: &Asked,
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

    /// Refuses what [`Self::apply`] would be refused now, so that nothing else of the request is done either.
    pub(super) fn rehearse(
        &self,
        state: &State,
        asked: &Asked,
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
        Ok(state.check(&command).map_err(Failure::from)?)
    }

    /// Does what the request with this body asks for.
    pub(super) async fn apply(
        self,
        rest: &Shared,
        asked: &Asked,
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
