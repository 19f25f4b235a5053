//! Images: requests are relayed to the image caches.

use std::time::Duration;

use bessemer_domain::site::{Site, SiteCommand};
use bessemer_domain::{CommandBody, RequestError, State};
use bessemer_proto::v1;
use bessemer_proto::v1::prepare_image_response::Update;
use bessemer_wire::{deployment, from_status, time};
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::handlers::api::Api;
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::commit::Commits;
use crate::upstream::Relayed;
use crate::upstream::image_caches::ImageCaches;

const NAME_TIMEOUT: Duration = Duration::from_secs(3);

impl Api {
    pub(crate) async fn prepare_image(
        &self,
        requester: &Requester,
        request: v1::PrepareImageRequest,
    ) -> Result<Relayed<v1::PrepareImageResponse>, RequestError> {
        // An invalid request is refused even if no cache is reachable.
        deployment::image_spec_from_proto(&request.image.clone().unwrap_or_default())
            .map_err(|invalid| RequestError::from(invalid.under("image")))?;
        // The later request takes a name, also from one that had a clock which was ahead.
        let previous = self.site().image_names.get(&request.name).map(|it| it.at);
        let named_at =
            super::api::now().max(previous.unwrap_or_default() + Duration::from_micros(1));
        let named_at = Some(bessemer_wire::time::to_proto(named_at));
        let request = v1::PrepareImageRequest { named_at, ..request };
        let caches = self.image_caches();
        let commits = self.commits.clone();
        let actor = requester.who.actor();
        let (sender, responses) = mpsc::channel(1);
        tokio::spawn(async move {
            // A slow caller gets less progress.
            let on_progress = |progress| drop(sender.try_send(Ok(progress)));
            let prepared = tokio::select! {
                prepared = caches.prepare(&request, &on_progress) => prepared,
                () = sender.closed() => return,
            };
            if let Ok(image) = &prepared {
                record_name(&commits, actor, &request, image).await;
            }
            let last = prepared
                .map(|image| v1::PrepareImageResponse { update: Some(Update::Image(image)) });
            sender.send(last.map_err(from_status)).await.ok();
        });
        // A refusal is the error of the call, and not the first item of its stream.
        let mut responses = ReceiverStream::new(responses);
        let first = responses.next().await.transpose()?;
        let progress = futures::stream::iter(first.map(Ok)).chain(responses);
        Ok(progress.take_until(self.stopping.clone().cancelled_owned()).boxed())
    }

    pub(crate) async fn get_image(
        &self,
        _requester: &Requester,
        request: v1::GetImageRequest,
    ) -> Result<v1::Image, RequestError> {
        self.current_caches().await.get(&request.image).await.map_err(from_status)
    }

    pub(crate) async fn list_images(
        &self,
        _requester: &Requester,
        _request: v1::ListImagesRequest,
    ) -> Result<v1::ListImagesResponse, RequestError> {
        let images = self.current_caches().await.list().await?;
        Ok(v1::ListImagesResponse { images })
    }

    pub(crate) async fn verify_image(
        &self,
        _requester: &Requester,
        request: v1::VerifyImageRequest,
    ) -> Result<Relayed<v1::VerifyImageResponse>, RequestError> {
        let progress = self.image_caches().verify(&request.image).await?;
        Ok(progress.take_until(self.stopping.clone().cancelled_owned()).boxed())
    }

    pub(crate) async fn pin_image(
        &self,
        requester: &Requester,
        request: v1::PinImageRequest,
    ) -> Result<v1::Image, RequestError> {
        let v1::PinImageRequest { image: reference, pinned } = request;
        let caches = self.current_caches().await;
        let image = match caches.get(&reference).await {
            Ok(image) => image,
            Err(error) => lost_pin(&caches.site, &reference)
                .filter(|_| !pinned)
                .ok_or(error)
                .map_err(from_status)?,
        };
        let id = &image.manifest_digest;
        self.change_site(
            Caller::once(requester.who.actor()),
            SiteCommand::PinImage { image: id.clone(), pinned },
        )
        .await?;
        // The leader tells the caches that miss this.
        caches.pin(id, pinned).await;
        Ok(v1::Image { pinned, ..image })
    }

    pub(crate) async fn evict_image(
        &self,
        requester: &Requester,
        request: v1::EvictImageRequest,
    ) -> Result<v1::EvictImageResponse, RequestError> {
        let caches = self.current_caches().await;
        let image = caches.get(&request.image).await.map_err(from_status)?;
        let id = image.manifest_digest.clone();
        // The caches check the pin, and one of them may be behind.
        if let Some(pinned) = caches.site.image_pins.get(&id) {
            caches.pin(&id, *pinned).await;
        }
        let responses = caches.evict(&id, request.force).await;
        let missed = responses.unreachable.clone();
        responses.all().map_err(from_status)?;
        if !missed.is_empty() {
            self.change_site(
                Caller::once(requester.who.actor()),
                SiteCommand::EvictImage { image: id, missed },
            )
            .await?;
        }
        Ok(v1::EvictImageResponse { image: Some(image) })
    }

    /// The caches, with this member's copy of the site.
    pub(crate) fn image_caches(&self) -> ImageCaches {
        if let Some(cluster_id) = self.ledger.look(State::cluster_id) {
            self.cache_pool.cluster.bind(cluster_id);
        }
        self.cache_pool.of(self.site())
    }

    /// As [`Self::image_caches`], with every acknowledged name and pin if there is a quorum.
    async fn current_caches(&self) -> ImageCaches {
        self.try_catch_up().await;
        self.image_caches()
    }
}

/// Records the name that a preparation gave. Without a quorum, the leader later learns it from
/// the cache.
async fn record_name(
    commits: &Commits,
    actor: String,
    request: &v1::PrepareImageRequest,
    image: &v1::Image,
) {
    let is_given =
        |at: &_| Some(time::from_proto(at)) == request.named_at.as_ref().map(time::from_proto);
    let Some(at) = image.named_at.filter(is_given) else { return };
    let name = SiteCommand::NameImage {
        name: image.name.clone(),
        image: image.manifest_digest.clone(),
        at: time::from_proto(&at),
    };
    let command = Caller::once(actor).command(CommandBody::ChangeSite { changes: vec![name] });
    tokio::time::timeout(NAME_TIMEOUT, commits.propose(vec![command])).await.ok();
}

/// A pinned image that no cache has, as far as the ledger knows it.
fn lost_pin(site: &Site, reference: &str) -> Option<v1::Image> {
    let id = site.image_names.get(reference).map_or(reference, |named| &named.image);
    site.is_pinned(id).then(|| v1::Image {
        name: reference.to_owned(),
        manifest_digest: id.to_owned(),
        ..v1::Image::default()
    })
}
