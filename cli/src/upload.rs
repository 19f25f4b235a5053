//! Uploads a local image file that the image caches cannot read.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use bessemer_proto::v1::{
    FindLocalImageRequest, ImageSpec, ListImagesRequest, PrepareImageRequest, UploadImageRequest,
};
use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::failure::Failure;
use crate::progress::{Plain, Screen};
use crate::session::Session;

const PIECE_BYTES: u64 = 2 << 20;

/// If `argument` is a file here that the caches cannot read, uploads it and makes the upload the image's source.
pub(crate) async fn if_needed(
    session: &Session,
    argument: &str,
    image: &mut ImageSpec,
) -> Result<(), Failure> {
    let unreadable = |error| Failure::refused(format!("cannot read {argument}: {error}"));
    // A path that does not exist here may exist on the caches' hosts.
    let Some(metadata) = std::fs::metadata(argument).ok().filter(std::fs::Metadata::is_file) else {
        return Ok(());
    };
    let path = std::path::absolute(argument).map_err(unreadable)?;
    let request = FindLocalImageRequest {
        path: path.to_string_lossy().into_owned(),
        size_bytes: metadata.len(),
        modified_at: metadata.modified().ok().map(Into::into),
    };
    // An older cluster takes no uploads, and a deployment waits for a cache that is down.
    if !session.client.find_local_image(request).await.is_ok_and(|found| !found.is_readable) {
        return Ok(());
    }
    let mut hasher = Sha256::new();
    for piece in pieces(&path).map_err(unreadable)? {
        hasher.update(piece.map_err(unreadable)?);
    }
    let digest = hex::encode(hasher.finalize());
    let prepared = session.client.list_images(ListImagesRequest {}).await?.images;
    let is_same = |spec: &ImageSpec| {
        spec.source.starts_with("file:///bessemer-uploads/")
            && (spec.checksum == digest || spec.os_hash_value == digest)
            && (image.disk_format.is_empty() || spec.disk_format == image.disk_format)
    };
    let has_checksum =
        !image.checksum.is_empty() && image.checksum != digest || !image.os_hash_value.is_empty();
    if let Some(same) =
        prepared.into_iter().filter_map(|it| it.spec).find(is_same).filter(|_| !has_checksum)
    {
        (image.source, image.checksum, image.disk_format) = (same.source, digest, same.disk_format);
        return Ok(());
    }
    let (upload_id, mut offset_bytes, mut source, mut screen) =
        (Uuid::new_v4().to_string(), 0, String::new(), Screen::stderr());
    for piece in pieces(&path).map_err(unreadable)? {
        let data = piece.map_err(unreadable)?;
        let request = UploadImageRequest { upload_id: upload_id.clone(), offset_bytes, data };
        offset_bytes += request.data.len() as u64;
        source = session.client.upload_image(request).await?.source;
        let figures = format!("{} %", offset_bytes * 100 / metadata.len().max(1));
        screen.draw(
            &[format!("uploading {argument}: {figures}")],
            &[Plain { about: argument.to_owned(), stage: "uploading".into(), figures }],
        );
    }
    if source.is_empty() {
        return Err(Failure::refused(format!("{argument} is empty")));
    }
    // Checksum files list the file by its name.
    image.source = format!("{source}/{}", image.source.rsplit('/').next().unwrap_or_default());
    if !has_checksum {
        image.checksum = digest;
    }
    // A cache that missed the upload can copy the prepared image, which also outlasts the upload.
    screen.draw(&[format!("preparing {argument}")], &[]);
    prepare(session, image.clone()).await
}

/// Waits until the image is prepared.
pub(crate) async fn prepare(session: &Session, image: ImageSpec) -> Result<(), Failure> {
    let mut updates = session
        .client
        .prepare_image(PrepareImageRequest { image: Some(image), ..Default::default() });
    while updates.try_next().await?.is_some() {}
    Ok(())
}

fn pieces(path: &Path) -> std::io::Result<impl Iterator<Item = std::io::Result<Vec<u8>>>> {
    let file = File::open(path)?;
    Ok(std::iter::from_fn(move || {
        let mut piece = Vec::with_capacity(PIECE_BYTES as usize);
        (&file)
            .take(PIECE_BYTES)
            .read_to_end(&mut piece)
            .map(|bytes| (bytes > 0).then_some(piece))
            .transpose()
    }))
}
