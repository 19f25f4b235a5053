//! Uploads the file that `--image` names, and shows the progress.

use std::io::Read;
use std::path::Path;

use bessemer_client::{UploadError, UploadProgress};
use bessemer_proto::v1::ImageSpec;
use sha2::{Digest, Sha256};

use crate::failure::Failure;
use crate::progress::{Plain, Screen};
use crate::session::Session;

/// If `argument` is a local file that the caches cannot read, makes its upload the image's source.
pub(crate) async fn if_needed(
    session: &Session,
    argument: &str,
    image: &mut ImageSpec,
) -> Result<(), Failure> {
    let path = Path::new(argument);
    // A path that does not exist here may exist on the caches' hosts.
    if !path.is_file() {
        return Ok(());
    }
    let mut screen = Screen::stderr();
    let show = |UploadProgress { sent_bytes, total_bytes, .. }| {
        let figures = format!("{} %", sent_bytes * 100 / total_bytes.max(1));
        let line = if sent_bytes < total_bytes {
            format!("uploading {argument}: {figures}")
        } else {
            format!("preparing {argument}")
        };
        screen.draw(
            &[line],
            &[Plain { about: argument.to_owned(), stage: "uploading".into(), figures }],
        );
    };
    let uploaded = Box::pin(session.client.upload_if_needed(path, image.clone(), show)).await;
    *image = uploaded.map_err(|error| match error {
        UploadError::Call(error) if error.reason() == Some("PERMISSION_DENIED") => {
            Failure::refused(format!(
                "cannot upload {argument}: that needs the role operator without a project"
            ))
            .hint("give a URL or, without a project, an image's name")
        }
        UploadError::Call(error) => error.into(),
        error => Failure::refused(format!("cannot read {argument}: {error}")),
    })?;
    Ok(())
}

/// Gives a local file without a checksum its SHA-256.
pub(crate) fn add_digest(argument: &str, image: &mut ImageSpec) -> Result<(), Failure> {
    if !Path::new(argument).is_file()
        || !image.checksum.is_empty()
        || !image.os_hash_value.is_empty()
    {
        return Ok(());
    }
    let unreadable = |error| Failure::refused(format!("cannot read {argument}: {error}"));
    let mut file = std::fs::File::open(argument).map_err(unreadable)?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    while let length @ 1.. = file.read(&mut buffer).map_err(unreadable)? {
        hasher.update(&buffer[..length]);
    }
    image.checksum = hex::encode(hasher.finalize());
    Ok(())
}
