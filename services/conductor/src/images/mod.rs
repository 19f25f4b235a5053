//! The conductor's client for the image caches.

pub(crate) mod http;

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime};

use bessemer_access::{ClusterChannel as Channel, OwnCluster};
use bessemer_domain::Reason;
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::process::rendezvous::preference;
use bessemer_image::permit::{Permit, PermitKey, masked};
use bessemer_proto::v1::container_service_client::ContainerServiceClient;
use bessemer_proto::v1::image_relay_service_client::ImageRelayServiceClient;
use bessemer_proto::v1::image_service_client::ImageServiceClient;
use bessemer_proto::v1::image_source_service_client::ImageSourceServiceClient;
use bessemer_proto::v1::prepare_image_response::Update;
use bessemer_proto::v1::{
    ContainerManifest, DescribeSourceRequest, DescribeSourceResponse, GetContainerManifestRequest,
    Image, PinContainerRequest, PinnedContainer, PrepareImageRequest, PrepareProgress, RelayPeer,
    UpdateRelayMemberRequest,
};
use bessemer_runtime::chain;
use bessemer_runtime::config::Reloaded;
use bessemer_runtime::tls::{InvalidUrl, Transport};
use bessemer_runtime::trace::{self, Trace};
use parking_lot::Mutex;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt;

use crate::cluster::with_keepalive;

/// Connect timeout. A host that is down does not refuse connections.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// Keepalive timeout. It is long because an image may occupy all of a cache's cores, and another
/// cache would have to start over.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Minimum validity of a signed URL: the timeout of a step that writes an image.
const VALID_FOR: Duration = Duration::from_secs(6 * 3600);

/// How long an unresponsive cache is tried last.
const FAILURE_COOLDOWN: Duration = Duration::from_secs(15);

/// The timeout of a call to the relay's tracker, whose link may be saturated.
const TRACKER_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) type OnProgress<'a> = &'a (dyn Fn(PrepareProgress) + Sync);

/// The interface to the image caches.
#[tonic::async_trait]
pub(crate) trait Images: Send + Sync {
    /// Has an image prepared, or finds it prepared.
    async fn prepare(
        &self,
        trace: Trace,
        request: &PrepareImageRequest,
        on_progress: OnProgress<'_>,
    ) -> Result<Image, PrepareError>;

    /// Resolves a container reference to a digest.
    async fn pin_container(
        &self,
        request: &PinContainerRequest,
    ) -> Result<PinnedContainer, PrepareError>;

    /// The manifest and the blobs of a container.
    async fn container_manifest(
        &self,
        request: &GetContainerManifestRequest,
    ) -> Result<ContainerManifest, PrepareError>;

    /// Checks and completes a source that the agent is to download itself.
    async fn describe_source(
        &self,
        request: &DescribeSourceRequest,
    ) -> Result<DescribeSourceResponse, PrepareError>;

    /// Reports an agent's status to the relay's tracker, and returns the agent's parent.
    async fn update_relay(
        &self,
        request: &UpdateRelayMemberRequest,
    ) -> Result<Option<RelayPeer>, PrepareError>;

    /// The image's URLs for a deployment, signed if a key is configured.
    fn urls_for(&self, deployment: CommandId, image: &Image) -> Vec<String>;

    /// Fails if the caches refuse [`Self::urls_for`], as they do when the signing keys differ.
    async fn check_urls(&self, deployment: CommandId, image: &Image) -> Result<(), PrepareError>;
}

/// The site's caches. All conductors try the same one first for an image, so that only one prepares
/// it.
#[derive(Debug)]
pub(crate) struct ImageCaches {
    pub(crate) cluster: OwnCluster,
    transport: Transport,
    caches: Mutex<Vec<Cache>>,
    /// The URL signing key, if signing is enabled.
    key: Option<Reloaded<PermitKey>>,
    http: OnceLock<reqwest::Result<reqwest::Client>>,
}

#[derive(Debug, Clone)]
struct Cache {
    url: String,
    channel: Channel,
    failed_at: Option<Instant>,
    /// The cache's last failure as a tracker, which is independent of preparing images.
    tracker_failed_at: Option<Instant>,
}

