//! Volume connectors and targets.

use bessemer_domain::model::JsonMap;
use bessemer_domain::resource::Edit;
use bessemer_domain::resource::volume::{VolumeConnectorSpec, VolumeTargetSpec};
use bessemer_domain::{CommandBody, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::volume;

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::handlers::reference::{NodeReference, new_id};
use crate::handlers::resource::{Kind, expected, find};

pub(crate) const CONNECTORS: Kind<VolumeConnectorSpec, v1::VolumeConnector> = Kind {
    all: State::volume_connectors,
    command: |_, edit| CommandBody::VolumeConnector(edit),
    message: volume::connector_to_proto,
};

pub(crate) const TARGETS: Kind<VolumeTargetSpec, v1::VolumeTarget> = Kind {
    all: State::volume_targets,
    command: |_, edit| CommandBody::VolumeTarget(edit),
    message: volume::target_to_proto,
};

impl Api {
    pub(crate) async fn create_volume_connector(
        &self,
        requester: &Requester,
        request: v1::CreateVolumeConnectorRequest,
    ) -> Result<v1::VolumeConnector, RequestError> {
        let (caller, request) = requester.identify("create_volume_connector", request)?;
        let id = new_id(&request.id)?.into();
        let create = |state: &State| {
            let node = request.node.parse::<NodeReference>()?.find(state)?.id;
            let spec = Box::new(volume::connector_from_proto(node, request.spec.as_ref())?);
            Ok(Edit::Create { id, spec })
        };
        CONNECTORS.edited(self, caller, create).await
    }

    pub(crate) async fn get_volume_connector(
        &self,
        _requester: &Requester,
        request: v1::GetVolumeConnectorRequest,
    ) -> Result<v1::VolumeConnector, RequestError> {
        CONNECTORS.get(self, &request.connector, request.stale_ok).await
    }

    pub(crate) async fn list_volume_connectors(
        &self,
        _requester: &Requester,
        request: v1::ListVolumeConnectorsRequest,
    ) -> Result<v1::ListVolumeConnectorsResponse, RequestError> {
        let page = (request.page_size, request.page_token.as_str());
        let (connectors, next_page_token, revision) =
            CONNECTORS.page(self, page, request.stale_ok, &request.node).await?;
        Ok(v1::ListVolumeConnectorsResponse { connectors, next_page_token, revision })
    }

    pub(crate) async fn update_volume_connector(
        &self,
        requester: &Requester,
        request: v1::UpdateVolumeConnectorRequest,
    ) -> Result<v1::VolumeConnector, RequestError> {
        let (caller, request) = requester.identify("update_volume_connector", request)?;
        let update = |state: &State| {
            let found = find(state.volume_connectors(), &request.connector)?;
            let spec = volume::connector_from_proto(found.spec.node, request.spec.as_ref())?;
            let expected_version = expected(request.version);
            Ok(Edit::Update { id: found.id, expected_version, spec: Box::new(spec) })
        };
        CONNECTORS.edited(self, caller, update).await
    }

    pub(crate) async fn delete_volume_connector(
        &self,
        requester: &Requester,
        request: v1::DeleteVolumeConnectorRequest,
    ) -> Result<v1::DeleteVolumeConnectorResponse, RequestError> {
        let (caller, request) = requester.identify("delete_volume_connector", request)?;
        let delete = |state: &State| {
            Ok(Edit::Delete { id: find(state.volume_connectors(), &request.connector)?.id })
        };
        CONNECTORS.edit(self, caller, delete).await?;
        Ok(v1::DeleteVolumeConnectorResponse {})
    }

    pub(crate) async fn create_volume_target(
        &self,
        requester: &Requester,
        request: v1::CreateVolumeTargetRequest,
    ) -> Result<v1::VolumeTarget, RequestError> {
        let (caller, request) = requester.identify("create_volume_target", request)?;
        let id = new_id(&request.id)?.into();
        let create = |state: &State| {
            let node = request.node.parse::<NodeReference>()?.find(state)?.id;
            let spec = volume::target_from_proto(node, request.spec.as_ref(), &JsonMap::new())?;
            Ok(Edit::Create { id, spec: Box::new(spec) })
        };
        TARGETS.edited(self, caller, create).await
    }

    pub(crate) async fn get_volume_target(
        &self,
        _requester: &Requester,
        request: v1::GetVolumeTargetRequest,
    ) -> Result<v1::VolumeTarget, RequestError> {
        TARGETS.get(self, &request.target, request.stale_ok).await
    }

    pub(crate) async fn list_volume_targets(
        &self,
        _requester: &Requester,
        request: v1::ListVolumeTargetsRequest,
    ) -> Result<v1::ListVolumeTargetsResponse, RequestError> {
        let page = (request.page_size, request.page_token.as_str());
        let (targets, next_page_token, revision) =
            TARGETS.page(self, page, request.stale_ok, &request.node).await?;
        Ok(v1::ListVolumeTargetsResponse { targets, next_page_token, revision })
    }

    pub(crate) async fn update_volume_target(
        &self,
        requester: &Requester,
        request: v1::UpdateVolumeTargetRequest,
    ) -> Result<v1::VolumeTarget, RequestError> {
        let (caller, request) = requester.identify("update_volume_target", request)?;
        let update = |state: &State| {
            let found = find(state.volume_targets(), &request.target)?;
            let (node, current) = (found.spec.node, &found.spec.properties);
            let spec = volume::target_from_proto(node, request.spec.as_ref(), current)?;
            let expected_version = expected(request.version);
            Ok(Edit::Update { id: found.id, expected_version, spec: Box::new(spec) })
        };
        TARGETS.edited(self, caller, update).await
    }

    pub(crate) async fn delete_volume_target(
        &self,
        requester: &Requester,
        request: v1::DeleteVolumeTargetRequest,
    ) -> Result<v1::DeleteVolumeTargetResponse, RequestError> {
        let (caller, request) = requester.identify("delete_volume_target", request)?;
        let delete = |state: &State| {
            Ok(Edit::Delete { id: find(state.volume_targets(), &request.target)?.id })
        };
        TARGETS.edit(self, caller, delete).await?;
        Ok(v1::DeleteVolumeTargetResponse {})
    }
}
