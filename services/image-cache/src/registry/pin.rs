//! Pins a container reference to its immutable manifest digest.

use std::sync::Arc;

use bessemer_image::digest::Digest;

use super::reference::Reference;
use super::resolve::{Fetched, fetch, refused};
use crate::error::PrepareError;
use crate::fetch::Origins;

/// The digest of the manifest, or of the index: podman takes the machine's own architecture from that.
pub(crate) async fn pin(
    origins: &Arc<Origins>,
    reference: &Reference,
) -> Result<Digest, PrepareError> {
    let Fetched { document, digest, .. } = fetch(origins, reference, &reference.version).await?;
    document.check_container().map_err(|error| refused(reference, error))?;
    Ok(digest)
}
