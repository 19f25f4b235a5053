//! Resolves a reference to a single blob, through an optional index and a manifest.

use std::fmt;
use std::sync::Arc;

use bessemer_image::digest::{Algorithm, Digest, Hasher};
use bessemer_image::oci::{Document, MAX_DOCUMENT_BYTES, Refused};

use super::reference::{Reference, Version};
use crate::error::PrepareError;
use crate::fetch::{Origins, fetch_small};

/// The OCI and Docker media types of manifests and indices.
const ACCEPT: &str = "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, \
                      application/vnd.docker.distribution.manifest.v2+json, \
                      application/vnd.docker.distribution.manifest.list.v2+json";

/// The image of a disk in a registry.
pub(crate) struct Artifact {
    /// The artifact's immutable identifier.
    pub(crate) manifest: Digest,
    /// The digest of the image file.
    pub(crate) layer: Digest,
}

/// Resolves `reference` for an architecture. A tag is looked up only here; later steps use the
/// digests.
pub(crate) async fn resolve(
    origins: &Arc<Origins>,
    reference: &Reference,
    architecture: Option<&str>,
) -> Result<Artifact, PrepareError> {
    let Fetched { document, digest, .. } =
        manifest_for(origins, reference, |it| it.image_for(architecture)).await?;
    let layer = document.only_layer().map_err(|error| refused(reference, error))?;
    Ok(Artifact { manifest: digest, layer })
}

/// The manifest of a container for an architecture, and its blobs: the configuration, then the layers.
pub(crate) async fn container(
    origins: &Arc<Origins>,
    reference: &Reference,
    architecture: Option<&str>,
) -> Result<(Vec<u8>, Vec<Digest>), PrepareError> {
    let Fetched { document, content, .. } =
        manifest_for(origins, reference, |it| it.container_for(architecture)).await?;
    Ok((content, document.container_blobs().map_err(|error| refused(reference, error))?))
}

/// Whether the reference is for `bootc`. A container with one layer may only wrap a disk image, so
/// its labels decide.
pub(crate) async fn is_bootable_container(
    origins: &Arc<Origins>,
    reference: &Reference,
    architecture: &str,
) -> Result<bool, PrepareError> {
    let manifest =
        manifest_for(origins, reference, |it| it.image_for(Some(architecture))).await?.document;
    let Ok(blobs) = manifest.container_blobs() else { return Ok(false) };
    let [configuration, _only_layer] = blobs[..] else { return Ok(true) };
    let url = origins.registry_url(reference, "blobs", &Version::Digest(configuration).to_string());
    let content = fetch_small(origins, &url, MAX_DOCUMENT_BYTES as u64, None).await?;
    Ok(bessemer_image::oci::is_bootable(&serde_json::from_slice(&content).unwrap_or_default()))
}

/// A manifest or an index as the registry sent it.
pub(super) struct Fetched {
    pub(super) document: Document,
    pub(super) digest: Digest,
    content: Vec<u8>,
}

async fn manifest_for(
    origins: &Arc<Origins>,
    reference: &Reference,
    choose: impl FnOnce(&Document) -> Result<Option<Digest>, Refused>,
) -> Result<Fetched, PrepareError> {
    let fetched = fetch(origins, reference, &reference.version).await?;
    match choose(&fetched.document).map_err(|error| refused(reference, error))? {
        Some(image) => fetch(origins, reference, &Version::Digest(image)).await,
        None => Ok(fetched),
    }
}

/// Fetches a manifest or an index. Verifies its digest if `version` is one.
pub(super) async fn fetch(
    origins: &Arc<Origins>,
    reference: &Reference,
    version: &Version,
) -> Result<Fetched, PrepareError> {
    let url = origins.registry_url(reference, "manifests", &version.to_string());
    let content = fetch_small(origins, &url, MAX_DOCUMENT_BYTES as u64, Some(ACCEPT)).await?;
    let mut hasher = Hasher::new(Algorithm::Sha256);
    hasher.update(&content);
    let found = hasher.finish();
    if let Version::Digest(expected) = version
        && found != *expected
    {
        return Err(refused(reference, format!("manifest {expected} arrived as {found}")));
    }
    let document = Document::parse(&content).map_err(|error| refused(reference, error))?;
    Ok(Fetched { document, digest: found, content })
}

pub(super) fn refused(reference: &Reference, reason: impl fmt::Display) -> PrepareError {
    let Reference { host, repository, version } = reference;
    let separator = if matches!(version, Version::Digest(_)) { '@' } else { ':' };
    let source_url = format!("oci://{host}/{repository}{separator}{version}");
    PrepareError::SourceRefused { source_url, message: reason.to_string() }
}
