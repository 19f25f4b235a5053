//! Requests for a node's BMC that change no state of the cluster. They are relayed to the node's
//! conductor.

use bessemer_domain::model::JsonMap;
use bessemer_domain::{Invalid, RequestError, State};
use bessemer_proto::v1;
use serde_json::Value;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::lookup::conductor_address;
use crate::handlers::project;
use crate::handlers::reference::NodeReference;
use crate::upstream::conductors;

impl Api {
    pub(crate) async fn get_node_health(
        &self,
        requester: &Requester,
        request: v1::GetNodeHealthRequest,
    ) -> Result<v1::NodeHealth, RequestError> {
        let reference: NodeReference = request.node.parse()?;
        let place = |state: &State| {
            let node = reference.find_for(requester.who.project(), state)?;
            Ok::<_, RequestError>((node.id.to_string(), conductor_address(state, node)?))
        };
        let (node, address) = self.look(Freshness::Latest, place).await??;
        conductors::health(&self.transport, &address, v1::GetNodeHealthRequest { node, ..request })
            .await
    }

    /// Calls a method of the node's vendor interface. As in Ironic, a project may not.
    pub(crate) async fn call_vendor_method(
        &self,
        project: Option<&str>,
        reference: &NodeReference,
        method: String,
        arguments: JsonMap,
    ) -> Result<Value, RequestError> {
        let place = |state: &State| {
            let node = reference.find_for(project, state)?;
            if project.is_some() {
                let reason = "that requires access to all nodes";
                return Err(RequestError::from(project::denied(
                    project,
                    "call vendor methods of",
                    node,
                    reason,
                )));
            }
            let interface = node.spec.interface("vendor");
            if !interface.ends_with("redfish") {
                return Err(
                    Invalid::new("vendor_interface", interface, "has no vendor methods").into()
                );
            }
            Ok((node.id.to_string(), conductor_address(state, node)?))
        };
        let (node_id, address) = self.look(Freshness::Latest, place).await??;
        let request = v1::CallVendorMethodRequest {
            node_id,
            method,
            arguments: Value::from(arguments).to_string(),
        };
        let result = conductors::call_vendor_method(&self.transport, &address, request).await?;
        Ok(serde_json::from_str(&result).unwrap_or_default())
    }
}
