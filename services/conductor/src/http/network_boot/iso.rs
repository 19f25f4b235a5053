//! The deploy ISO for one machine, with its static network configuration, if any, and the token
//! that identifies its agent.
//!
//! `deploy/ramdisk/build` reserves a placeholder file that begins with [`MARK`]. Its content is
//! replaced as the ISO is served, so nothing is written, and any conductor can serve any node.

use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use bessemer_domain::boot::StaticNetwork;
use bessemer_domain::identity::Architecture;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_runtime::tls::Peer;
use futures::stream::try_unfold;
use http::{HeaderMap, StatusCode};
use sha2::{Digest, Sha256};
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::{DeployRamdisk, http_client};
use crate::boots::Served;
use crate::cluster::{Directory, Unavailable};
use crate::http::ranges;

/// The ISO among the files of the deploy ramdisk.
pub(super) const NAME: &str = "bessemer-ramdisk.iso";

/// In place of a node, for the ISO that has only the site's settings.
pub(super) const SITE: &str = "site";

/// The same ISO for UEFI HTTP boot, which only a machine that is expected gets.
const HTTP_BOOT: &str = "http-boot";

/// The start of the placeholder file.
const MARK: &[u8] = b"# bessemer: the network of this machine";

/// The alignment of files in an ISO (ECMA-119, 6.2).
const SECTOR_BYTES: usize = 2048;

/// Size of each read.
const PIECE_BYTES: u64 = 256 << 10;

/// The URL path of a node's ISO. `secret` goes into its boot token, which a lookup checks.
pub(crate) fn path(node: NodeId, secret: Option<Uuid>) -> String {
    let secret = secret.map_or_else(String::new, |secret| format!("_{}", secret.simple()));
    format!("/v1/deploy-isos/{node}{secret}.iso")
}

/// The form in which the ledger records the secret of a node's ISO.
pub(crate) fn digest(secret: Uuid) -> String {
    hex::encode(Sha256::digest(secret.simple().to_string()))
}

/// The ISO has the node's network, so it is served only for the latest boot of its agent.
fn is_served(node: &Node, secret: Option<Uuid>) -> bool {
    let is_in_use = node.current_step().is_some() || node.agent.is_some();
    is_in_use && node.machine.boot_token_digest == secret.map(digest)
}

/// The content that replaces the placeholder.
#[derive(Debug)]
struct NodeFile {
    /// The ISO that the node boots.
    path: PathBuf,
    content: Bytes,
    /// Whether it has a static network configuration, which the machine requires.
    has_network: bool,
}

/// The sender of a request.
#[derive(Debug, Clone, Copy)]
struct Client {
    address: Option<IpAddr>,
    is_firmware: bool,
}

/// An ISO's modification time, its length, and the offset of its placeholder.
pub(super) type CachedOffset = (SystemTime, u64, Option<u64>);

/// Serves the deploy ISOs.
#[derive(Debug)]
pub(super) struct Isos {
    directory: Directory,
    ramdisk: DeployRamdisk,
}

impl Isos {
    pub(super) fn new(directory: Directory, ramdisk: DeployRamdisk) -> Self {
        Self { directory, ramdisk }
    }

    async fn find(&self, name: &str, client: Client) -> Result<Option<NodeFile>, Unavailable> {
        let Some(name) = name.strip_suffix(".iso") else { return Ok(None) };
        let arm64 = name.strip_suffix("-arm64");
        if let kind @ (SITE | HTTP_BOOT) = arm64.unwrap_or(name) {
            let is_boot = kind == HTTP_BOOT || client.is_firmware;
            if is_boot && !self.serves(kind, client).await? {
                return Ok(None);
            }
            let prefix = self.ramdisk.prefix_of(arm64.map(|_| Architecture::Arm64));
            let mark = is_boot.then(|| ("served_for_boot", "yes".to_owned()));
            return Ok(prefix.map(|prefix| self.file(prefix, None, mark)));
        }
        let (id, secret) =
            name.split_once('_').map_or((name, None), |(id, secret)| (id, Some(secret)));
        let (Ok(id), Ok(secret)) = (id.parse(), secret.map(str::parse).transpose()) else {
            return Ok(None);
        };
        let node = self.directory.node(id).await?.map(|found| found.node);
        Ok(node.filter(|it| is_served(it, secret)).and_then(|node| self.file_of(&node, secret)))
    }

