//! Attaches tenants' Neutron ports to a node, and detaches them.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_domain::machine::Resources;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::network::{Backend, Vif};
use bessemer_domain::node::Node;
use bessemer_domain::resource::Spec;
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;
use uuid::Uuid;

use super::order::Target;
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::lookup::conductor_address;
use crate::handlers::resource;
use crate::upstream::conductors;

/// After this time the node is returned with its move unfinished. Nova gives up after a minute.
const MOVE_TIMEOUT: Duration = Duration::from_secs(40);

impl Api {
    pub(crate) async fn attach_vif(
        &self,
        requester: &Requester,
        request: v1::AttachVifRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("attach_vif", request)?;
        let state = self.state(Freshness::Latest).await?;
        let mut reference = request.node.clone();
        // An error counts only if the request is not a retry of one that has an outcome.
        let body = match Target::find(requester, &state, &reference) {
            Ok(target) => {
                reference = target.node.id.to_string();
                self.attachment(target, &request).await
            }
            Err(failure) => Err(failure),
        };
        let node = self.mutate(caller, &reference, Freshness::Any, |_, _| body).await?;
        self.until_moved(node, &request.vif, "attached").await?;
        self.committed_node(requester, node)
    }

    pub(crate) async fn detach_vif(
        &self,
        requester: &Requester,
        request: v1::DetachVifRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("detach_vif", request)?;
        let body = |_: &State, node| Ok(CommandBody::DetachVif { node, id: vif_id(&request.vif)? });
        let node = self.mutate(caller, &request.node, Freshness::Any, body).await?;
        self.until_moved(node, &request.vif, "detached").await?;
        self.committed_node(requester, node)
    }

    async fn attachment(
        &self,
        Target { requester, state, node, .. }: Target<'_>,
        request: &v1::AttachVifRequest,
    ) -> Result<CommandBody, RequestError> {
        if !request.port.is_empty() && !request.portgroup.is_empty() {
            return Err(Invalid::new("portgroup", &request.portgroup, "excludes `port`").into());
        }
        let mut vif = Vif::default();
        vif.id = vif_id(&request.vif)?;
        vif.port = part_of(node, state.ports(), &request.port)?;
        vif.portgroup = part_of(node, state.portgroups(), &request.portgroup)?;
        let mut physical_networks = Vec::new();
        // The ledger refuses the command for any other node.
        if node.spec.network_backend().is_some_and(Backend::has_vifs) {
            let mut question = v1::DescribeVifRequest::default();
            question.node_id = node.id.to_string();
            question.vif.clone_from(&vif.id);
            requester.who.project().unwrap_or_default().clone_into(&mut question.project);
            let address = conductor_address(state, node)?;
            let found = conductors::describe_vif(&self.transport, &address, question).await?;
            check_choice(state, node, &vif, &found.missing_policy_rules)?;
            physical_networks = found.physical_networks;
        }
        Ok(CommandBody::AttachVif { node: node.id, vif, physical_networks })
    }

    /// Waits for the move that the change has started on a deployed node.
    async fn until_moved(&self, id: NodeId, vif: &str, change: &str) -> Result<(), RequestError> {
        let is_moving = |state: &State| {
            state.attachment(id).due_move().is_some()
                && state.node(id).is_some_and(|node| node.maintenance.is_none())
        };
        let mut tips = self.ledger.applied();
        let moved = async { while self.ledger.look(is_moving) && tips.changed().await.is_ok() {} };
        tokio::time::timeout(MOVE_TIMEOUT, moved).await.ok();
        let failure = self.ledger.look(|state| {
            let is_deployed = state.node(id)?.deployment.is_some();
            state.attachment(id).failure.clone().filter(|_| is_deployed)
        });
        failure.map_or(Ok(()), |cause| {
            let reason = format!("is {change}, but the ports were not moved: {cause}");
            Err(Invalid::new("vif", vif, reason).into())
        })
    }
}

/// Refuses to guess the port of a VIF whose physical network Neutron hides.
fn check_choice(state: &State, node: &Node, vif: &Vif, missing_rules: &str) -> Result<(), Invalid> {
    let names = state.ports().of(node.id).map(|port| port.spec.physical_network.as_str());
    let names: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
    if missing_rules.is_empty() || names.len() < 2 || vif.port.is_some() || vif.portgroup.is_some()
    {
        return Ok(());
    }
    let reason = format!(
        "cannot be given a port: Neutron hides its physical network, and the node is on several. \
         Name the port, or allow {missing_rules} to the role `service` in Neutron's policy"
    );
    Err(Invalid::new("vif", &vif.id, reason))
}

fn vif_id(given: &str) -> Result<String, Invalid> {
    let id = Uuid::try_parse(given).map(|id| id.to_string());
    id.map_err(|_| Invalid::new("vif", given, "is not the UUID of a Neutron port"))
}

/// One of the node's ports or port groups. That of another node is reported as missing.
fn part_of<S: Spec>(
    node: &Node,
    all: &Resources<S>,
    reference: &str,
) -> Result<Option<S::Id>, RequestError> {
    if reference.is_empty() {
        return Ok(None);
    }
    let found = resource::find(all, reference).ok().filter(|it| it.spec.node() == Some(node.id));
    Ok(Some(found.ok_or_else(|| RequestError::not_found(S::KIND, reference))?.id))
}
