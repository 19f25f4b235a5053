//! Describes sources without preparing them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bessemer_image::digest::{Algorithm, Digest, Hasher};
use bessemer_proto::v1;
use bessemer_proto::v1::image_source_service_server::ImageSourceService;
use bessemer_runtime::deadline;
use tonic::{Request, Response, Status};

use crate::access::Access;
use crate::cache::Shared;
use crate::error::PrepareError;
use crate::fetch::{FetchError, open_source, with_retries};
use crate::prepare::hash_file;
use crate::registry::{self, PullSecret, is_bootable_container};
use crate::request::{self, Checksum, Source};
use crate::resolve;

const GRACE: Duration = Duration::from_millis(20);

/// The gRPC service.
pub(crate) struct Sources(pub(crate) Arc<Shared>);

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ImageSourceService for Sources {
    async fn describe_source(
        &self,
        request: Request<v1::DescribeSourceRequest>,
    ) -> Result<Response<v1::DescribeSourceResponse>, Status> {
        let described = match deadline::of_call(request.metadata()) {
            Some(time) => self.describe_within(time, request.into_inner()).await,
            None => self.describe(request.into_inner()).await,
        };
        described.map(Response::new).map_err(|error| error.to_status())
    }
}

impl Sources {
    /// A request that times out names its own URL. The outer timeout ends a response that trickles.
    async fn describe_within(
        &self,
        time: Duration,
        asked: v1::DescribeSourceRequest,
    ) -> Result<v1::DescribeSourceResponse, PrepareError> {
        let source = asked.image.as_ref().map(|it| it.source.clone()).unwrap_or_default();
        let described = deadline::scope(time, self.describe(asked));
        let described = tokio::time::timeout(time + GRACE, described).await;
        described.map_err(|_| FetchError::past_deadline().of_source(source))?
    }

    async fn describe(
        &self,
        asked: v1::DescribeSourceRequest,
    ) -> Result<v1::DescribeSourceResponse, PrepareError> {
        let shared = &*self.0;

        let mut request = resolve::request(
            shared,
            asked.image.unwrap_or_default().into(),
            String::new(),
            Access(asked.access),
        )
        .await?;
        let mut image = request.spec.clone();
        if asked.read_checksum_file {
            let digest = match (&request.checksum, request.source.clone()) {
                (Checksum::Unknown, Source::File(path)) => {
                    Some(self.hash(path, image.source.clone()).await?)
                }
                _ => resolve::expected_digest(shared, &request).await?,
            };
            resolve::warn_of_md5(&request, digest);
            if let (Checksum::Listed(_) | Checksum::Unknown, Some(digest)) =
                (&request.checksum, digest)
            {
                (image.os_hash_algo, image.os_hash_value) =
                    (digest.algorithm().into_str().to_owned(), digest.to_string());
            }
        }
        let temporary_url = match request.glance_image().filter(|_| asked.temporary_url) {
            Some(id) => {
                let signed =
                    with_retries(|| async { shared.origins().glance()?.temporary_url(id).await });
                shared
                    .origins()
                    .in_time(signed)
                    .await
                    .map_err(|error| error.of_source(&image.source))?
            }
            None => String::new(),
        };
        request.pull_secret = PullSecret(asked.pull_secret);
        request.architecture = Some(asked.architecture.clone()).filter(|name| !name.is_empty());
        let is_container = match &request.source {
            Source::Oci(reference) if asked.detect_container => {
                let origins = request.origins(&shared.origins())?;
                is_bootable_container(&origins, reference, &asked.architecture).await?
            }
            _ => false,
        };
        let has_changed = match &request.source {
            Source::Oci(reference) if !asked.deployed_container.is_empty() => {
                let digest = registry::pin(&request.origins(&shared.origins())?, reference).await?;
                Some(!asked.deployed_container.ends_with(&format!("@sha256:{digest}")))
            }
            _ if asked.deployed_image_id.is_empty() => None,
            _ => self.differs_from(request, &asked.deployed_image_id).await?,
        };
        let image = Some(image.into());
        Ok(v1::DescribeSourceResponse { image, temporary_url, is_container, has_changed })
    }

    /// Whether the request would now lead to another image than the prepared one with this id.
    async fn differs_from(
        &self,
        mut request: request::Request,
        id: &str,
    ) -> Result<Option<bool>, PrepareError> {
        let mut entries = self.0.catalogue.entries();
        entries.retain(|(_, entry, _)| entry.id == id);
        if entries.is_empty() {
            return Ok(None);
        }
        let origins = request.origins(&self.0.origins())?;
        let (key, digest) = match resolve::key(&self.0, &mut request, &origins).await {
            Err(PrepareError::ChecksumMismatch { .. }) => return Ok(Some(true)),
            resolved => resolved?,
        };
        // A new manifest can name the same file.
        let digest = digest.map(|digest| digest.to_string());
        let is_same = entries.iter().any(|(own_key, entry, _)| {
            *own_key == key || (digest.is_some() && entry.source_digest == digest)
        });
        Ok(Some(!is_same))
    }

    async fn hash(&self, path: PathBuf, source_url: String) -> Result<Digest, PrepareError> {
        let shared = Arc::clone(&self.0);
        let hash = move || {
            hash_file(&open_source(&shared, &path)?, Hasher::new(Algorithm::Sha256)).map_err(
                |error| PrepareError::SourceUnreachable { source_url, message: error.to_string() },
            )
        };
        tokio::task::spawn_blocking(hash).await.map_err(|_| PrepareError::Lost)?
    }
}
