//! Each listener's connection limit: a fraction of the files that the process may have open, so that neither another listener
//! nor the log and the store run out.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The target limit on open files, equal to that of the systemd units.
const FILES: u64 = 65_536;

/// The connection slots of one listener.
#[derive(Debug)]
pub(super) struct ConnectionLimit {
    free: Arc<Semaphore>,
    /// The limit for one network, so that it cannot starve the others.
    share: usize,
    taken: Mutex<HashMap<IpAddr, usize>>,
}

/// A connection's slot, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    slots: Arc<ConnectionLimit>,
    network: IpAddr,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionLimit {
    pub(super) fn new(count: usize) -> Arc<Self> {
        Arc::new(Self {
            free: Arc::new(Semaphore::new(count)),
            share: count / 4,
            taken: Mutex::default(),
        })
    }

    /// A limit of `1 / parts` of the process's file descriptors.
    pub(super) fn part_of_files(parts: u64) -> Arc<Self> {
        Self::new(
            usize::try_from(files() / parts).unwrap_or(usize::MAX).clamp(1, Semaphore::MAX_PERMITS),
        )
    }

    /// Accepts the next connection that gets a slot. Cancel-safe.
    pub(super) async fn accept(
        self: &Arc<Self>,
        tcp: &TcpListener,
    ) -> io::Result<(TcpStream, SocketAddr, ConnectionSlot)> {
        loop {
            let permit = self.permit().await;
            let (connection, address) = tcp.accept().await?;
            if let Some(slot) = self.take(permit, address.ip()) {
                return Ok((connection, address, slot));
            }
            tracing::info!(peer.address = %address, "connection refused: too many are open from this address");
        }
    }

    async fn permit(&self) -> OwnedSemaphorePermit {
        if let Ok(permit) = Arc::clone(&self.free).try_acquire_owned() {
            return permit;
        }
        tracing::warn!("the listener's connection limit is reached; new connections wait");
        Arc::clone(&self.free).acquire_owned().await.expect("the semaphore is never closed")
    }

    /// `None` if the address has used its share. Loopback is exempt.
    fn take(
        self: &Arc<Self>,
        permit: OwnedSemaphorePermit,
        address: IpAddr,
    ) -> Option<ConnectionSlot> {
        let network = network_of(address);
        let mut taken = self.taken.lock();
        let count = taken.entry(network).or_default();
        if *count >= self.share && !address.to_canonical().is_loopback() {
            return None;
        }
        *count += 1;
        Some(ConnectionSlot { slots: Arc::clone(self), network, _permit: permit })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        let count = taken.entry(self.network).or_default();
        *count -= 1;
        if *count == 0 {
            taken.remove(&self.network);
        }
    }
}

/// The key of an address for limits. An IPv6 client controls a whole /64.
#[must_use]
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            [a, b, c, d, 0, 0, 0, 0].into()
        }
        address @ IpAddr::V4(_) => address,
    }
}

/// Raises the soft limit on open files, which is low in shells and containers, and returns it.
fn files() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let now = current.unwrap_or(FILES);
    let wanted = maximum.unwrap_or(FILES).min(FILES);
    let raised = Rlimit { current: Some(wanted), maximum };
    if now < wanted && setrlimit(Resource::Nofile, raised).is_ok() { wanted } else { now }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn limits_connections_per_network() {
        let eight = ConnectionLimit::new(8);
        let take = async |address: &str| eight.take(eight.permit().await, address.parse().unwrap());
        let held = [take("2001:db8::1").await, take("2001:db8::2").await];
        assert!(held.iter().all(Option::is_some));
        assert!(take("2001:db8::3").await.is_none(), "of the same network");
        let other = take("10.0.0.1").await;
        assert!(other.is_some());
        let local = [take("127.0.0.1").await, take("127.0.0.1").await, take("127.0.0.1").await];
        assert!(local.iter().all(Option::is_some));
        drop(held);
        assert!(take("2001:db8::3").await.is_some());
    }
}
