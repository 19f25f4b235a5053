//! Images: requests are relayed to the image caches.

use bessemer_proto::v1;
use bessemer_wire::{Failure, deployment, redact};
use futures::StreamExt;

use crate::operations::api::Api;
use crate::operations::caller::Requester;
use crate::operations::reader::is_reader;
use crate::upstream::{RelayError, Relayed};

impl Api {
    pub(crate) async fn prepare_image(
        &self,
        _requester: &Requester,
        request: v1::PrepareImageRequest,
    ) -> Result<Relayed<v1::PrepareImageResponse>, RelayError> {
        // An invalid request is refused even if no cache is reachable.
        deployment::image_spec_from_proto(&request.image.clone().unwrap_or_default())
            .map_err(|invalid| Failure::from(invalid.under("image")))?;
        let named_at = Some(std::time::SystemTime::now().into());
        let request = v1::PrepareImageRequest { named_at, ..request };
        let progress = self.image_caches.prepare(request).await?;
        Ok(progress.take_until(self.stopping.clone().cancelled_owned()).boxed())
    }

    pub(crate) async fn get_image(
        &self,
        _requester: &Requester,
        request: v1::GetImageRequest,
    ) -> Result<v1::Image, RelayError> {
        self.image_caches.get(request).await
    }

    pub(crate) async fn list_images(
        &self,
        requester: &Requester,
        _request: v1::ListImagesRequest,
    ) -> Result<v1::ListImagesResponse, RelayError> {
        let mut images = self.image_caches.list().await?;
        if is_reader(&requester.who) {
            for spec in images.iter_mut().filter_map(|image| image.spec.as_mut()) {
                (spec.source, spec.checksum) =
                    (redact::text(&spec.source), redact::text(&spec.checksum));
            }
        }
        Ok(v1::ListImagesResponse { images })
    }

    pub(crate) async fn verify_image(
        &self,
        _requester: &Requester,
        request: v1::VerifyImageRequest,
    ) -> Result<Relayed<v1::VerifyImageResponse>, RelayError> {
        let progress = self.image_caches.verify(request).await?;
        Ok(progress.take_until(self.stopping.clone().cancelled_owned()).boxed())
    }

    pub(crate) async fn pin_image(
        &self,
        _requester: &Requester,
        request: v1::PinImageRequest,
    ) -> Result<v1::Image, RelayError> {
        self.image_caches.pin(request).await
    }

    pub(crate) async fn evict_image(
        &self,
        _requester: &Requester,
        request: v1::EvictImageRequest,
    ) -> Result<v1::EvictImageResponse, RelayError> {
        self.image_caches.evict(request).await
    }

    pub(crate) async fn find_local_image(
        &self,
        _requester: &Requester,
        request: v1::FindLocalImageRequest,
    ) -> Result<v1::FindLocalImageResponse, RelayError> {
        let answers = self.image_caches.ask_uploads(|mut cache| {
            let request = request.clone();
            async move { cache.find_local_image(request).await }
        });
        Ok(v1::FindLocalImageResponse {
            is_readable: answers.await?.iter().all(|it| it.is_readable),
        })
    }

    pub(crate) async fn upload_image(
        &self,
        _requester: &Requester,
        request: v1::UploadImageRequest,
    ) -> Result<v1::UploadImageResponse, RelayError> {
        let answers = self.image_caches.ask_uploads(|mut cache| {
            let request = request.clone();
            async move { cache.upload_image(request).await }
        });
        Ok(answers.await?.pop().unwrap_or_default())
    }
}
