//! Releases and skips single nodes of a rollout.

use bessemer_domain::model::ids::{NodeId, RolloutId};
use bessemer_domain::rollout::queries::turn_of;
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::rollout;

use super::find;
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::project::check_change;
use crate::handlers::reference::NodeReference;

impl Api {
    pub(crate) async fn release_rollout_node(
        &self,
        requester: &Requester,
        request: v1::RolloutNodeRequest,
    ) -> Result<v1::RolloutNode, RequestError> {
        let (caller, request) = requester.identify("release_rollout_node", request)?;
        if !request.reason.is_empty() {
            let reason = "applies only to a skipped node; omit it";
            return Err(Invalid::new("reason", &request.reason, reason).into());
        }
        let look = |state: &State| match requester.who.project() {
            None => resolve(state, &request),
            project => resolve_for(project, state, &request),
        };
        let (rollout, node) = self.look(Freshness::Latest, look).await??;
        self.submit(caller, CommandBody::ReleaseTurn { rollout, node }).await?;
        self.committed_turn(rollout, node)
    }

    pub(crate) async fn skip_rollout_node(
        &self,
        requester: &Requester,
        request: v1::RolloutNodeRequest,
    ) -> Result<v1::RolloutNode, RequestError> {
        let (caller, request) = requester.identify("skip_rollout_node", request)?;
        let reason = rollout::skip_reason_from_proto(&request)?;
        let (rollout, node) = self.look(Freshness::Latest, |it| resolve(it, &request)).await??;
        self.submit(caller, CommandBody::SkipTurn { rollout, node, reason }).await?;
        self.committed_turn(rollout, node)
    }

    pub(super) fn committed_turn(
        &self,
        id: RolloutId,
        node: NodeId,
    ) -> Result<v1::RolloutNode, RequestError> {
        let state = self.ledger.state();
        let found = find(&state, &id.to_string())?;
        let stage = stages(&state, found).find(|(its, ..)| *its == node);
        let stage = stage.ok_or_else(|| RequestError::not_found("node", &node.to_string()))?;
        Ok(rollout::turn_to_proto(&state, found, stage))
    }
}

/// A node that was deleted can still be named by its id.
fn resolve(
    state: &State,
    request: &v1::RolloutNodeRequest,
) -> Result<(RolloutId, NodeId), RequestError> {
    let node = match request.node.parse()? {
        NodeReference::Id(id) => id,
        name @ NodeReference::Name(_) => name.id(state)?,
    };
    Ok((find(state, &request.rollout)?.id, node))
}

/// To a project, a rollout exists only while its own node has a turn in it.
fn resolve_for(
    project: Option<&str>,
    state: &State,
    request: &v1::RolloutNodeRequest,
) -> Result<(RolloutId, NodeId), RequestError> {
    let node = request.node.parse::<NodeReference>()?.find_for(project, state)?.id;
    let rollout = match (find(state, &request.rollout), turn_of(state, node)) {
        (Ok(named), Some(turn)) if named.id == turn.rollout.id => named.id,
        _ => return Err(RequestError::not_found("rollout", &request.rollout)),
    };
    check_change(project, state, node, &CommandBody::ReleaseTurn { rollout, node })?;
    Ok((rollout, node))
}
