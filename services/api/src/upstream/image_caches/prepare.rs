//! Preparations, which move on to the next cache when one is down or full.

use std::sync::Arc;

use bessemer_domain::Reason;
use bessemer_domain::site::ports;
use bessemer_proto::v1::image_upload_service_client::ImageUploadServiceClient;
use bessemer_proto::v1::prepare_image_response::Update;
use bessemer_proto::{message, v1};
use bessemer_wire::to_status;
use futures::future::join_all;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::{Cache, ImageCaches, is_unreachable, service};

type OnProgress<'a> = &'a (dyn Fn(v1::PrepareImageResponse) + Sync);

impl ImageCaches {
    pub(crate) async fn prepare(
        &self,
        request: &v1::PrepareImageRequest,
        on_progress: OnProgress<'_>,
    ) -> Result<v1::Image, Status> {
        let source = request.image.as_ref().map_or("", |image| &image.source);
        let mut prepared = self.prepare_once(source, request, on_progress).await;
        let discard = prepared
            .as_ref()
            .is_err_and(|it| it.code() != Code::Unavailable && !is_missing_upload(source, it));
        if request.in_every_cache
            && let Ok(image) = prepared
        {
            prepared = self.spread(image, request, on_progress).await;
        }
        if let Some(id) = upload_id(source).filter(|_| discard || prepared.is_ok()) {
            let request = message!(v1::EndUploadRequest { upload_id: id.to_owned(), discard });
            self.call_all(request, |channel, request| async move {
                ImageUploadServiceClient::new(channel).end_upload(request).await
            })
            .await;
        }
        let mut image = prepared?;
        self.apply_pin(&mut image);
        Ok(image)
    }

    async fn prepare_once(
        &self,
        source: &str,
        request: &v1::PrepareImageRequest,
        on_progress: OnProgress<'_>,
    ) -> Result<v1::Image, Status> {
        let mut unreachable = None;
        let mut refusal = None;
        for cache in self.in_order(source) {
            match self.prepare_in(cache, request, on_progress).await {
                Err(status) if is_unreachable(&status) => {
                    unreachable = Some(self.silent(cache, &status))
                }
                Err(status) if is_missing_upload(source, &status) => {
                    refusal = refusal.or(Some(status))
                }
                Err(status) if is_of_one_cache(&status) => refusal = Some(status),
                result => return result,
            }
        }
        Err(refusal
            .unwrap_or_else(|| to_status(unreachable.unwrap_or_else(|| self.no_cache(None)))))
    }

    /// Has every cache copy or prepare the image.
    async fn spread(
        &self,
        mut image: v1::Image,
        request: &v1::PrepareImageRequest,
        on_progress: OnProgress<'_>,
    ) -> Result<v1::Image, Status> {
        let copies =
            join_all(self.all.iter().map(|it| self.prepare_in(it, request, on_progress))).await;
        for (cache, copy) in self.all.iter().zip(copies) {
            let is_of_host = self.site.urls(ports::IMAGE_CACHE, &[]).contains(&cache.url);
            match copy {
                Ok(mut copy) => {
                    copy.urls.retain(|url| !image.urls.contains(url));
                    image.urls.extend(copy.urls);
                }
                Err(status) if is_of_host && is_unreachable(&status) => {
                    image.unreachable_caches.push(cache.url.clone())
                }
                Err(status) => {
                    let message = format!("image cache {}: {}", cache.url, status.message());
                    return Err(Status::with_details(
                        status.code(),
                        message,
                        status.details().to_vec().into(),
                    ));
                }
            }
        }
        Ok(image)
    }

    async fn prepare_in(
        &self,
        cache: &Arc<Cache>,
        request: &v1::PrepareImageRequest,
        on_progress: OnProgress<'_>,
    ) -> Result<v1::Image, Status> {
        let open = |channel| async move { service(channel).prepare_image(request.clone()).await };
        let mut updates = self.call(cache, open).await?;
        while let Some(response) = updates.message().await? {
            match response.update {
                Some(Update::Image(image)) => return Ok(image),
                Some(Update::Progress(_)) => on_progress(response),
                None => {}
            }
        }
        Err(Status::unavailable("it ended its response without an image"))
    }
}

fn upload_id(source: &str) -> Option<&str> {
    source.strip_prefix("file:///bessemer-uploads/")?.split('/').next()
}

fn has_reason(status: &Status, reason: Reason) -> bool {
    status.get_details_error_info().is_some_and(|info| info.reason == reason.as_str())
}

fn is_missing_upload(source: &str, status: &Status) -> bool {
    upload_id(source).is_some() && has_reason(status, Reason::ImageSourceRefused)
}

/// Whether another cache may succeed: it may reach the source, or have room.
fn is_of_one_cache(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::ResourceExhausted)
        || has_reason(status, Reason::ImageCacheFull)
}
