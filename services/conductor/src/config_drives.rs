//! Config drives over HTTP, for BMCs that show them to machines as a virtual USB stick.
//!
//! Made anew for each request from the state, byte for byte alike, so any conductor can serve any node's. Only who knows the
//! deployment's id gets it, as with an image's URL; it is drawn at random, and callers of the API can see the config drive
//! anyway.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bessemer_domain::ids::{CommandId, NodeId};
use bessemer_domain::node::Node;
use http::{HeaderMap, StatusCode};

use crate::cluster::Directory;
use crate::ranges;
use crate::steps::config_drive_iso;

/// The path of the config drive of a node's deployment. Older iDRACs accept only `.img` for a USB stick.
pub(crate) fn path(node: NodeId, deployment: CommandId) -> String {
    format!("/v1/config-drives/{node}/{deployment}.img")
}

pub(crate) fn router(directory: Directory, url: String) -> Router {
    Router::new()
        .route("/v1/config-drives/{node}/{name}", get(serve))
        .with_state(Arc::new((directory, url)))
}

async fn serve(
    State(shared): State<Arc<(Directory, String)>>,
    Path((node, name)): Path<(NodeId, String)>,
    headers: HeaderMap,
) -> Response {
    let node = match shared.0.node(node).await {
        Ok(node) => node,
        Err(unavailable) => return unavailable.into_response(),
    };
    let Some(iso) = node.and_then(|node| find(&node, &shared.1, &name)) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    match iso {
        Ok(iso) => ranges::answer(iso.len() as u64, &headers, |range| {
            let (start, end) = (range.start as usize, range.end as usize);
            Bytes::from(iso).slice(start..end).into()
        }),
        Err(message) => (StatusCode::INTERNAL_SERVER_ERROR, message).into_response(),
    }
}

fn find(node: &Node, url: &str, name: &str) -> Option<Result<Vec<u8>, String>> {
    let deployment: CommandId =
        name.strip_suffix(".img").or_else(|| name.strip_suffix(".iso"))?.parse().ok()?;
    if node.deployment.as_ref()?.id != deployment {
        return None;
    }
    config_drive_iso(node, Some(url))
}