    /// A machine that gets no ISO goes on to its next boot option.
    async fn serves(&self, kind: &str, client: Client) -> Result<bool, Unavailable> {
        let mac = http_client::identify(client.address).await;
        // Neutron and BMCs give this URL to single machines, on any network.
        if kind == SITE && mac.is_none() {
            return Ok(true);
        }
        let is_expected = http_client::is_expected(&self.directory, mac.clone()).await?;
        if !is_expected {
            tracing::info!(address = ?client.address, mac, "HTTP boot refused: no node waits for this machine");
        }
        Ok(is_expected)
    }

    /// The node of a machine whose firmware fetches the ISO by itself, on the conductor's own link.
    async fn node_of_firmware(&self, client: Client) -> Option<NodeId> {
        let mac = http_client::identify(client.address.filter(|_| client.is_firmware)).await?;
        Some(self.directory.node_by_address(vec![mac]).await.ok()??.node.id)
    }

    fn file_of(&self, node: &Node, secret: Option<Uuid>) -> Option<NodeFile> {
        let prefix = self.ramdisk.prefix_for(node, None).ok()?;
        let network = StaticNetwork::read(&node.spec.network_data).ok()?;
        let token = secret.map(|secret| token_setting(node.id, secret));
        Some(self.file(&prefix, network, token))
    }

    fn file(
        &self,
        prefix: &str,
        network: Option<StaticNetwork>,
        own: Option<(&'static str, String)>,
    ) -> NodeFile {
        let site = self.ramdisk.site_settings(prefix);
        let mut text = network.as_ref().map(ToString::to_string).unwrap_or_default();
        let time = ("time", super::unix_minute().to_string());
        // A lookup needs the token, so the site's settings leave room for it.
        let reserved_bytes = own.as_ref().map_or(0, |(key, value)| key.len() + value.len() + 2);
        let site = site.into_iter().map(|it| (it, reserved_bytes));
        for ((key, value), reserved_bytes) in
            site.chain(own.into_iter().chain([time]).map(|it| (it, 0)))
        {
            let line = format!("{key} {value}\n");
            if text.len() + line.len() + reserved_bytes <= StaticNetwork::BYTES_MAX {
                text.push_str(&line);
            } else {
                tracing::warn!(key, "network_data leaves no room for a setting in the deploy ISO");
            }
        }
        let mut content = text.into_bytes();
        content.resize(StaticNetwork::BYTES_MAX, b'\n');
        let path = self.ramdisk.directory.join(prefix).join(NAME);
        NodeFile { path, content: content.into(), has_network: network.is_some() }
    }
}

fn token_setting(node: NodeId, secret: Uuid) -> (&'static str, String) {
    ("token", format!("{node}.{}", secret.simple()))
}

impl DeployRamdisk {
    /// Whether the node's ISO will have its boot token: the ISO has a placeholder, and the node's
    /// network leaves room there. This may read the whole ISO.
    pub(crate) fn carries_token(&self, node: &Node) -> bool {
        let (key, value) = token_setting(node.id, Uuid::nil());
        let network = StaticNetwork::read(&node.spec.network_data).ok().flatten();
        let network = network.as_ref().map(ToString::to_string).unwrap_or_default();
        let has_placeholder =
            |prefix| self.open_iso(self.directory.join(prefix).join(NAME), true).is_ok();
        format!("{network}{key} {value}\n").len() <= StaticNetwork::BYTES_MAX
            && self.prefix_for(node, None).is_ok_and(has_placeholder)
    }

