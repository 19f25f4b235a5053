//! Accepts a replaced board.

use bessemer_domain::{CommandBody, RequestError};
use bessemer_proto::v1;

use super::create::ports;
use super::update::validated_version;
use super::{Api, Freshness, NodeReference, Requester};
use crate::handlers::lookup::conductor_address;
use crate::upstream::conductors;

impl Api {
    pub(crate) async fn accept_machine(
        &self,
        requester: &Requester,
        request: v1::AcceptMachineRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("accept_machine", request)?;
        let ports = ports(&request.port_addresses)?;
        let state = self.state(Freshness::Latest).await?;
        let node = request.node.parse::<NodeReference>()?.find(&state)?;
        let address = conductor_address(&state, node)?;
        let body = CommandBody::AcceptMachine {
            node: node.id,
            // The BMC's address must not change while it is read.
            expected_version: Some(validated_version(node, request.version)?),
            identity: conductors::identify(&self.transport, &address, node).await?,
            ports,
            force: request.force,
        };
        self.submit(caller, body).await?;
        self.committed_node(requester, node.id)
    }
}
