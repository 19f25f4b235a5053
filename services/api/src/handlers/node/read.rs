//! Reads nodes.

use bessemer_domain::{RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::redact;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::deployment::config_drive::parse_deployment;
use crate::handlers::project;
use crate::handlers::reference::NodeReference;

impl Api {
    pub(crate) async fn get_node(
        &self,
        requester: &Requester,
        request: v1::GetNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        let who = &requester.who;
        let reference: NodeReference = request.node.parse()?;
        let freshness = Freshness::unless_stale_ok(request.stale_ok);

        match request.at_revision {
            0 => {
                let now = |state: &State| {
                    let node = reference.find_for(who.project(), state)?;
                    Ok(self.node_message_for(who.project(), state, node))
                };
                self.look(freshness, now).await?
            }
            revision => {
                let state = self.state(freshness).await?;
                if who.project().is_some() {
                    let node = reference.find_for(who.project(), &state)?;
                    project::check_owner(who.project(), "read the history of", node)?;
                }
                self.past_node(&state, &reference, revision, who)
            }
        }
    }

    pub(crate) async fn get_node_firmware(
        &self,
        requester: &Requester,
        request: v1::GetNodeFirmwareRequest,
    ) -> Result<v1::NodeFirmware, RequestError> {
        let who = &requester.who;
        let reference: NodeReference = request.node.parse()?;
        let state = self.state(Freshness::Latest).await?;
        let node = reference.find_for(who.project(), &state)?;
        let untold = || RequestError::not_found("record of the firmware of node", &node.label());
        let told = self.firmware_of(node)?.ok_or_else(untold)?;
        Ok(bessemer_wire::firmware::to_proto(
            told.firmware,
            told.at,
            told.revision,
            state.firmware_values(node.id),
        ))
    }

    pub(crate) async fn validate_node(
        &self,
        requester: &Requester,
        request: v1::ValidateNodeRequest,
    ) -> Result<v1::ValidateNodeResponse, RequestError> {
        let who = &requester.who;
        let reference: NodeReference = request.node.parse()?;
        let state = self.state(Freshness::Latest).await?;
        let node = reference.find_for(who.project(), &state)?;
        let given = match request.deployment {
            Some(spec) => Some(parse_deployment(spec).await),
            None => None,
        };
        let verdicts = self.verdicts(requester, &state, node, given).await;
        let interfaces = verdicts.into_iter().map(|(interface, verdict)| v1::InterfaceVerdict {
            interface: interface.to_owned(),
            result: verdict.is_ok(),
            reason: verdict
                .err()
                .map(|reason| redact::text(&reason.to_string()))
                .unwrap_or_default(),
        });
        Ok(v1::ValidateNodeResponse { interfaces: interfaces.collect() })
    }

    pub(crate) async fn list_nodes(
        &self,
        requester: &Requester,
        request: v1::ListNodesRequest,
    ) -> Result<v1::ListNodesResponse, RequestError> {
        let who = &requester.who;
        self.node_page(request, who).await
    }
}
