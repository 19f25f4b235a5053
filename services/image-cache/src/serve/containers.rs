//! Containers, which the cache does not hold: it only knows the registries, and who it is to them.

use std::sync::Arc;

use bessemer_proto::v1;
use bessemer_proto::v1::container_service_server::ContainerService;
use tonic::{Request, Response, Status};

use crate::cache::Shared;
use crate::error::PrepareError;
use crate::registry::{self, PullSecret, Reference};

/// Answers gRPC calls about containers.
pub(crate) struct Containers(pub(crate) Arc<Shared>);

#[tonic::async_trait]
impl ContainerService for Containers {
    async fn pin_container(
        &self,
        request: Request<v1::PinContainerRequest>,
    ) -> Result<Response<v1::PinnedContainer>, Status> {
        self.pin(request.into_inner()).await.map(Response::new).map_err(|error| error.to_status())
    }
}

impl Containers {
    async fn pin(
        &self,
        request: v1::PinContainerRequest,
    ) -> Result<v1::PinnedContainer, PrepareError> {
        let no_reference = |message| PrepareError::InvalidField {
            field: "image.source",
            value: request.source.clone(),
            message,
        };
        let reference = request.source.strip_prefix("oci://").ok_or_else(|| {
            no_reference("it does not begin with oci://, as containers' references do".to_owned())
        })?;
        let reference = Reference::parse(reference).map_err(no_reference)?;
        let origins = PullSecret(request.pull_secret).log_in(&self.0.origins)?;
        let digest = registry::pin(&origins, &reference).await?;
        let Reference { host, repository, .. } = &reference;
        Ok(v1::PinnedContainer {
            reference: format!("{host}/{repository}@sha256:{digest}"),
            insecure: origins.is_insecure(&reference),
        })
    }
}