    fn open_iso(&self, path: PathBuf, needs_room: bool) -> io::Result<Iso> {
        let file = File::open(&path)?;
        let metadata = file.metadata()?;
        let (changed, size_bytes) = (metadata.modified()?, metadata.len());
        let mut known = self.places.lock();
        let place = match known.get(&path).copied() {
            Some((at, bytes, place)) if (at, bytes) == (changed, size_bytes) => place,
            Some(_) | None => find(&file, size_bytes)?,
        };
        known.insert(path, (changed, size_bytes, place));
        if needs_room && place.is_none() {
            let reason =
                "has no room for a machine's network; rebuild it with deploy/ramdisk/build";
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        Ok(Iso { file: Arc::new(file), size_bytes, place })
    }
}

/// An open ISO, and the offset of its placeholder.
#[derive(Debug, Clone)]
struct Iso {
    file: Arc<File>,
    size_bytes: u64,
    place: Option<u64>,
}

pub(super) async fn serve(
    State(isos): State<Arc<Isos>>,
    Path(name): Path<String>,
    peer: Option<Extension<Peer>>,
    headers: HeaderMap,
) -> Response {
    let client = Client {
        address: peer.map(|it| it.address.ip()),
        is_firmware: http_client::is_firmware(&headers),
    };
    let NodeFile { path: file, content: network, has_network } =
        match isos.find(&name, client).await {
            Ok(Some(file)) => file,
            Ok(None) => return StatusCode::NOT_FOUND.into_response(),
            Err(unavailable) => return unavailable.into_response(),
        };
    let path = file.display().to_string();
    let served = isos.node_of_firmware(client).await.map(|node| Extension(Served::Iso(node)));
    let opened = spawn_blocking(move || isos.ramdisk.open_iso(file, has_network)).await;
    match opened.unwrap_or_else(|lost| Err(lost.into())) {
        Ok(iso) => {
            let size_bytes = iso.size_bytes;
            (served, ranges::answer(size_bytes, &headers, |range| content(iso, range, network)))
                .into_response()
        }
        Err(error) => {
            tracing::error!(path, %error, "cannot serve the deploy ISO");
            (StatusCode::INTERNAL_SERVER_ERROR, format!("{path}: {error}")).into_response()
        }
    }
}

fn content(iso: Iso, range: Range<u64>, network: Bytes) -> Body {
    let pieces = try_unfold(range.start, move |at| {
        let (iso, network, end) = (iso.clone(), network.clone(), range.end);
        async move {
            if at == end {
                return io::Result::Ok(None);
            }
            let length = (end - at).min(PIECE_BYTES);
            let piece = spawn_blocking(move || {
                let mut piece = vec![0; usize::try_from(length).map_err(io::Error::other)?];
                iso.file.read_exact_at(&mut piece, at)?;
                if let Some(place) = iso.place {
                    ranges::overlay(&mut piece, at, &network, place);
                }
                io::Result::Ok(Bytes::from(piece))
            });
            Ok(Some((piece.await??, at + length)))
        }
    });
    Body::from_stream(pieces)
}

fn find(file: &File, size_bytes: u64) -> io::Result<Option<u64>> {
    let mut piece = vec![0; PIECE_BYTES as usize];
    for at in (0..size_bytes).step_by(PIECE_BYTES as usize) {
        let length = (size_bytes - at).min(PIECE_BYTES) as usize;
        file.read_exact_at(&mut piece[..length], at)?;
        let mut sectors = piece[..length].chunks(SECTOR_BYTES);
        if let Some(sector) = sectors.position(|sector| sector.starts_with(MARK)) {
            return Ok(Some(at + (sector * SECTOR_BYTES) as u64));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn finds_placeholder_by_marker() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&vec![0; 3 * PIECE_BYTES as usize]).unwrap();
        let size_bytes = 3 * PIECE_BYTES;
        assert_eq!(find(&file, size_bytes).unwrap(), None);
        let place = PIECE_BYTES + 5 * SECTOR_BYTES as u64;
        file.write_all_at(MARK, place).unwrap();
        assert_eq!(find(&file, size_bytes).unwrap(), Some(place));
    }
}
