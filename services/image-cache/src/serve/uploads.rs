//! The gRPC service for files that callers upload.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use bessemer_proto::v1::image_upload_service_server::ImageUploadService;
use bessemer_proto::{message, v1};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::grpc::blocking;
use crate::cache::Shared;
use crate::error::PrepareError;
use crate::fetch::open_source;
use crate::uploads::{Piece, source_of};

pub(crate) struct Uploads(pub(crate) Arc<Shared>);

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ImageUploadService for Uploads {
    async fn find_local_image(
        &self,
        request: Request<v1::FindLocalImageRequest>,
    ) -> Result<Response<v1::FindLocalImageResponse>, Status> {
        let (shared, request) = (Arc::clone(&self.0), request.into_inner());
        let modified_at = request.modified_at.unwrap_or_default();
        let find = move || {
            let file = open_source(&shared, request.path.as_ref())
                .ok()
                .and_then(|file| file.metadata().ok());
            file.is_some_and(|file| {
                (file.len(), file.mtime()) == (request.size_bytes, modified_at.seconds)
            })
        };
        Ok(Response::new(v1::FindLocalImageResponse { is_readable: blocking(find).await? }))
    }

    async fn begin_upload(
        &self,
        request: Request<v1::BeginUploadRequest>,
    ) -> Result<Response<v1::BeginUploadResponse>, Status> {
        let v1::BeginUploadRequest { upload_id, size_bytes, data_bytes, .. } = request.into_inner();
        check_stated(size_bytes)?;
        let data_bytes = if data_bytes == 0 { size_bytes } else { data_bytes.min(size_bytes) };
        let begin = self.run(&upload_id, move |shared, id| {
            shared.uploads.begin(shared, id, size_bytes, data_bytes)
        });
        Ok(Response::new(message!(v1::BeginUploadResponse { offset_bytes: begin.await? })))
    }

    async fn upload_piece(
        &self,
        request: Request<v1::UploadPieceRequest>,
    ) -> Result<Response<v1::UploadImageResponse>, Status> {
        let v1::UploadPieceRequest { piece, zero_bytes, size_bytes, .. } = request.into_inner();
        check_stated(size_bytes)?;
        self.store(piece.unwrap_or_default(), zero_bytes, Some(size_bytes)).await
    }

    async fn upload_image(
        &self,
        request: Request<v1::UploadImageRequest>,
    ) -> Result<Response<v1::UploadImageResponse>, Status> {
        self.store(request.into_inner(), 0, None).await
    }

    async fn end_upload(
        &self,
        request: Request<v1::EndUploadRequest>,
    ) -> Result<Response<v1::EndUploadResponse>, Status> {
        let v1::EndUploadRequest { upload_id, discard, .. } = request.into_inner();
        self.run(&upload_id, move |shared, id| {
            let failed = |error| PrepareError::storage("clear", shared.layout.uploads_dir(), error);
            shared.uploads.end(shared, id, discard).map_err(failed)
        })
        .await?;
        Ok(Response::new(v1::EndUploadResponse::default()))
    }
}

impl Uploads {
    async fn store(
        &self,
        request: v1::UploadImageRequest,
        zero_bytes: u64,
        size_bytes: Option<u64>,
    ) -> Result<Response<v1::UploadImageResponse>, Status> {
        let v1::UploadImageRequest { upload_id, offset_bytes, data } = request;
        let piece = Piece { offset_bytes, data, zero_bytes, size_bytes };
        let store = self.run(&upload_id, move |shared, id| {
            shared.uploads.store(shared, id, &piece).map(|()| source_of(id))
        });
        Ok(Response::new(v1::UploadImageResponse { source: store.await? }))
    }

    async fn run<T: Send + 'static>(
        &self,
        id: &str,
        work: impl FnOnce(&Shared, Uuid) -> Result<T, PrepareError> + Send + 'static,
    ) -> Result<T, Status> {
        let id = id.parse().map_err(|_| invalid("upload_id", id, "it is not a UUID"))?;
        let shared = Arc::clone(&self.0);
        blocking(move || work(&shared, id)).await?.map_err(|error| error.to_status())
    }
}

fn check_stated(size_bytes: u64) -> Result<(), Status> {
    if size_bytes == 0 { Err(invalid("size_bytes", "0", "give the file's size")) } else { Ok(()) }
}

fn invalid(field: &'static str, value: &str, message: &str) -> Status {
    PrepareError::InvalidField { field, value: value.to_owned(), message: message.to_owned() }
        .to_status()
}
