//! Finds images at peer caches and replicates images to them.
//!
//! Only peers from the configuration or the ledger are asked. Their description of an image is
//! trusted; its bytes are checked against the manifest.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bessemer_image::permit::masked;
use bessemer_proto::v1;
use bessemer_proto::v1::image_maintenance_service_client::ImageMaintenanceServiceClient;
use bessemer_proto::v1::image_replica_service_client::ImageReplicaServiceClient;
use bessemer_proto::v1::image_service_client::ImageServiceClient;
use bessemer_proto::v1::prepare_image_response::Update;
use bessemer_runtime::tls::Transport;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use crate::catalogue::{Entry, Key};
use crate::fetch::{HttpConfig, Origins};
use crate::request::Request;

/// The timeouts for connecting to a peer and for its in-memory lookup.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// The keepalive interval and timeout while a peer copies an image.
const PING_EVERY: Duration = Duration::from_secs(5);
const PING_LIMIT: Duration = Duration::from_secs(10);

/// How long a peer is assumed to hold an image. Asking again also refreshes the image's last use
/// there.
const HOLDERS_TTL: Duration = Duration::from_secs(300);

/// How long the holders of an unrequested image are remembered.
const HOLDERS_KEPT: Duration = Duration::from_secs(24 * 3600);

/// The peers and the images they hold.
pub(crate) struct Replicas {
    transport: Transport,
    peers: Mutex<Vec<Peer>>,
    copies: AtomicUsize,
    /// Peers are reached without the proxy for sources, and without the logins for them.
    pub(crate) origins: Arc<Origins>,
    holders: Mutex<BTreeMap<String, Holders>>,
}

#[derive(Clone)]
struct Peer {
    url: String,
    channel: Channel,
}

/// The peers that hold an image.
struct Holders {
    urls: Vec<String>,
    /// The time of the last replication request, which suppresses duplicates.
    asked_at: Instant,
}

/// An image that a peer has.
pub(crate) struct Found {
    pub(crate) peer: String,
    pub(crate) image: v1::Image,
    pub(crate) compression_level: i32,
}

impl Replicas {
    /// Connects to each peer when it is first needed. At most `copies` caches are to have an image.
    pub(crate) fn new(peers: &[String], copies: usize, transport: &Transport) -> io::Result<Self> {
        let replicas = Self {
            transport: transport.clone(),
            peers: Mutex::default(),
            copies: AtomicUsize::default(),
            origins: Arc::new(Origins::new(&HttpConfig::default(), None, transport.http_client())?),
            holders: Mutex::default(),
        };
        replicas.configure(peers, copies)?;
        Ok(replicas)
    }

    /// Replaces the peers and the number of copies.
    pub(crate) fn configure(&self, urls: &[String], copies: usize) -> io::Result<()> {
        self.copies.store(copies, Ordering::Relaxed);
        let mut peers = self.peers.lock();
        if peers.iter().map(|peer| &peer.url).eq(urls) {
            return Ok(());
        }
        let connect = |url: &String| {
            let endpoint = self.transport.endpoint(url).map_err(io::Error::other)?;
            let endpoint = endpoint
                .connect_timeout(CONNECT_LIMIT)
                .tcp_nodelay(true)
                .http2_keep_alive_interval(PING_EVERY)
                .keep_alive_timeout(PING_LIMIT);
            Ok(Peer { url: url.clone(), channel: self.transport.channel(&endpoint) })
        };
        *peers = urls.iter().map(connect).collect::<io::Result<_>>()?;
        // A holder may have been retired.
        self.lock().clear();
        Ok(())
    }

    fn peers(&self) -> Vec<Peer> {
        self.peers.lock().clone()
    }

    /// The number of caches that are to have each image.
    pub(crate) fn copies(&self) -> usize {
        self.copies.load(Ordering::Relaxed).min(self.peers().len() + 1)
    }

    /// The first peer that has the requested image, and its URL.
    pub(crate) async fn original(
        &self,
        request: &v1::CopyImageRequest,
    ) -> Option<(String, v1::OriginalImage)> {
        let ask = |peer: Peer| async move {
            let mut client = ImageMaintenanceServiceClient::new(peer.channel);
            let response = timeout(ANSWER_LIMIT, client.get_original(request.clone())).await;
            Some((peer.url, response.ok()?.ok()?.into_inner()))
        };
        let responses: FuturesUnordered<_> = self.peers().into_iter().map(ask).collect();
        responses.filter_map(std::future::ready).next().await
    }

