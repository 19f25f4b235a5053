//! Chassis.

use bessemer_domain::resource::Edit;
use bessemer_domain::resource::chassis::ChassisSpec;
use bessemer_domain::{CommandBody, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::chassis;

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::handlers::reference::new_id;
use crate::handlers::resource::{Kind, expected, find};

pub(crate) const CHASSIS: Kind<ChassisSpec, v1::Chassis> = Kind {
    all: State::chassis,
    command: |_, edit| CommandBody::Chassis(edit),
    message: chassis::to_proto,
};

impl Api {
    pub(crate) async fn create_chassis(
        &self,
        requester: &Requester,
        request: v1::CreateChassisRequest,
    ) -> Result<v1::Chassis, RequestError> {
        let (caller, request) = requester.identify("create_chassis", request)?;
        let id = new_id(&request.id)?.into();
        let create = |_: &State| {
            Ok(Edit::Create {
                id,
                spec: Box::new(chassis::spec_from_proto(request.spec.as_ref())?),
            })
        };
        CHASSIS.edited(self, caller, create).await
    }

    pub(crate) async fn get_chassis(
        &self,
        _requester: &Requester,
        request: v1::GetChassisRequest,
    ) -> Result<v1::Chassis, RequestError> {
        CHASSIS.get(self, &request.chassis, request.stale_ok).await
    }

    pub(crate) async fn list_chassis(
        &self,
        _requester: &Requester,
        request: v1::ListChassisRequest,
    ) -> Result<v1::ListChassisResponse, RequestError> {
        let page = (request.page_size, request.page_token.as_str());
        let (chassis, next_page_token, revision) =
            CHASSIS.page(self, page, request.stale_ok, "").await?;
        Ok(v1::ListChassisResponse { chassis, next_page_token, revision })
    }

    pub(crate) async fn update_chassis(
        &self,
        requester: &Requester,
        request: v1::UpdateChassisRequest,
    ) -> Result<v1::Chassis, RequestError> {
        let (caller, request) = requester.identify("update_chassis", request)?;
        let update = |state: &State| {
            let id = find(state.chassis(), &request.chassis)?.id;
            let spec = Box::new(chassis::spec_from_proto(request.spec.as_ref())?);
            Ok(Edit::Update { id, expected_version: expected(request.version), spec })
        };
        CHASSIS.edited(self, caller, update).await
    }

    pub(crate) async fn delete_chassis(
        &self,
        requester: &Requester,
        request: v1::DeleteChassisRequest,
    ) -> Result<v1::DeleteChassisResponse, RequestError> {
        let (caller, request) = requester.identify("delete_chassis", request)?;
        let delete =
            |state: &State| Ok(Edit::Delete { id: find(state.chassis(), &request.chassis)?.id });
        CHASSIS.edit(self, caller, delete).await?;
        Ok(v1::DeleteChassisResponse {})
    }
}
