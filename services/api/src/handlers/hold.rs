//! Lists and releases the holds of a restore.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;

use super::api::{Api, Freshness};
use super::caller::Requester;
use super::reference::NodeReference;

impl Api {
    pub(crate) async fn list_holds(
        &self,
        _requester: &Requester,
        _request: v1::ListHoldsRequest,
    ) -> Result<v1::Holds, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        Ok(holds(&state, &state, state.nodes().map(|node| node.id)))
    }

    pub(crate) async fn release_holds(
        &self,
        requester: &Requester,
        request: v1::ReleaseHoldsRequest,
    ) -> Result<v1::Holds, RequestError> {
        let (caller, request) = requester.identify("release_holds", request)?;
        if request.nodes.is_empty() {
            return Err(Invalid::new("nodes", "", "is required; ListHolds lists them").into());
        }
        let before = self.state(Freshness::Latest).await?;
        let id = |reference: &String| reference.parse::<NodeReference>()?.id(&before);
        let nodes = request.nodes.iter().map(id).collect::<Result<Vec<_>, RequestError>>()?;
        let body = CommandBody::ReleaseHolds {
            nodes: nodes.clone(),
            resume: request.resume,
            keep_available: request.keep_available,
        };
        self.submit(caller, body).await?;
        Ok(holds(&before, &self.ledger.state(), nodes.into_iter()))
    }
}

/// The holds in `before`, with the nodes' states in `after`.
fn holds(before: &State, after: &State, nodes: impl Iterator<Item = NodeId>) -> v1::Holds {
    let hold = |id| {
        let node = after.node(id).filter(|_| before.is_held(id))?;
        let mut hold = v1::Hold::default();
        hold.node_id = id.to_string();
        hold.name = node.label();
        hold.provision_state = node.provision.state.to_string();
        hold.power_state = node
            .power
            .state
            .map_or("", |it| if it == PowerState::On { "on" } else { "off" })
            .into();
        hold.actions = before
            .held_actions(before.node(id)?)
            .iter()
            .map(|it| bessemer_wire::redact::text(it))
            .collect();
        Some(hold)
    };
    let mut response = v1::Holds::default();
    response.holds = nodes.filter_map(hold).collect();
    response.holds.sort_by(|one, other| one.name.cmp(&other.name));
    response
}