    /// A peer that has the image of `key`.
    pub(crate) async fn find(&self, key: &Key) -> Option<Found> {
        let peers = self.peers();
        let answers = join_all(peers.iter().map(async |peer| {
            let answer = timeout(ANSWER_LIMIT, peer.find(key)).await;
            answer.unwrap_or_else(|_| Err(Status::unavailable("no answer"))).unwrap_or_else(
                |status| {
                    let (peer, error) = (&peer.url, status.message());
                    tracing::warn!(peer, error, "cannot query a peer for an image");
                    None
                },
            )
        }));
        answers.await.into_iter().flatten().next()
    }

    /// The image's URLs at peers.
    pub(crate) fn holders_of(&self, id: &str) -> Vec<String> {
        self.lock().get(id).map(|holders| holders.urls.clone()).unwrap_or_default()
    }

    /// Notes that the peers at `urls` have the image with `id`.
    pub(crate) fn note_holders(&self, id: &str, urls: Vec<String>) {
        let holders = Holders { urls, asked_at: Instant::now() };
        self.lock().insert(id.to_owned(), holders);
    }

    /// Whether replication of an image is due. The known holders stay listed until the peers
    /// respond.
    pub(crate) fn wants_copies(&self, id: &str) -> bool {
        if self.copies() < 2 {
            return false;
        }
        let mut all = self.lock();
        all.retain(|_, holders| holders.asked_at.elapsed() < HOLDERS_KEPT);
        let asked_at = Instant::now();
        match all.get_mut(id) {
            Some(holders) if holders.asked_at.elapsed() < HOLDERS_TTL => return false,
            Some(holders) => holders.asked_at = asked_at,
            None => {
                all.insert(id.to_owned(), Holders { urls: Vec::new(), asked_at });
            }
        }
        true
    }

    /// Replicates a local image until there are enough copies.
    pub(crate) async fn spread(&self, entry: &Entry, asked: &Request) {
        let mut urls = Vec::new();
        for peer in self.in_order(&entry.id) {
            if urls.len() + 1 >= self.copies() {
                break;
            }
            match peer.copy(entry, asked).await {
                Ok(url) => {
                    tracing::info!(
                        image.id = entry.id,
                        peer = peer.url,
                        "image replicated to peer"
                    );
                    urls.push(url);
                    self.note_holders(&entry.id, urls.clone());
                }
                Err(status) => {
                    let (peer, error) = (&peer.url, masked(status.message()));
                    tracing::warn!(image.id = entry.id, peer, error, "peer did not copy the image");
                }
            }
        }
        if urls.is_empty() {
            // The next request for the image retries.
            self.lock().remove(&entry.id);
        }
    }

    /// The peers, rotated by image id to spread the copies.
    fn in_order(&self, id: &str) -> Vec<Peer> {
        let mut peers = self.peers();
        let start = id.bytes().map(usize::from).sum::<usize>() % peers.len().max(1);
        peers.rotate_left(start);
        peers
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Holders>> {
        self.holders.lock()
    }
}

impl Peer {
    async fn find(&self, key: &Key) -> Result<Option<Found>, Status> {
        let request = v1::FindPreparedImageRequest { key: key.to_string() };
        let mut client = ImageReplicaServiceClient::new(self.channel.clone());
        let v1::FindPreparedImageResponse { image, compression_level } =
            client.find_prepared_image(request).await?.into_inner();
        Ok(image.map(|image| Found { peer: self.url.clone(), image, compression_level }))
    }

    /// Asks the peer to prepare the image, which it copies from here. Returns the image's URL at
    /// the peer.
    async fn copy(&self, entry: &Entry, asked: &Request) -> Result<String, Status> {
        let request = v1::PrepareImageRequest {
            image: Some(entry.spec.clone().into()),
            name: entry.name.clone(),
            in_every_cache: false,
            // In case the peer falls back to the source.
            compression_level: Some(entry.compression_level),
            is_copy: true,
            named_at: entry.named_at().map(Into::into),
            raw_hash_value: String::new(),
            image_id: String::new(),
            digest_optional: entry.raw_hash_value.is_empty(),
            // The source names the manifest.
            architecture: String::new(),
            pull_secret: asked.pull_secret.0.clone(),
            access: asked.access.0.clone(),
        };
        let mut client = ImageServiceClient::new(self.channel.clone());
        let mut updates = client.prepare_image(request).await?.into_inner();
        while let Some(message) = updates.message().await? {
            let Some(Update::Image(image)) = message.update else { continue };
            if image.manifest_digest != entry.id {
                let other = image.manifest_digest;
                return Err(Status::aborted(format!(
                    "it prepared a different image, {other}, from the same source"
                )));
            }
            return image
                .urls
                .into_iter()
                .next()
                .ok_or_else(|| Status::aborted("it reports no URL for the image"));
        }
        Err(Status::aborted("its response ended without an image"))
    }
}
