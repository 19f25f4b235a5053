//! Looks up containers in their registries. Their blobs are prepared as files.

use std::sync::Arc;

use bessemer_image::format::VERBATIM;
use bessemer_proto::v1;
use bessemer_proto::v1::container_service_server::ContainerService;
use tonic::{Request, Response, Status};

use crate::access::Access;
use crate::cache::Shared;
use crate::error::PrepareError;
use crate::fetch::Origins;
use crate::registry::{self, PullSecret, Reference};

/// The gRPC service for containers.
pub(crate) struct Containers(pub(crate) Arc<Shared>);

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ContainerService for Containers {
    async fn pin_container(
        &self,
        request: Request<v1::PinContainerRequest>,
    ) -> Result<Response<v1::PinnedContainer>, Status> {
        self.pin(request.into_inner()).await.map(Response::new).map_err(|error| error.to_status())
    }

    async fn get_container_manifest(
        &self,
        request: Request<v1::GetContainerManifestRequest>,
    ) -> Result<Response<v1::ContainerManifest>, Status> {
        self.manifest(request.into_inner())
            .await
            .map(Response::new)
            .map_err(|error| error.to_status())
    }
}

impl Containers {
    fn origins(&self, access: &Access, source: &str, reference: &Reference) -> Arc<Origins> {
        access.origins(&self.0.origins(), source, &self.0.origins().registry_root(reference))
    }

    async fn pin(
        &self,
        request: v1::PinContainerRequest,
    ) -> Result<v1::PinnedContainer, PrepareError> {
        let reference = reference_of(&request.source)?;
        let origins = self.origins(&Access(request.access), &request.source, &reference);
        let origins = PullSecret(request.pull_secret).log_in(&origins)?;
        let digest = registry::pin(&origins, &reference).await?;
        let Reference { host, repository, .. } = &reference;
        Ok(v1::PinnedContainer {
            reference: format!("{host}/{repository}@sha256:{digest}"),
            insecure: origins.is_insecure(&reference),
        })
    }

    async fn manifest(
        &self,
        request: v1::GetContainerManifestRequest,
    ) -> Result<v1::ContainerManifest, PrepareError> {
        let reference = reference_of(&request.source)?;
        let origins = self.origins(&Access(request.access), &request.source, &reference);
        let origins = PullSecret(request.pull_secret).log_in(&origins)?;
        let architecture = Some(request.architecture.as_str()).filter(|name| !name.is_empty());
        let (manifest, blobs) = registry::container(&origins, &reference, architecture).await?;
        let Reference { host, repository, .. } = &reference;
        let blobs = blobs.into_iter().map(|digest| v1::ImageSpec {
            source: format!("oci://{host}/{repository}@sha256:{digest}"),
            checksum: digest.to_string(),
            disk_format: VERBATIM.to_owned(),
            ..v1::ImageSpec::default()
        });
        Ok(v1::ContainerManifest { manifest, blobs: blobs.collect() })
    }
}

fn reference_of(source: &str) -> Result<Reference, PrepareError> {
    let invalid = |message| PrepareError::InvalidField {
        field: "image.source",
        value: source.to_owned(),
        message,
    };
    let reference = source
        .strip_prefix("oci://")
        .ok_or_else(|| invalid("a container reference must begin with oci://".to_owned()))?;
    Reference::parse(reference).map_err(|it| invalid(it.to_string()))
}
