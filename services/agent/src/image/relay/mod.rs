//! Exchanges the frames of a pack with other agents.
//!
//! An agent reads from one source at a time: the parent that its conductor names, or else the image
//! caches. It keeps the latest verified frames in a [`Window`], from which it serves its child. The
//! order of frames does not matter, so an agent that joins late follows its parent to the end, and
//! then fetches the start of the image, which its own child needs too.
//!
//! No peer is trusted, and no fault of a peer is an error: the caches have every frame.

mod parent;
pub(super) mod protocol;
mod server;
mod window;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_image::pack::{ChunkIndex, Manifest};
use bessemer_proto::message;
use bessemer_proto::v1::{DroppedPeer, RelayOrder, RelayPeer, RelayStatus};
use bessemer_runtime::chain;
use tokio::sync::watch;
use tokio::time::timeout;

use self::parent::Parent;
use self::protocol::PeerError;
use self::server::Server;
use self::window::Window;
use super::fetch::{Arrived, Fetch};
use super::plan::{self, ChunkSet};
use super::server::HttpClient;
use super::slots::Slots;
use crate::task::{Meter, TaskError};

/// The time that the first fetch waits for the conductor's instructions.
const ORDER_TIMEOUT: Duration = Duration::from_secs(3);

/// The number by which a parent appears among the servers of a [`Fetch`].
const PARENT: usize = usize::MAX;

/// The relay's connection to the conductor.
#[derive(Debug, Clone)]
pub(crate) struct RelayLink {
    /// `None` while the relay is off.
    pub(crate) order: watch::Sender<Option<RelayOrder>>,
    pub(crate) status: watch::Sender<Option<RelayStatus>>,
}

impl RelayLink {
    pub(crate) fn new(order: Option<RelayOrder>) -> Self {
        Self { order: watch::Sender::new(order), status: watch::Sender::new(None) }
    }

    pub(super) fn is_on(&self) -> bool {
        self.order.borrow().is_some()
    }
}

/// The inputs of a [`Fetch`] from the image caches.
pub(super) struct Caches {
    pub(super) client: HttpClient,
    pub(super) urls: watch::Receiver<Vec<String>>,
    pub(super) slots: Slots,
}

enum Source {
    Caches(Box<Fetch>),
    Parent(Parent),
}

/// The source of frames for a write with relay.
pub(super) struct Relay {
    caches: Caches,
    manifest: Arc<Manifest>,
    meter: Arc<Meter>,
    order: watch::Receiver<Option<RelayOrder>>,
    status: watch::Sender<Option<RelayStatus>>,
    /// The chunks that are on the disk, or that the writer was given and has not refused. No chunk
    /// is handed on twice, whatever becomes of its source.
    present: ChunkSet,
    window: Window,
    server: Option<Server>,
    /// `None` if the source has to be chosen.
    source: Option<Source>,
    /// The parent that the conductor has named last.
    assigned: Option<RelayPeer>,
    /// The parents that have finished or failed.
    former: Vec<RelayPeer>,
}

impl Relay {
    /// Starts to listen, and waits until the conductor has assigned a source.
    pub(super) async fn start(
        link: &RelayLink,
        caches: Caches,
        manifest: &Arc<Manifest>,
        present: ChunkSet,
        meter: &Arc<Meter>,
    ) -> Self {
        let wanted = manifest.chunks().filter(|chunk| plan::is_wanted(chunk, &present));
        let remaining_bytes = wanted.map(|chunk| chunk.frame_bytes as u64).sum();
        let mut relay = Self {
            caches,
            manifest: Arc::clone(manifest),
            meter: Arc::clone(meter),
            order: link.order.subscribe(),
            status: link.status.clone(),
            present,
            window: Window::for_this_machine(),
            server: None,
            source: None,
            assigned: None,
            former: Vec::new(),
        };
        let mut status = message!(RelayStatus { remaining_bytes });
        if remaining_bytes > 0 {
            relay.listen(&mut status).await;
        }
        relay.status.send_replace(Some(status));
        if relay.server.is_some() {
            relay.wait_for_order(|order| order.is_assigned).await;
        }
        relay.follow_order();
        relay
    }

    async fn wait_for_order(
        &mut self,
        is_ready: impl Fn(&RelayOrder) -> bool,
    ) -> Option<RelayOrder> {
        let ready = self.order.wait_for(|order| order.as_ref().is_none_or(&is_ready));
        timeout(ORDER_TIMEOUT, ready).await.ok()?.ok()?.clone()
    }

