//! Identifies and authorises image readers.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use ::http::StatusCode;
use ::http::request::Parts;
use axum::extract::{ConnectInfo, FromRequestParts, RawPathParams};
use bessemer_image::pack::ManifestDigest;
use bessemer_image::permit::{Permit, PermitKey, PermitRefused};
use bessemer_runtime::tls::Peer;
use uuid::Uuid;

use super::problem::Problem;
use crate::cache::Shared;

/// The identity to which a rate limit applies.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Client {
    /// With signed URLs: the deployment, regardless of its address.
    Deployment(Uuid),
    /// Without signed URLs: the peer address.
    Address(IpAddr),
}

/// A client that is authorised to read an image.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) image: ManifestDigest,
    pub(super) client: Client,
}

impl FromRequestParts<Arc<Shared>> for Reader {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, shared: &Arc<Shared>) -> Result<Self, Problem> {
        let address = parts.extensions.get::<ConnectInfo<Peer>>().map(|it| it.0.address.ip());
        let path = RawPathParams::from_request_parts(parts, shared)
            .await
            .map_err(|error| Problem::not_found(error.to_string()))?;
        let part = |name| path.iter().find(|(key, _)| *key == name).map(|(_, value)| value);
        let image = part("id").unwrap_or_default().parse();
        let image = image.map_err(|error| Problem::not_found(format!("{error}")))?;
        let keys =
            Vec::from_iter(shared.permit_keys.iter().map(bessemer_runtime::config::Reloaded::get));
        let permit = checked(part("permit"), image, &keys)?;
        let client = match (permit, address) {
            (Some(permit), _) => Client::Deployment(permit.deployment),
            (None, Some(address)) => Client::Address(address),
            (None, None) => {
                let message = "the connection has no address";
                return Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "DEFECT", message));
            }
        };
        Ok(Self { image, client })
    }
}

/// Verifies a URL's permit. `None` if permits are not required.
fn checked(
    permit: Option<&str>,
    image: ManifestDigest,
    keys: &[PermitKey],
) -> Result<Option<Permit>, Problem> {
    if keys.is_empty() {
        return Ok(None);
    }
    let refused = |reason, message| Problem::new(StatusCode::FORBIDDEN, reason, message);
    let Some(permit) = permit else {
        let message = "reading an image requires a URL signed by a conductor".to_owned();
        return Err(refused("URL_NOT_SIGNED", message));
    };
    let now =
        bessemer_runtime::clock::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Permit::check(permit, image, keys, now).map(Some).map_err(|error| {
        let (reason, way_out) = match error {
            PermitRefused::Expired { .. } => ("URL_EXPIRED", "get a new URL from the conductor"),
            PermitRefused::Malformed | PermitRefused::Signature => {
                ("URL_NOT_SIGNED", "check that the conductor's key is in the cache's url_key_files")
            }
        };
        refused(reason, format!("the permit in the URL is refused: {error}; {way_out}"))
    })
}