/// Why an image was not prepared.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// A permanent error: the cache has rejected the request.
    #[error("{message}")]
    Refused {
        /// The cache's own reason, such as `IMAGE_CHECKSUM_MISMATCH`.
        reason: String,
        /// The cache's message.
        message: String,
    },
    /// The cache reports a transient error, such as a source that it cannot reach.
    #[error("{message}")]
    Transient {
        /// The cache's message.
        message: String,
    },
    /// The cache cannot be reached.
    #[error("image cache {url} does not answer: {message}")]
    Unreachable {
        url: String,
        /// The cache's or the transport's error.
        message: String,
    },
}

impl ImageCaches {
    /// Connects lazily.
    ///
    /// # Errors
    /// If a URL is invalid.
    pub(crate) fn new(
        urls: &[String],
        key: Option<Reloaded<PermitKey>>,
        transport: &Transport,
    ) -> Result<Self, InvalidUrl> {
        let caches = Self {
            transport: transport.clone(),
            caches: Mutex::default(),
            cluster: OwnCluster::default(),
            key,
            http: OnceLock::new(),
        };
        caches.set_urls(urls)?;
        Ok(caches)
    }

    /// Replaces the list. Open connections stay.
    pub(crate) fn set_urls(&self, urls: &[String]) -> Result<(), InvalidUrl> {
        let mut caches = self.caches.lock();
        let connect = |url: &String| {
            if let Some(known) = caches.iter().find(|cache| cache.url == *url) {
                return Ok(known.clone());
            }
            let endpoint = with_keepalive(self.transport.endpoint(url)?, KEEPALIVE_TIMEOUT)
                .connect_timeout(CONNECT_LIMIT);
            Ok(Cache {
                url: url.clone(),
                channel: self.cluster.on(self.transport.channel(&endpoint)),
                failed_at: None,
                tracker_failed_at: None,
            })
        };
        *caches = urls.iter().map(connect).collect::<Result<_, _>>()?;
        Ok(())
    }

    fn note_failure(&self, url: &str) {
        for cache in self.caches.lock().iter_mut().filter(|cache| cache.url == url) {
            cache.failed_at = Some(Instant::now());
        }
    }

    /// Returns the response of the first reachable cache.
    async fn first_answer<T, F: Future<Output = Result<T, Status>>>(
        &self,
        source: &str,
        ask: impl Fn(Channel) -> F,
    ) -> Result<T, PrepareError> {
        let mut last = PrepareError::Refused {
            reason: Reason::NoImageCache.as_str().to_owned(),
            message: "the conductor's configuration names no image cache; set image_caches"
                .to_owned(),
        };
        for Cache { url, channel, .. } in self.in_order(source) {
            let status = match ask(channel).await {
                Ok(answer) => return Ok(answer),
                Err(status) => status,
            };
            if is_refusal(status.code()) {
                let reason = status
                    .get_details_error_info()
                    .map_or_else(|| Reason::ImageRefused.as_str().to_owned(), |info| info.reason);
                return Err(PrepareError::Refused { reason, message: status.message().to_owned() });
            }
            if status
                .get_details_error_info()
                .is_some_and(|info| info.reason == Reason::ImageSourceUnreachable.as_str())
            {
                last = PrepareError::Transient { message: status.message().to_owned() };
                continue;
            }
            self.note_failure(&url);

            tracing::warn!(url, error = masked(status.message()), "image cache does not answer");
            last = PrepareError::Unreachable { url, message: status.message().to_owned() };
        }
        Err(last)
    }

    /// The caches in order of preference for an image, with recently unresponsive ones last.
    fn in_order(&self, source: &str) -> Vec<Cache> {
        let mut ordered = self.preferred(source);
        ordered.sort_by_cached_key(|cache| is_recent(cache.failed_at));
        ordered
    }

    /// The caches in the order that all conductors have for a key.
    fn preferred(&self, key: &str) -> Vec<Cache> {
        let caches = self.caches.lock();
        let urls: Vec<_> = caches.iter().map(|cache| cache.url.clone()).collect();
        preference(key, &urls).into_iter().map(|it| caches[it].clone()).collect()
    }
}

