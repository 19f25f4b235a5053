//! Ports of nodes.

use bessemer_domain::model::port::{PortChange, PortSpec};
use bessemer_domain::model::resource::Edit;
use bessemer_domain::{CommandBody, State};
use bessemer_proto::v1;
use bessemer_wire::{Failure, port};

use crate::operations::api::Api;
use crate::operations::caller::Requester;
use crate::operations::reference::{NodeReference, new_id};
use crate::operations::resource::{Kind, expected, find};

pub(crate) const PORTS: Kind<PortSpec, v1::Port> = Kind {
    all: State::ports,
    command: |before, edit| match edit {
        Edit::Create { id, spec } => CommandBody::CreatePort { port: id, spec },
        Edit::Update { id, expected_version, spec } => {
            let changes = before.map(|before| PortChange::between(before, *spec));
            let changes = changes.unwrap_or_default();
            CommandBody::UpdatePort { port: id, expected_version, changes }
        }
        Edit::Delete { id } => CommandBody::DeletePort { port: id },
    },
    message: port::to_proto,
};

impl Api {
    pub(crate) async fn create_port(
        &self,
        requester: &Requester,
        request: v1::CreatePortRequest,
    ) -> Result<v1::Port, Failure> {
        let (caller, request) = requester.identify("create_port", request)?;
        let id = new_id(&request.id)?.into();
        let spec = request.spec.unwrap_or_default();
        let node = if request.node.is_empty() { &spec.node_id } else { &request.node };
        let create = |state: &State| {
            let node = node.parse::<NodeReference>()?.find(state)?.id;
            Ok(Edit::Create { id, spec: Box::new(port::spec_from_proto(node, &spec)?) })
        };
        PORTS.edited(self, caller, create).await
    }

    pub(crate) async fn get_port(
        &self,
        _requester: &Requester,
        request: v1::GetPortRequest,
    ) -> Result<v1::Port, Failure> {
        PORTS.get(self, &request.port, request.stale_ok).await
    }

    pub(crate) async fn list_ports(
        &self,
        _requester: &Requester,
        request: v1::ListPortsRequest,
    ) -> Result<v1::ListPortsResponse, Failure> {
        let page = (request.page_size, request.page_token.as_str());
        let (ports, next_page_token, revision) =
            PORTS.page(self, page, request.stale_ok, &request.node).await?;
        Ok(v1::ListPortsResponse { ports, next_page_token, revision })
    }

    pub(crate) async fn update_port(
        &self,
        requester: &Requester,
        request: v1::UpdatePortRequest,
    ) -> Result<v1::Port, Failure> {
        let (caller, request) = requester.identify("update_port", request)?;
        let changes = port::changes_from_proto(&request)?;
        let expected_version = expected(request.version);
        let update = |state: &State| {
            let port = find(state.ports(), &request.port)?.id;
            Ok((port, CommandBody::UpdatePort { port, expected_version, changes }))
        };
        let port = PORTS.put(self, caller, update).await?;
        PORTS.committed(self, port)
    }

    pub(crate) async fn delete_port(
        &self,
        requester: &Requester,
        request: v1::DeletePortRequest,
    ) -> Result<v1::DeletePortResponse, Failure> {
        let (caller, request) = requester.identify("delete_port", request)?;
        let delete =
            |state: &State| Ok(Edit::Delete { id: find(state.ports(), &request.port)?.id });
        PORTS.edit(self, caller, delete).await?;
        Ok(v1::DeletePortResponse {})
    }
}
