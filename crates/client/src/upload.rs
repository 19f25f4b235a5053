//! Uploads a local image file that the image caches cannot read.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use bessemer_proto::message;
use bessemer_proto::v1::{
    BeginUploadRequest, FindLocalImageRequest, ImageSpec, ListImagesRequest, PrepareImageRequest,
    UploadImageRequest, UploadPieceRequest,
};
use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tonic::Code;
use uuid::Uuid;

use crate::{Client, Error};

const UPLOADS: &str = "file:///bessemer-uploads";

/// The unit in which zeros are skipped, and the size of the first piece.
const BLOCK_BYTES: u64 = 64 << 10;
const PIECE_BYTES_MIN: u64 = 8 << 10;
const PIECE_BYTES_MAX: u64 = 2 << 20;

/// Less than the timeout of a keepalive ping, which queues behind the piece.
const PIECE_TIME: Duration = Duration::from_secs(1);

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

        match self.find_local_image(request).await {
            Ok(found) if !found.is_readable => {}
            Ok(_) => return Ok(image),
            // A caller who is denied cannot deploy either, and is told so by that request.
            Err(Error::Refused(it)) if it.code == Code::PermissionDenied => return Ok(image),
            Err(error) => return Err(error.into()),
        }
        let content = Content::of(path).await?;
        if content.size_bytes == 0 {
            return Err(UploadError::Empty);
        }
        if image.os_hash_value.is_empty() && image.checksum.is_empty() {
            image.checksum = hex::encode(content.sha256);
        }
        if let Some(ImageSpec { source, disk_format, .. }) =
            self.find_upload(&image, &content).await?
        {
            return Ok(ImageSpec { source, disk_format, ..image });
        }
        match self.send_and_prepare(path, &content, image.clone(), &mut observe).await {
            // A cache was lost, or another caller's upload of the same content was refused.
            Err(UploadError::Call(error))
                if matches!(error.reason(), Some("INVALID_FIELD" | "IMAGE_SOURCE_REFUSED")) => {}
            result => return result,
        }
        self.send_and_prepare(path, &content, image, &mut observe).await
    }

    async fn send_and_prepare(
        &self,
        path: &Path,
        content: &Content,
        mut image: ImageSpec,
        observe: &mut impl FnMut(UploadProgress),
    ) -> Result<ImageSpec, UploadError> {
        let source = self.send(path, content, observe).await?;
        // Checksum files list the file by its name.
        let name = image.source.rsplit('/').next().unwrap_or_default();
        image.source = format!("{source}/{name}");
        // A cache that missed the upload can copy the prepared image, which also outlasts it.
        let mut updates = self.prepare_image(PrepareImageRequest {
            image: Some(image.clone()),
            ..Default::default()
        });
        while updates.try_next().await?.is_some() {}
        Ok(image)
    }

    /// An earlier upload of the same content, with the image's checksum and format.
    async fn find_upload(
        &self,
        image: &ImageSpec,
        content: &Content,
    ) -> Result<Option<ImageSpec>, Error> {
        let checksum =
            if image.checksum.is_empty() { &image.os_hash_value } else { &image.checksum };
        // Older uploads have random ids, so only a SHA-256 shows their content.
        let id =
            if *checksum == hex::encode(content.sha256) { String::new() } else { content.id() };
        let prefix = format!("{UPLOADS}/{id}");
        let prepared = self.list_images(ListImagesRequest {}).await?.images;
        Ok(prepared.into_iter().filter_map(|it| it.spec).find(|spec| {
            spec.source.starts_with(&prefix)
                && [&spec.checksum, &spec.os_hash_value].contains(&checksum)
                && (image.disk_format.is_empty() || spec.disk_format == image.disk_format)
        }))
    }

    /// Sends what the caches lack of the file, and returns its source URL.
    async fn send(
        &self,
        path: &Path,
        content: &Content,
        observe: &mut impl FnMut(UploadProgress),
    ) -> Result<String, UploadError> {
        let Content { size_bytes, data_bytes, .. } = *content;
        let request =
            message!(BeginUploadRequest { upload_id: content.id(), size_bytes, data_bytes });
        let upload_id = content.id();
        let mut offset_bytes = self.begin_upload(request).await?.offset_bytes;
        let mut piece_bytes = BLOCK_BYTES;
        let mut file = File::open(path).await?;
        while offset_bytes < size_bytes {
            let (data, zero_bytes) =
                content.read_piece(&mut file, offset_bytes, piece_bytes).await?;
            let length = data.len() as u64;
            let piece = UploadImageRequest { upload_id: upload_id.clone(), offset_bytes, data };
            let started = Instant::now();
            let sent = self
                .upload_piece(message!(UploadPieceRequest {
                    piece: Some(piece),
                    zero_bytes,
                    size_bytes
                }))
                .await;
            match sent {
                Ok(_) => {
                    offset_bytes += length + zero_bytes;
                    piece_bytes = next_piece_bytes(piece_bytes, length, started.elapsed());
                    observe(UploadProgress { sent_bytes: offset_bytes, total_bytes: size_bytes });
                }
                // The link may have become slower.
                Err(error) if is_unanswered(&error) && piece_bytes > PIECE_BYTES_MIN => {
                    piece_bytes = PIECE_BYTES_MIN
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(format!("{UPLOADS}/{upload_id}"))
    }
}

fn is_unanswered(error: &Error) -> bool {
    matches!(error, Error::Unreachable { .. }) || error.reason() == Some("NO_IMAGE_CACHE")
}

/// Adapts the size of pieces to the link.
fn next_piece_bytes(current: u64, sent_bytes: u64, took: Duration) -> u64 {
    let next = if took > PIECE_TIME {
        current / 2
    } else if took < PIECE_TIME / 2 && sent_bytes == current {
        current * 2
    } else {
        current
    };
    next.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX)
}

/// The result of one pass over a file.
struct Content {
    sha256: [u8; 32],
    size_bytes: u64,
    data_bytes: u64,
    /// For each block, whether it holds only zeros.
    is_zero: Vec<bool>,
}

impl Content {
    async fn of(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path).await?;
        let mut hasher = Sha256::new();
        let mut content =
            Self { sha256: [0; 32], size_bytes: 0, data_bytes: 0, is_zero: Vec::new() };
        let zeros = vec![0; BLOCK_BYTES as usize];
        let mut buffer = Vec::with_capacity(PIECE_BYTES_MAX as usize);
        while (&mut file).take(PIECE_BYTES_MAX).read_to_end(&mut buffer).await? > 0 {
            hasher.update(&buffer);
            for block in buffer.chunks(zeros.len()) {
                let is_zero = block == zeros;
                content.size_bytes += block.len() as u64;
                content.data_bytes += if is_zero { 0 } else { block.len() as u64 };
                content.is_zero.push(is_zero);
            }
            buffer.clear();
        }
        Ok(Self { sha256: hasher.finalize().into(), ..content })
    }

    /// The same for all uploads of this content.
    fn id(&self) -> String {
        Uuid::new_v5(&Uuid::NAMESPACE_OID, &self.sha256).to_string()
    }

    /// Up to `limit` bytes at `offset`, and the length of the zeros that can be skipped after them.
    async fn read_piece(
        &self,
        file: &mut File,
        offset: u64,
        limit: u64,
    ) -> io::Result<(Vec<u8>, u64)> {
        let run_end = |mut position: u64, limit: u64, of_zeros: bool| {
            while position < limit && self.is_zero[(position / BLOCK_BYTES) as usize] == of_zeros {
                position = (position + 1).next_multiple_of(BLOCK_BYTES);
            }
            position.min(limit)
        };
        let data_end = run_end(offset, self.size_bytes.min(offset + limit), false);
        let mut data = vec![0; (data_end - offset) as usize];
        file.seek(io::SeekFrom::Start(offset)).await?;
        file.read_exact(&mut data).await?;
        Ok((data, run_end(data_end, self.size_bytes, true) - data_end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_adapt_to_the_link() {
        for bytes_per_second in [20_000, 312_500, 100_000_000] {
            let time = |bytes| Duration::from_millis(150 + bytes * 1000 / bytes_per_second);
            let settled = (0..20).fold(BLOCK_BYTES, |it, _| next_piece_bytes(it, it, time(it)));
            assert!(time(settled) <= PIECE_TIME, "{bytes_per_second}");
            assert!(settled == PIECE_BYTES_MAX || time(settled) >= PIECE_TIME / 2);
        }
    }
}