#[tonic::async_trait]
impl Images for ImageCaches {
    async fn prepare(
        &self,
        trace: Trace,
        request: &PrepareImageRequest,
        on_progress: OnProgress<'_>,
    ) -> Result<Image, PrepareError> {
        let source = request.image.as_ref().map_or("", |image| &image.source);

        let mut silent = None;
        for Cache { url, channel, .. } in
            self.in_order(source).into_iter().filter(|_| is_pinned(request))
        {
            match ask(channel, trace, request, &on_progress).await {
                Ok(image) => return check_content(image, request),
                Err(status) if is_refusal(status.code()) => {}
                Err(status) => {
                    self.note_failure(&url);
                    silent = Some(PrepareError::Unreachable {
                        url,
                        message: status.message().to_owned(),
                    });
                }
            }
        }
        let mut from_source = request.clone();
        from_source.raw_hash_value.clear();
        from_source.image_id.clear();
        // A new pack may have another id, and then only its digest shows that it is the same image.
        from_source.digest_optional &= request.raw_hash_value.is_empty();
        let prepared = self
            .first_answer(source, |channel| ask(channel, trace, &from_source, &on_progress))
            .await;
        // The cache that does not answer may still have the content.
        prepared
            .and_then(|image| check_content(image, request))
            .map_err(|error| silent.unwrap_or(error))
    }

    async fn pin_container(
        &self,
        request: &PinContainerRequest,
    ) -> Result<PinnedContainer, PrepareError> {
        self.first_answer(&request.source, |channel| pin(channel, request.clone())).await
    }

    async fn container_manifest(
        &self,
        request: &GetContainerManifestRequest,
    ) -> Result<ContainerManifest, PrepareError> {
        self.first_answer(&request.source, |channel| async move {
            let response =
                ContainerServiceClient::new(channel).get_container_manifest(request.clone()).await;
            response.map(tonic::Response::into_inner)
        })
        .await
    }

    async fn describe_source(
        &self,
        request: &DescribeSourceRequest,
    ) -> Result<DescribeSourceResponse, PrepareError> {
        let source = request.image.as_ref().map_or("", |image| &image.source);
        self.first_answer(source, |channel| async move {
            let response =
                ImageSourceServiceClient::new(channel).describe_source(request.clone()).await;
            response.map(tonic::Response::into_inner)
        })
        .await
    }

    async fn update_relay(
        &self,
        request: &UpdateRelayMemberRequest,
    ) -> Result<Option<RelayPeer>, PrepareError> {
        let mut caches = self.preferred(&request.image_id);
        caches.sort_by_cached_key(|cache| is_recent(cache.tracker_failed_at));
        let mut last = PrepareError::Transient { message: "none is configured".to_owned() };
        for Cache { url, channel, .. } in caches {
            let mut client = ImageRelayServiceClient::new(channel);
            let call = client.update_relay_member(request.clone());
            let message = match tokio::time::timeout(TRACKER_TIMEOUT, call).await {
                Ok(Ok(response)) => return Ok(response.into_inner().parent),
                Ok(Err(status)) => format!("{}: {}", status.code(), status.message()),
                Err(elapsed) => elapsed.to_string(),
            };
            for cache in self.caches.lock().iter_mut().filter(|cache| cache.url == url) {
                cache.tracker_failed_at = Some(Instant::now());
            }
            last = PrepareError::Unreachable { url, message };
        }
        Err(last)
    }

    fn urls_for(&self, deployment: CommandId, image: &Image) -> Vec<String> {
        let Some(key) = &self.key.as_ref().map(Reloaded::get) else { return image.urls.clone() };
        let now = bessemer_runtime::clock::now()
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        let permit = Permit {
            deployment: deployment.as_uuid(),
            expires_unix_seconds: expiry(now).as_secs(),
        };
        let sign = |url: &String| permit.sign_url(url, key).unwrap_or_else(|| url.clone());
        image.urls.iter().map(sign).collect()
    }

    async fn check_urls(&self, deployment: CommandId, image: &Image) -> Result<(), PrepareError> {
        let client = self.http.get_or_init(|| http::client(&self.transport)).as_ref();
        let client = client.map_err(|error| PrepareError::Transient { message: chain(error) })?;
        let urls = self.urls_for(deployment, image);
        http::find_refusal(client, &urls).await.map_or(Ok(()), |message| {
            let reason = Reason::SourceUnavailable.as_str().to_owned();
            Err(PrepareError::Refused { reason, message })
        })
    }
}

fn is_recent(failed_at: Option<Instant>) -> bool {
    failed_at.is_some_and(|at| at.elapsed() < FAILURE_COOLDOWN)
}

