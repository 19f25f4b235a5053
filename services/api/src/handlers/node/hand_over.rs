//! Gives nodes to another project, with their systems.

use std::collections::BTreeSet;

use bessemer_domain::{CommandBody, Invalid, RequestError};
use bessemer_proto::{message, v1};
use bessemer_wire::spec;

use super::removed::Holdings;
use super::{Api, Freshness, NodeReference, Requester};
use crate::handlers::project;

/// The events of one command are applied and sent together.
const NODES_MAX: usize = 10_000;

impl Api {
    pub(crate) async fn hand_over_nodes(
        &self,
        requester: &Requester,
        request: v1::HandOverNodesRequest,
    ) -> Result<v1::HandOverNodesResponse, RequestError> {
        let (caller, request) = requester.identify("hand_over_nodes", request)?;
        let count = request.nodes.len();
        if !(1..=NODES_MAX).contains(&count) {
            let reason = format!("are named; name 1 to {NODES_MAX}");
            return Err(Invalid::new("nodes", &count.to_string(), reason).into());
        }
        let owner = request.owner.map(|it| spec::short("owner", &it)).transpose()?;
        let lessee = request.lessee.map(|it| spec::short("lessee", &it)).transpose()?;
        if owner.is_none() && lessee.is_none() {
            return Err(Invalid::new("lessee", "", "or `owner` is required").into());
        }
        let project = requester.who.project();
        let state = self.state(Freshness::Latest).await?;
        let mut ids = BTreeSet::new();
        let mut before = Vec::new();
        for reference in &request.nodes {
            let node = reference.parse::<NodeReference>()?.find_for(project, &state)?;
            before.extend(
                ids.insert(node.id).then(|| (node, Holdings::of(project, &state, node, &[]))),
            );
        }
        let body =
            CommandBody::HandOverNodes { nodes: ids.iter().copied().collect(), owner, lessee };
        ids.iter().try_for_each(|id| project::check_change(project, &state, *id, &body))?;
        self.submit(caller, body).await?;

        let after = self.ledger.state();
        let nodes = before.into_iter().map(|(node, held)| {
            let warnings = after.node(node.id).map(|it| held.warnings(project, &after, it));
            message!(v1::HandedOverNode {
                id: node.id.to_string(),
                name: node.name.as_ref().map(ToString::to_string).unwrap_or_default(),
                warnings: warnings.unwrap_or_default(),
            })
        });
        Ok(message!(v1::HandOverNodesResponse { nodes: nodes.collect() }))
    }
}
