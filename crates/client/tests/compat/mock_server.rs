//! A server implements only the methods that it needs.

use bessemer_proto::v1::container_service_server::ContainerService;
use bessemer_proto::v1::{GetContainerManifestRequest, PinContainerRequest, PinnedContainer};
use tonic::{Code, Request, Response, Status};

/// Implements the service as the first release declared it.
struct Mock;

#[tonic::async_trait]
impl ContainerService for Mock {
    async fn pin_container(
        &self,
        _request: Request<PinContainerRequest>,
    ) -> Result<Response<PinnedContainer>, Status> {
        Ok(Response::new(PinnedContainer::default()))
    }
}

#[tokio::test]
async fn omitted_method_responds_with_unimplemented() {
    let request = Request::new(GetContainerManifestRequest::default());
    let status = Mock.get_container_manifest(request).await.unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
    assert_eq!(status.message(), "get_container_manifest is not implemented");
}
