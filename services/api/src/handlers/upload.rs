//! Uploads: each request is relayed to every image cache that is up.

use bessemer_domain::RequestError;
use bessemer_proto::v1;
use bessemer_proto::v1::image_upload_service_client::ImageUploadServiceClient;
use bessemer_wire::from_status;

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;

macro_rules! relay {
    ($api:ident.$method:ident($request:ident)) => {
        $api.image_caches()
            .call_all($request, |channel, request| async move {
                ImageUploadServiceClient::new(channel).$method(request).await
            })
            .await
    };
}

impl Api {
    pub(crate) async fn find_local_image(
        &self,
        _requester: &Requester,
        request: v1::FindLocalImageRequest,
    ) -> Result<v1::FindLocalImageResponse, RequestError> {
        let responses = relay!(self.find_local_image(request)).all().map_err(from_status)?;
        Ok(v1::FindLocalImageResponse { is_readable: responses.iter().all(|it| it.is_readable) })
    }

    /// One cache with room is enough, and the others later copy the prepared image.
    pub(crate) async fn begin_upload(
        &self,
        _requester: &Requester,
        request: v1::BeginUploadRequest,
    ) -> Result<v1::BeginUploadResponse, RequestError> {
        let responses = relay!(self.begin_upload(request)).any().map_err(from_status)?;
        Ok(responses.into_iter().min_by_key(|it| it.offset_bytes).unwrap_or_default())
    }

    pub(crate) async fn upload_piece(
        &self,
        _requester: &Requester,
        request: v1::UploadPieceRequest,
    ) -> Result<v1::UploadImageResponse, RequestError> {
        Ok(relay!(self.upload_piece(request)).any().map_err(from_status)?.pop().unwrap_or_default())
    }

    /// Without a size, a cache cannot tell that it has only a part, so every refusal counts.
    pub(crate) async fn upload_image(
        &self,
        _requester: &Requester,
        request: v1::UploadImageRequest,
    ) -> Result<v1::UploadImageResponse, RequestError> {
        Ok(relay!(self.upload_image(request)).all().map_err(from_status)?.pop().unwrap_or_default())
    }

    pub(crate) async fn end_upload(
        &self,
        _requester: &Requester,
        request: v1::EndUploadRequest,
    ) -> Result<v1::EndUploadResponse, RequestError> {
        Ok(relay!(self.end_upload(request)).all().map_err(from_status)?.pop().unwrap_or_default())
    }
}
