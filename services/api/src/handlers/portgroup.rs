//! Port groups.

use bessemer_domain::network::portgroup::PortgroupSpec;
use bessemer_domain::resource::Edit;
use bessemer_domain::{CommandBody, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::portgroup;

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::handlers::reference::{NodeReference, new_id};
use crate::handlers::resource::{Kind, expected, find};

pub(crate) const PORTGROUPS: Kind<PortgroupSpec, v1::Portgroup> = Kind {
    all: State::portgroups,
    command: |_, edit| CommandBody::Portgroup(edit),
    message: portgroup::to_proto,
};

impl Api {
    pub(crate) async fn create_portgroup(
        &self,
        requester: &Requester,
        request: v1::CreatePortgroupRequest,
    ) -> Result<v1::Portgroup, RequestError> {
        let (caller, request) = requester.identify("create_portgroup", request)?;
        let id = new_id(&request.id)?.into();
        let create = |state: &State| {
            let node = request.node.parse::<NodeReference>()?.find(state)?.id;
            let spec = Box::new(portgroup::spec_from_proto(node, request.spec.as_ref())?);
            Ok(Edit::Create { id, spec })
        };
        PORTGROUPS.edited(self, caller, create).await
    }

    pub(crate) async fn get_portgroup(
        &self,
        _requester: &Requester,
        request: v1::GetPortgroupRequest,
    ) -> Result<v1::Portgroup, RequestError> {
        PORTGROUPS.get(self, &request.portgroup, request.stale_ok).await
    }

    pub(crate) async fn list_portgroups(
        &self,
        _requester: &Requester,
        request: v1::ListPortgroupsRequest,
    ) -> Result<v1::ListPortgroupsResponse, RequestError> {
        let page = (request.page_size, request.page_token.as_str());
        let (portgroups, next_page_token, revision) =
            PORTGROUPS.page(self, page, request.stale_ok, &request.node).await?;
        Ok(v1::ListPortgroupsResponse { portgroups, next_page_token, revision })
    }

    pub(crate) async fn update_portgroup(
        &self,
        requester: &Requester,
        request: v1::UpdatePortgroupRequest,
    ) -> Result<v1::Portgroup, RequestError> {
        let (caller, request) = requester.identify("update_portgroup", request)?;
        let update = |state: &State| {
            let found = find(state.portgroups(), &request.portgroup)?;
            let spec = portgroup::spec_from_proto(found.spec.node, request.spec.as_ref())?;
            let expected_version = expected(request.version);
            Ok(Edit::Update { id: found.id, expected_version, spec: Box::new(spec) })
        };
        PORTGROUPS.edited(self, caller, update).await
    }

    pub(crate) async fn delete_portgroup(
        &self,
        requester: &Requester,
        request: v1::DeletePortgroupRequest,
    ) -> Result<v1::DeletePortgroupResponse, RequestError> {
        let (caller, request) = requester.identify("delete_portgroup", request)?;
        let delete = |state: &State| {
            Ok(Edit::Delete { id: find(state.portgroups(), &request.portgroup)?.id })
        };
        PORTGROUPS.edit(self, caller, delete).await?;
        Ok(v1::DeletePortgroupResponse {})
    }
}
