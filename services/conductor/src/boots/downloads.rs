//! Attributes the requests for boot files to the boots that they belong to.

use std::net::IpAddr;

use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bessemer_domain::model::ids::NodeId;
use bessemer_runtime::contacts::{self, Contact};
use bessemer_runtime::tls::Peer;
use futures::TryStreamExt;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE};

use super::evidence::Download;
use super::{Boot, Boots, Evidence};

/// A response's extension, for a node that the URL does not name.
#[derive(Debug, Clone)]
pub(crate) enum Served {
    /// A script that boots an agent or installer, or makes the machine wait for this reason.
    Script(NodeId, Option<String>),
    Iso(NodeId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum File {
    Iso,
    Ramdisk,
    /// A kernel, a kickstart or the like, which only counts as progress.
    Other,
}

impl File {
    fn at(path: &str) -> Self {
        let name = path.rsplit('/').next().unwrap_or_default();
        if name.rsplit_once('.').is_some_and(|it| it.1 == "iso") {
            Self::Iso
        } else if name.starts_with("initramfs") || name.starts_with("ramdisk") {
            Self::Ramdisk
        } else {
            Self::Other
        }
    }

    const fn name(self) -> Option<&'static str> {
        match self {
            Self::Iso => Some("the ISO"),
            Self::Ramdisk => Some("the ramdisk"),
            Self::Other => None,
        }
    }

    fn download(self, evidence: &mut Evidence) -> Option<&mut Download> {
        match self {
            Self::Iso => Some(evidence.iso.get_or_insert_default()),
            Self::Ramdisk => Some(evidence.ramdisk.get_or_insert_default()),
            Self::Other => None,
        }
    }
}

/// Middleware for all files that machines and BMCs fetch.
pub(crate) async fn observe_downloads(
    State(boots): State<Boots>,
    request: Request,
    next: Next,
) -> Response {
    let client = request.extensions().get::<Peer>().map(|it| it.address.ip().to_canonical());
    let path = request.uri().path().to_owned();

    let mut response = next.run(request).await;
    let named = match response.extensions().get::<Served>().cloned() {
        Some(Served::Script(node, reason)) => {
            let reason = reason.unwrap_or_default();
            boots.note_script(
                node,
                Contact::new(contacts::SCRIPT, client, &node.to_string(), &reason),
            );
            return response;
        }
        Some(Served::Iso(node)) => Some(node),
        None => node_in(&path),
    };
    let file = File::at(&path);
    let status = response.status();
    // A wrong secret is another boot's URL, or a stranger's guess.
    if status == http::StatusCode::NOT_FOUND && named.is_some() {
        return response;
    }
    let nodes = named.map_or_else(|| boots.fetching_at(client, &path), |node| vec![node]);
    for node in &nodes {
        let mut by_node = boots.lock();
        let Some(boot) = by_node.get_mut(node) else { continue };
        if let Some(download) = file.download(&mut boot.evidence) {
            download.client = client;
            download.size_bytes = size_of(&response).max(download.size_bytes);
            download.refusal = Some(status.as_u16()).filter(|it| *it >= 400 && *it != 416);
        }
    }
    if nodes.is_empty() || !status.is_success() {
        return response;
    }
    let mut offset = start_of(&response);
    // Without its length, the body would be sent in chunks, which some firmware cannot read.
    if let Some(length) = response.body().size_hint().exact() {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    let size = size_of(&response);
    response.map(|body| {
        let count = move |chunk: &bytes::Bytes| {
            boots.note_bytes(&nodes, (file, offset), chunk.len() as u64, size);
            offset += chunk.len() as u64;
        };
        Body::from_stream(body.into_data_stream().inspect_ok(count))
    })
}

impl Boots {
    fn note_script(&self, node: NodeId, script: Contact) {
        if let Some(boot) = self.lock().get_mut(&node) {
            if script.text.is_empty() {
                boot.note_sign(contacts::SCRIPT);
            }
            boot.evidence.script = Some(script.clone());
        }
        let mut remote = self.remote();
        remote.retain(|_, it| it.client != script.address);
        remote.entry(node).or_default().client = script.address;
        drop(remote);
        // The record here may be left from a boot before the node moved.
        self.report(script);
    }

    fn note_bytes(&self, nodes: &[NodeId], (file, offset): (File, u64), bytes: u64, size: u64) {
        let mut by_node = self.lock();
        for node in nodes {
            // A record that no step waits on may be left from before the node moved.
            if let Some(name) = file.name()
                && by_node.get(node).is_none_or(|it| !it.is_awaited)
            {
                self.report_download(*node, name, (offset + bytes, size));
            }
            let Some(boot) = by_node.get_mut(node) else { continue };
            file.download(&mut boot.evidence).into_iter().for_each(|it| it.bytes += bytes);
            boot.note_sign((file, offset));
        }
    }

    /// The nodes for which a client fetches a shared file: as their BMC, or after their script.
    fn fetching_at(&self, client: Option<IpAddr>, path: &str) -> Vec<NodeId> {
        let is_shared = ["/v1/ramdisk/", "/v1/deploy-isos/"].iter().any(|it| path.starts_with(it));
        let is_its_client = |boot: &Boot| match File::at(path) {
            File::Iso => {
                boot.evidence.route == super::Route::OtherIso && boot.evidence.bmc_address == client
            }
            _ => boot.evidence.script.as_ref().is_some_and(|it| it.address == client),
        };
        if !is_shared || client.is_none() {
            return Vec::new();
        }
        let mut nodes: Vec<_> =
            self.lock().iter().filter(|it| is_its_client(it.1)).map(|it| *it.0).collect();
        if nodes.is_empty() {
            nodes.extend(self.remote().iter().filter(|it| it.1.client == client).map(|it| *it.0));
        }
        nodes
    }
}

/// The node of `/v1/KIND/NODE…`.
fn node_in(path: &str) -> Option<NodeId> {
    path.split('/').nth(3)?.split(['_', '.']).next()?.parse().ok()
}

/// The size of the whole file.
fn size_of(response: &Response) -> u64 {
    let header = |name| response.headers().get(name)?.to_str().ok();
    let size = header(CONTENT_RANGE).and_then(|it| it.rsplit('/').next());
    size.or_else(|| header(CONTENT_LENGTH)).and_then(|it| it.parse().ok()).unwrap_or_default()
}

/// The offset of a response's first byte in its file.
fn start_of(response: &Response) -> u64 {
    let range = response.headers().get(CONTENT_RANGE).and_then(|it| it.to_str().ok());
    range.and_then(|it| it.split([' ', '-']).nth(1)?.parse().ok()).unwrap_or_default()
}