    async fn listen(&mut self, status: &mut RelayStatus) {
        let order = self.wait_for_order(|order| !order.listen_address.is_empty()).await;
        let Some(address) = order.and_then(|it| it.listen_address.parse::<IpAddr>().ok()) else {
            return;
        };
        match Server::start(address, &self.window, self.manifest.chunk_count()).await {
            Ok(server) => {
                server.describe(status);
                self.server = Some(server);
            }
            Err(error) => tracing::warn!(%address, error = chain(&error), "cannot relay the image"),
        }
    }

    /// The next frame. Fails only if the caches do. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Arrived, TaskError> {
        loop {
            let chosen = self.source.take().unwrap_or_else(|| self.choose_source());
            let source = self.source.insert(chosen);
            let received = async {
                match source {
                    Source::Caches(fetch) => fetch.next().await.map(Ok),
                    Source::Parent(parent) => Ok(parent.next().await),
                }
            };
            tokio::select! {
                Ok(()) = self.order.changed() => self.follow_order(),
                received = received => match received? {

                    Ok(arrived) => {
                        self.accept(&arrived);
                        return Ok(arrived);
                    }
                    Err(end) => self.leave_parent(&end),
                },
            }
        }
    }

    /// Fetches a chunk again whose frame the writer has refused.
    pub(super) fn again(&mut self, index: ChunkIndex, server: usize) {
        self.present.remove(index);
        match &self.source {
            Some(Source::Caches(fetch)) if fetch.wants(index) => fetch.again(index, server),
            // This source takes the chunk for present.
            Some(_) | None => self.source = None,
        }
    }

    /// The URL of the server that sent a frame.
    pub(super) fn url(&self, server: usize) -> &str {
        match &self.source {
            Some(Source::Caches(fetch)) => fetch.url(server),
            Some(Source::Parent(_)) | None => "an earlier source",
        }
    }

    pub(super) fn server_count(&self) -> usize {
        self.caches.urls.borrow().len()
    }

    /// Lets the child receive the last frames, because the machine is powered off after the write.
    pub(super) async fn finish(self) {
        self.window.close();
        drop(self.source);
        if let Some(server) = self.server {
            server.drain().await;
        }
    }

    fn follow_order(&mut self) {
        let parent = match self.order.borrow_and_update().clone() {
            // A conductor that has taken over knows no parent yet.
            Some(order) if !order.is_assigned => return,
            Some(order) => order.parent,
            None => {
                self.server = None;
                None
            }
        };
        if parent != self.assigned {
            self.assigned = parent;
            self.source = None;
        }
    }

    fn choose_source(&self) -> Source {
        let Caches { client, urls, slots } = &self.caches;
        let present = self.present.clone();
        if let Some(peer) = self.assigned.as_ref().filter(|peer| !self.former.contains(peer)) {
            self.meter.set_message(&format!("relayed by {}", peer.address));
            let parent = Parent::connect(peer, &self.manifest, present, slots, &self.meter);
            return Source::Parent(parent);
        }
        self.meter.set_message("");
        let fetch = Fetch::start(client.clone(), urls.clone(), &self.manifest, present, slots);
        Source::Caches(Box::new(fetch))
    }

    /// Offers a frame to the child, unless it is damaged. The writer refuses such a frame itself.
    fn accept(&mut self, Arrived { slot, index, server }: &Arrived) {
        self.present.insert(*index);
        let is_relayed = *server == PARENT;
        if !is_relayed && self.manifest.verify_frame(*index, &slot.frame).is_err() {
            return;
        }
        if self.server.is_some() {
            self.window.push(*index, &slot.frame);
        }
        let bytes = slot.frame.len() as u64;
        self.update_status(|status| {
            status.received_bytes += bytes;
            status.relayed_bytes += if is_relayed { bytes } else { 0 };
            status.remaining_bytes = status.remaining_bytes.saturating_sub(bytes);
            if status.remaining_bytes == 0 {
                self.window.close();
            }
        });
    }

    fn leave_parent(&mut self, end: &PeerError) {
        self.source = None;
        let Some(peer) = self.assigned.clone() else { return };
        if !matches!(end, PeerError::Finished) {
            let reason = chain(end);
            tracing::warn!(peer = peer.address, reason, "relay parent dropped");
            let dropped = message!(DroppedPeer { address: peer.address.clone(), reason });
            self.update_status(|status| status.dropped.push(dropped));
        }
        self.former.push(peer);
    }

    fn update_status(&self, update: impl FnOnce(&mut RelayStatus)) {
        self.status.send_modify(|status| update(status.get_or_insert_default()));
    }
}
