//! Completes the result of a wait with the raw digest, which an image cache computes in the
//! background for a large image.

use std::sync::Once;
use std::time::{Duration, Instant};

use bessemer_client::{Client, Error};
use bessemer_proto::v1::{Deployment, GetImageRequest, GetNodeRequest, Node, ResolvedImage};
use tonic::Code;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The longest wait is this, and [`TIMEOUT_PER_GIB`]. An idle cache takes about a second per GiB.
const TIMEOUT_BASE: Duration = Duration::from_secs(60);
const TIMEOUT_PER_GIB: Duration = Duration::from_secs(30);

/// Returns the deployed node once it has its raw digest.
///
/// The deployment has succeeded, so this never fails: if the digest does not arrive by `deadline`,
/// or cannot arrive, the node is returned as it is, with a warning.
pub(super) async fn complete(client: &Client, mut node: Node, deadline: Option<Instant>) -> Node {
    let Some(image) = image_without_digest(&node) else { return node };
    static EXPLANATION: Once = Once::new();
    EXPLANATION.call_once(|| {
        eprintln!(
            "{} is `active`; waiting for the image cache to compute the raw digest of {}",
            super::name::label(&node),
            bessemer_wire::quantity::bytes(image.raw_size_bytes)
        );
    });
    let gib = u32::try_from(image.raw_size_bytes >> 30).unwrap_or(u32::MAX);
    let limit = Instant::now() + TIMEOUT_BASE + TIMEOUT_PER_GIB * gib;
    let deadline = deadline.map_or(limit, |deadline| deadline.min(limit));
    let recorded = tokio::time::timeout_at(deadline.into(), poll(client, &node, &image.id));
    if let Ok(Some(completed)) = recorded.await {
        return completed;
    }
    let warning = "the image's raw digest is not recorded yet, so raw_hash_value is empty";
    node.status.get_or_insert_default().warnings.push(warning.to_owned());
    node
}

/// `None` if the node has other work by now, or no cache has the image.
async fn poll(client: &Client, deployed: &Node, image: &str) -> Option<Node> {
    let id = &deployed.metadata.as_ref()?.id;
    loop {
        match client.get_image(GetImageRequest { image: image.to_owned() }).await {
            // A project may not read the site's images.
            Err(Error::Refused(refusal)) if refusal.code == Code::PermissionDenied => {}
            cached => drop(cached.ok()?),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let request = GetNodeRequest { node: id.clone(), ..Default::default() };
        let mut node = client.get_node(request).await.ok()?;
        node.status.as_mut()?.operation.clone_from(&deployed.status.as_ref()?.operation);
        if super::name::state(&node) != "active"
            || deployment(&node)?.id != deployment(deployed)?.id
        {
            return None;
        }
        if image_without_digest(&node).is_none() {
            return Some(node);
        }
    }
}

fn deployment(node: &Node) -> Option<&Deployment> {
    node.status.as_ref()?.deployment.as_ref()
}

fn image_without_digest(node: &Node) -> Option<&ResolvedImage> {
    deployment(node)?.image.as_ref().filter(|image| image.raw_hash_value.is_empty())
}
