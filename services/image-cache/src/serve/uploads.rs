//! The gRPC service for files that callers upload.

use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use bessemer_proto::v1;
use bessemer_proto::v1::image_upload_service_server::ImageUploadService;
use tonic::{Request, Response, Status};

use super::grpc::blocking;
use crate::cache::Shared;
use crate::error::PrepareError;
use crate::fetch::{UPLOADS, open_source};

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

    async fn upload_image(
        &self,
        request: Request<v1::UploadImageRequest>,
    ) -> Result<Response<v1::UploadImageResponse>, Status> {
        let (shared, request) = (Arc::clone(&self.0), request.into_inner());
        let source =
            blocking(move || store(&shared, &request)).await?.map_err(|error| error.to_status())?;
        Ok(Response::new(v1::UploadImageResponse { source }))
    }
}

/// Returns the source URL.
fn store(shared: &Shared, request: &v1::UploadImageRequest) -> Result<String, PrepareError> {
    let invalid = |field, value: String, message: &str| PrepareError::InvalidField {
        field,
        value,
        message: message.to_owned(),
    };
    let id: uuid::Uuid = request
        .upload_id
        .parse()
        .map_err(|_| invalid("upload_id", request.upload_id.clone(), "it is not a UUID"))?;
    let source_url = format!("file://{UPLOADS}/{id}");
    let (image_bytes, limit_bytes) = (
        request.offset_bytes.saturating_add(request.data.len() as u64),
        shared.config.max_image_bytes,
    );
    if image_bytes > limit_bytes {
        return Err(PrepareError::TooLarge { source_url, image_bytes, limit_bytes });
    }
    let path = shared.layout.uploads_dir().join(id.to_string());
    if request.offset_bytes > std::fs::metadata(&path).map_or(0, |file| file.len()) {
        return Err(invalid(
            "offset_bytes",
            request.offset_bytes.to_string(),
            "this cache has missed earlier pieces; upload the file again",
        ));
    }
    let file = std::fs::File::options().write(true).create(true).truncate(false).open(&path);
    file.and_then(|file| file.write_all_at(&request.data, request.offset_bytes)).map_err(
        |error| {
            // It must not keep a full disk full.
            std::fs::remove_file(&path).ok();
            PrepareError::storage("write", &path, error)
        },
    )?;
    Ok(source_url)
}