/// The expiry of a URL that is signed now: between one and two [`VALID_FOR`] away. It is rounded,
/// so that repeated requests for an image yield the same URL.
fn expiry(now: Duration) -> Duration {
    VALID_FOR * u32::try_from(now.as_secs() / VALID_FOR.as_secs() + 2).unwrap_or(u32::MAX)
}

async fn pin(channel: Channel, request: PinContainerRequest) -> Result<PinnedContainer, Status> {
    ContainerServiceClient::new(channel)
        .pin_container(request)
        .await
        .map(tonic::Response::into_inner)
}

async fn ask(
    channel: Channel,
    trace: Trace,
    request: &PrepareImageRequest,
    on_progress: &impl Fn(PrepareProgress),
) -> Result<Image, Status> {
    let mut request = Request::new(request.clone());
    let header = trace.to_header().parse().expect("hexadecimal digits and hyphens are ASCII");
    request.metadata_mut().insert(trace::HEADER, header);
    let mut updates = ImageServiceClient::new(channel).prepare_image(request).await?.into_inner();
    while let Some(message) = updates.message().await? {
        match message.update {
            Some(Update::Progress(progress)) => on_progress(progress),
            Some(Update::Image(image)) => return Ok(image),
            None => {}
        }
    }
    Err(Status::unavailable("its response ended without an image"))
}

/// Whether the code means that the cache rejected the request, rather than failed to process it.
const fn is_refusal(code: Code) -> bool {
    match code {
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::DataLoss
        | Code::Unauthenticated => true,
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::ResourceExhausted
        | Code::Aborted
        | Code::Internal
        | Code::Unavailable => false,
    }
}

/// Whether the request is for content that was resolved before.
const fn is_pinned(request: &PrepareImageRequest) -> bool {
    !request.raw_hash_value.is_empty() || !request.image_id.is_empty()
}

fn check_content(image: Image, request: &PrepareImageRequest) -> Result<Image, PrepareError> {
    let resolved = image.resolved.clone().unwrap_or_default();
    let (wanted, found) = if request.raw_hash_value.is_empty() {
        (&request.image_id, &resolved.id)
    } else {
        (&request.raw_hash_value, &resolved.raw_hash_value)
    };
    // Without a raw digest, only the source's checksum shows that another pack has the same bytes.
    let mut checksums = request.image.iter().flat_map(|it| [&it.checksum, &it.os_hash_value]);
    let is_same_source = request.raw_hash_value.is_empty()
        && checksums.any(|it| !it.is_empty() && !it.contains("://"));
    if !is_pinned(request) || wanted == found || request.image_id == resolved.id || is_same_source {
        return Ok(image);
    }
    let source = request.image.as_ref().map_or("", |image| &image.source);
    Err(PrepareError::Refused {
        reason: Reason::ImageChanged.as_str().to_owned(),
        message: format!("no cache has the ordered content {wanted}, and {source} is now {found}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_pack_is_accepted_by_its_raw_digest_or_else_by_the_source_checksum() {
        use bessemer_proto::v1::{ImageSpec, ResolvedImage};
        let resolved =
            ResolvedImage { id: "new".into(), raw_hash_value: "aa".into(), ..Default::default() };
        let image = Image { resolved: Some(resolved), ..Image::default() };
        for (id, digest, checksum, is_accepted) in [
            ("new", "", "", true),
            ("old", "aa", "", true),
            ("old", "", "cc", true),
            ("old", "bb", "cc", false),
            ("old", "", "", false),
            ("old", "", "http://a/SHA256SUMS", false),
        ] {
            let request = PrepareImageRequest {
                image: Some(ImageSpec { checksum: checksum.into(), ..ImageSpec::default() }),
                image_id: id.into(),
                raw_hash_value: digest.into(),
                ..PrepareImageRequest::default()
            };
            assert_eq!(check_content(image.clone(), &request).is_ok(), is_accepted, "{request:?}");
        }
    }

    #[test]
    fn expiry_is_stable_and_outlasts_step() {
        let first = Duration::from_secs(1_800_000_000);
        for seconds in [0, 1, VALID_FOR.as_secs() - 1, VALID_FOR.as_secs(), 1_000_000] {
            let now = first + Duration::from_secs(seconds);
            let left = expiry(now) - now;
            assert!(left >= VALID_FOR && left <= 2 * VALID_FOR, "{left:?}");
        }
        let window = VALID_FOR * 1000;
        assert_eq!(expiry(window), expiry(window + VALID_FOR - Duration::from_secs(1)));
    }
}
