//! Uploads a local image file that the image caches cannot read.

use std::io;
use std::path::Path;

use bessemer_proto::v1::{
    FindLocalImageRequest, ImageSpec, ListImagesRequest, PrepareImageRequest, UploadImageRequest,
};
use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use uuid::Uuid;

use crate::{Client, Error};

const PIECE_BYTES: u64 = 2 << 20;

/// How far an upload is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct UploadProgress {
    /// Once all are sent, the cache prepares the image.
    pub sent_bytes: u64,
    /// The size of the file.
    pub total_bytes: u64,
}

/// A failed upload.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UploadError {
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] io::Error),
    /// The file has no content.
    #[error("the file is empty")]
    Empty,
    /// The cluster refused the file, or was unreachable.
    #[error(transparent)]
    Call(#[from] Error),
}

impl Client {
    /// Makes the file at `path` available to the caches, and returns the image to deploy.
    ///
    /// `image` has the file's `file://` URL as its source. It is returned unchanged if the caches
    /// can read that file themselves. Content that was uploaded before is not sent again.
    ///
    /// # Errors
    /// [`UploadError`], also if the file is not a valid image.
    pub async fn upload_if_needed(
        &self,
        path: &Path,
        mut image: ImageSpec,
        mut observe: impl FnMut(UploadProgress),
    ) -> Result<ImageSpec, UploadError> {
        let metadata = tokio::fs::metadata(path).await?;
        let request = FindLocalImageRequest {
            path: std::path::absolute(path)?.to_string_lossy().into_owned(),
            size_bytes: metadata.len(),
            modified_at: metadata.modified().ok().map(Into::into),
        };
        // An older cluster takes no uploads, and a deployment waits for a cache that is down.
        if !self.find_local_image(request).await.is_ok_and(|found| !found.is_readable) {
            return Ok(image);
        }
        let digest = sha256(path).await?;
        if image.os_hash_value.is_empty() && ["", &digest].contains(&image.checksum.as_str()) {
            image.checksum = digest;
            if let Some(ImageSpec { source, disk_format, .. }) = self.find_upload(&image).await? {
                return Ok(ImageSpec { source, disk_format, ..image });
            }
        }
        let upload_id = Uuid::new_v4().to_string();
        let mut progress = UploadProgress { sent_bytes: 0, total_bytes: metadata.len() };
        let mut source = None;
        let mut file = File::open(path).await?;
        while let Some(data) = read_piece(&mut file).await? {
            let request = UploadImageRequest {
                upload_id: upload_id.clone(),
                offset_bytes: progress.sent_bytes,
                data,
            };
            progress.sent_bytes += request.data.len() as u64;
            source = Some(self.upload_image(request).await?.source);
            observe(progress);
        }
        // Checksum files list the file by its name.
        let name = image.source.rsplit('/').next().unwrap_or_default();
        image.source = format!("{}/{name}", source.ok_or(UploadError::Empty)?);
        // A cache that missed the upload can copy the prepared image, which also outlasts it.
        let mut updates = self.prepare_image(PrepareImageRequest {
            image: Some(image.clone()),
            ..Default::default()
        });
        while updates.try_next().await?.is_some() {}
        Ok(image)
    }

    /// An earlier upload with the image's checksum and format.
    async fn find_upload(&self, image: &ImageSpec) -> Result<Option<ImageSpec>, Error> {
        let prepared = self.list_images(ListImagesRequest {}).await?.images;
        Ok(prepared.into_iter().filter_map(|it| it.spec).find(|spec| {
            spec.source.starts_with("file:///bessemer-uploads/")
                && [&spec.checksum, &spec.os_hash_value].contains(&&image.checksum)
                && (image.disk_format.is_empty() || spec.disk_format == image.disk_format)
        }))
    }
}

async fn sha256(path: &Path) -> io::Result<String> {
    let mut file = File::open(path).await?;
    let mut hasher = Sha256::new();
    while let Some(piece) = read_piece(&mut file).await? {
        hasher.update(piece);
    }
    Ok(hex::encode(hasher.finalize()))
}

async fn read_piece(file: &mut File) -> io::Result<Option<Vec<u8>>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES as usize);
    file.take(PIECE_BYTES).read_to_end(&mut piece).await?;
    Ok((!piece.is_empty()).then_some(piece))
}
