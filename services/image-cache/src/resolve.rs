//! Finds out which content a request means before anything is prepared: from Glance, a checksum file, a registry, or the
//! source's version.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use bessemer_image::checksum_file::{self, MAX_CHECKSUM_FILE_BYTES};
use bessemer_image::digest::{Algorithm, Digest};
use bessemer_image::permit::masked;
use url::Url;

use crate::access::Access;
use crate::cache::Shared;
use crate::catalogue::Key;
use crate::error::PrepareError;
use crate::fetch::{
    FetchError, Origins, S3_SCHEME, check_source, fetch_small, open_source, remote_version,
    with_retries,
};
use crate::registry;
use crate::request::{Checksum, ImageSpec, MD5_REFUSED, Request, Source, glance_image};

/// Checks a request. Glance is asked each time, so an image that was deleted or deactivated there is refused even if it is
/// prepared. The image must be visible to the project of `access`.
pub(crate) async fn request(
    shared: &Shared,
    mut spec: ImageSpec,
    name: String,
    access: Access,
) -> Result<Request, PrepareError> {
    if let Some(id) = glance_image(&spec.source) {
        spec.source = format!("glance://{id}");
        let complete = async {
            let origins = shared.origins();
            let glance = origins.glance()?;
            let record = with_retries(|| glance.record(id, access.project())).await?;
            record.complete(&mut spec).map_err(|it| FetchError::Permanent(it.to_string()))
        };
        shared.origins().in_time(complete).await.map_err(|error| error.of_source(&spec.source))?;
    }
    let mut request = Request::try_new(spec, name, shared.config.allow_md5)?;
    request.restrict(access, &shared.origins())?;
    Ok(request)
}

/// The key that equal requests share, and the digest that the source must have. A source in a registry is pinned, so the
/// registry decides each time whether the caller may have it.
pub(crate) async fn key(
    shared: &Arc<Shared>,
    request: &mut Request,
    origins: &Arc<Origins>,
) -> Result<(Key, Option<Digest>), PrepareError> {
    check_configured(shared, request)?;
    let mut expected = expected_digest(shared, request).await?;
    // A blob is named by its own digest, which the caller has from the manifest.
    if let Source::Oci(reference) = &request.source
        && !request.is_verbatim
    {
        let found = registry::resolve(origins, reference, request.architecture.as_deref()).await?;
        request.pin(found.manifest);
        expected = same_digest(request, expected, found.layer)?;
    }
    let content = match (&expected, &request.source) {
        (Some(digest), _) => format!("{}:{digest}", digest.algorithm()),
        (None, Source::File(path)) => local_version(shared, request, path).await?,
        (None, Source::Http(url)) if request.is_verbatim => remote_version(origins, url).await?,
        (None, Source::Http(_) | Source::Oci(_)) => {
            return Err(PrepareError::ChecksumMissing { source_url: request.spec.source.clone() });
        }
    };
    Ok((request.key(&content), expected))
}

/// The digest that the request gives, or that its checksum file lists.
pub(crate) async fn expected_digest(
    shared: &Shared,
    request: &Request,
) -> Result<Option<Digest>, PrepareError> {
    match &request.checksum {
        Checksum::Unknown => Ok(None),
        Checksum::Digest(digest) => Ok(Some(*digest)),
        Checksum::Listed(url) => listed(shared, request, url).await.map(Some),
    }
}

pub(crate) fn warn_of_md5(request: &Request, expected: Option<Digest>) {
    if expected.is_some_and(|digest| digest.algorithm() == Algorithm::Md5) {
        let source = masked(&request.spec.source);
        tracing::warn!(
            source,
            "the checksum is an MD5, which does not protect against a forged image; use SHA-256"
        );
    }
}

fn check_configured(shared: &Shared, request: &Request) -> Result<(), PrepareError> {
    match &request.source {
        Source::File(path) => check_source(shared, path),
        Source::Http(url) if url.scheme() == S3_SCHEME => {
            require_s3(shared, "image.source", &request.spec.source)
        }
        Source::Http(_) | Source::Oci(_) => Ok(()),
    }
}

fn require_s3(shared: &Shared, field: &'static str, value: &str) -> Result<(), PrepareError> {
    if shared.origins().has_s3() {
        return Ok(());
    }
    let message = "the image cache has no [s3] in its configuration; set the site's s3.endpoint and its login".to_owned();
    Err(PrepareError::InvalidField { field, value: value.to_owned(), message })
}

async fn local_version(
    shared: &Arc<Shared>,
    request: &Request,
    path: &Path,
) -> Result<String, PrepareError> {
    let (shared, path, source_url) =
        (Arc::clone(shared), path.to_owned(), request.spec.source.clone());
    let version = move || {
        let file = open_source(&shared, &path)?;
        file_version(&file).map_err(|error| PrepareError::SourceUnreachable {
            source_url,
            message: error.to_string(),
        })
    };
    tokio::task::spawn_blocking(version).await.map_err(|_| PrepareError::Lost)?
}

/// The source's digest in a checksum file.
async fn listed(shared: &Shared, request: &Request, url: &Url) -> Result<Digest, PrepareError> {
    if url.scheme() == S3_SCHEME {
        request.access.require(url.as_str())?;
        require_s3(shared, "image.checksum", url.as_str())?;
    }
    let origins = request.access.origins(&shared.origins(), url.as_str(), url);
    let file = fetch_small(&origins, url, MAX_CHECKSUM_FILE_BYTES as u64, None).await?;
    let invalid = |message| PrepareError::ChecksumInvalid {
        field: "image.checksum",
        value: url.to_string(),
        message,
    };
    let file = bessemer_runtime::text::decode_lossy(&file).into_bytes();
    let own_name = url.path().rsplit('/').next().unwrap_or_default();
    let own_name = percent_encoding::percent_decode_str(own_name).decode_utf8_lossy();
    let digest = checksum_file::find_in_named(&file, &own_name, &request.file_name())
        .map_err(|error| invalid(error.to_string()))?;
    if digest.algorithm() == Algorithm::Md5 && !shared.config.allow_md5 {
        return Err(invalid(format!("it lists only {MD5_REFUSED}")));
    }
    Ok(digest)
}

/// Checks the registry's digest against the requested one, if any.
fn same_digest(
    request: &Request,
    asked: Option<Digest>,
    found: Digest,
) -> Result<Option<Digest>, PrepareError> {
    match asked {
        Some(expected) if expected != found => Err(PrepareError::ChecksumMismatch {
            source_url: request.spec.source.clone(),
            expected: Box::new(expected),
            found: Box::new(found),
        }),
        Some(_) | None => Ok(Some(found)),
    }
}

/// A version string that changes when the file is modified or replaced.
pub(crate) fn file_version(file: &File) -> std::io::Result<String> {
    let file = file.metadata()?;
    let (inode, bytes) = (file.ino(), file.len());
    Ok(format!("{inode}/{bytes}/{}.{:09}", file.mtime(), file.mtime_nsec()))
}
