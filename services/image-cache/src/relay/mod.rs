//! The tracker of the image relay: groups the agents that may exchange chunks into chains.
//!
//! All of it is soft state. Every request carries an agent's whole status, so a cache that has
//! restarted, or that replaces another one, has new chains within a second.

mod chain;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bessemer_proto::message;
use bessemer_proto::v1::image_relay_service_server::ImageRelayService;
use bessemer_proto::v1::{self, RelayPeer, UpdateRelayMemberRequest, UpdateRelayMemberResponse};
use parking_lot::Mutex;
use tonic::{Request, Response, Status};

use self::chain::{Chain, Report};

/// Each hop delays the end of a chain by one chunk, and a fault stalls all members behind it.
const CHAIN_LENGTH_MAX: usize = 64;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Bounds what one agent can make the tracker store and send to its child.
const CREDENTIAL_BYTES_MAX: usize = 4096;

/// The agents that may exchange chunks.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Group {
    image: String,
    project: String,
    switch: String,
}

#[derive(Debug, Default)]
struct Tracker {
    groups: HashMap<Group, Vec<Chain>>,
    swept_at: Option<Instant>,
}

impl Tracker {
    /// Records an agent's status, and returns its parent.
    fn update(&mut self, request: UpdateRelayMemberRequest, now: Instant) -> Option<RelayPeer> {
        self.sweep(now);
        let group =
            Group { image: request.image_id, project: request.project, switch: request.switch };
        let node = request.node_id;
        let chains = self.groups.entry(group).or_default();
        let Some(status) = request.status else {
            chains.iter_mut().for_each(|chain| chain.remove(&node));
            return None;
        };
        let report = report(&request.address, status)?;
        let own = chains.iter().position(|chain| chain.contains(&node));
        let with_room = || chains.iter().position(|chain| chain.len() < CHAIN_LENGTH_MAX);
        let index = own.or_else(with_room).unwrap_or(chains.len());
        if index == chains.len() {
            chains.push(Chain::default());
        }
        chains[index].update(&node, report, now)
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_some_and(|at| now - at < SWEEP_INTERVAL) {
            return;
        }
        self.swept_at = Some(now);
        self.groups.retain(|_, chains| {
            chains.iter_mut().for_each(|chain| chain.expire(now));
            chains.retain(|chain| chain.len() > 0);
            !chains.is_empty()
        });
    }
}

/// `None` if the agent cannot be a parent. The address is the one that its conductor sees, so an
/// agent cannot send others to a third host.
fn report(address: &str, status: v1::RelayStatus) -> Option<Report> {
    let port = u16::try_from(status.port).ok().filter(|port| *port != 0)?;
    let address = SocketAddr::new(address.parse().ok()?, port).to_string();
    let is_bounded = status.certificate.len() + status.token.len() <= CREDENTIAL_BYTES_MAX;
    is_bounded.then(|| Report {
        peer: message!(RelayPeer { address, certificate: status.certificate, token: status.token }),
        received_bytes: status.received_bytes,
        remaining_bytes: status.remaining_bytes,
        dropped: status.dropped.into_iter().take(chain::DROPS_MAX).map(|it| it.address).collect(),
    })
}

/// The gRPC service.
#[derive(Debug, Default)]
pub(crate) struct Relay(Mutex<Tracker>);

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ImageRelayService for Relay {
    async fn update_relay_member(
        &self,
        request: Request<UpdateRelayMemberRequest>,
    ) -> Result<Response<UpdateRelayMemberResponse>, Status> {
        let mut tracker = self.0.lock();
        let parent = tracker.update(request.into_inner(), Instant::now());
        Ok(Response::new(message!(UpdateRelayMemberResponse { parent })))
    }
}
