//! The members' addresses. They are saved in the data directory, because the ledger's membership
//! contains them.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::Path;

use bessemer_wire::format_version::Versioned;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use uuid::Uuid;

use crate::failure::Failure;

const FILE: &str = "members.json";

/// The first member's default address, on the port of Ironic's API.
const LISTEN_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 6385);

/// The ports that IANA assigns to no service.
const DYNAMIC_PORTS: RangeInclusive<u16> = 49152..=65535;

/// Binds the saved addresses, or chooses and saves new ones.
pub(super) async fn bind(
    data_dir: &Path,
    listen: Option<SocketAddr>,
    members: Option<usize>,
) -> Result<Vec<TcpListener>, Failure> {
    let path = data_dir.join(FILE);
    let kept = read(&path)
        .map_err(|error| Failure::failed(format!("cannot read {}: {error}", path.display())))?;
    let Some(kept) = kept else {
        let listeners = choose(listen.unwrap_or(LISTEN_DEFAULT), members.unwrap_or(1)).await?;
        let addresses: io::Result<Vec<_>> = listeners.iter().map(TcpListener::local_addr).collect();
        addresses.and_then(|addresses| write(&path, &addresses)).map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
        return Ok(listeners);
    };
    agree(data_dir, &kept, listen, members)?;
    let mut listeners = Vec::new();
    for address in kept {
        listeners.push(bind_one(address).await?);
    }
    Ok(listeners)
}

/// Rejects options that conflict with the saved addresses.
fn agree(
    data_dir: &Path,
    kept: &[SocketAddr],
    listen: Option<SocketAddr>,
    members: Option<usize>,
) -> Result<(), Failure> {
    let contradiction = match (listen, members) {
        (Some(listen), _) if kept.first() != Some(&listen) => {
            let first = kept.first().map(ToString::to_string).unwrap_or_default();
            format!("--listen {listen} differs from the address of its first API service, {first}")
        }
        (_, Some(members)) if members != kept.len() => {
            format!("--members {members} differs from its number of API services, {}", kept.len())
        }
        _ => return Ok(()),
    };
    Err(Failure::refused(format!("the site in {}: {contradiction}", data_dir.display()))
        .hint("leave the option out, or give another --data directory for a new site"))
}

async fn choose(listen: SocketAddr, members: usize) -> Result<Vec<TcpListener>, Failure> {
    let mut listeners = Vec::new();
    if listen.port() != 0 {
        listeners.push(bind_one(listen).await?);
    }
    while listeners.len() < members {
        listeners.push(bind_stable_port(listen.ip()).await?);
    }
    Ok(listeners)
}

/// Binds a free port that the kernel does not assign by itself. An ephemeral port could go to any
/// outgoing connection while the cluster is stopped, and the cluster could then not start again.
async fn bind_stable_port(ip: IpAddr) -> Result<TcpListener, Failure> {
    let ephemeral = ephemeral_ports();
    let mut ports: Vec<_> = DYNAMIC_PORTS.filter(|port| !ephemeral.contains(port)).collect();
    // A fixed order would give a new cluster the ports of one that is stopped.
    let first = (Uuid::new_v4().as_u128() as usize).checked_rem(ports.len()).unwrap_or_default();
    ports.rotate_left(first);
    for port in ports {
        if let Ok(listener) = TcpListener::bind((ip, port)).await {
            return Ok(listener);
        }
    }
    bind_one(SocketAddr::new(ip, 0)).await
}

fn ephemeral_ports() -> RangeInclusive<u16> {
    let text = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range");
    let text = text.unwrap_or_default();
    let mut bounds = text.split_whitespace().filter_map(|bound| bound.parse().ok());
    bounds.next().unwrap_or(32768)..=bounds.next().unwrap_or(60999)
}

async fn bind_one(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        Failure::refused(format!("cannot listen on {address}: {error}"))
            .hint("is it running already? Use --listen and --data to start another site")
    })
}

#[derive(Serialize, Deserialize)]
struct Stored {
    addresses: Vec<SocketAddr>,
}

fn read(path: &Path) -> io::Result<Option<Vec<SocketAddr>>> {
    match std::fs::read(path) {
        // The first release wrote the list alone.
        Ok(bytes) if bytes.starts_with(b"[") => Ok(Some(serde_json::from_slice(&bytes)?)),
        Ok(bytes) => {
            Ok(Some(serde_json::from_slice::<Versioned<Stored>>(&bytes)?.content.addresses))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes atomically, because a partial file would lose the cluster's addresses.
fn write(path: &Path, addresses: &[SocketAddr]) -> io::Result<()> {
    let stored = Versioned::new(Stored { addresses: addresses.to_vec() });
    bessemer_runtime::private_file::replace(path, &serde_json::to_vec(&stored)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANY: Option<SocketAddr> =
        Some(SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0));

    fn addresses(listeners: &[TcpListener]) -> Vec<SocketAddr> {
        listeners.iter().map(|listener| listener.local_addr().unwrap()).collect()
    }

    #[tokio::test]
    async fn addresses_are_the_same_after_a_restart() {
        let home = tempfile::tempdir().unwrap();
        let first = addresses(&bind(home.path(), ANY, Some(3)).await.unwrap());
        assert_eq!(first.len(), 3);
        let again = addresses(&bind(home.path(), None, None).await.unwrap());
        assert_eq!(again, first);
    }

    #[tokio::test]
    async fn chosen_ports_are_not_ephemeral() {
        let home = tempfile::tempdir().unwrap();
        for address in addresses(&bind(home.path(), ANY, Some(5)).await.unwrap()) {
            assert!(!ephemeral_ports().contains(&address.port()), "{address}");
        }
    }

    #[tokio::test]
    async fn rejects_options_that_conflict_with_saved_cluster() {
        let home = tempfile::tempdir().unwrap();
        drop(bind(home.path(), ANY, Some(1)).await.unwrap());
        let error = bind(home.path(), None, Some(3)).await.unwrap_err().to_string();
        assert!(
            error.contains("--members 3 differs from its number of API services, 1"),
            "{error}"
        );
        let error = bind(home.path(), ANY, None).await.unwrap_err().to_string();
        assert!(error.contains("--listen 127.0.0.1:0 differs from the address of"), "{error}");
    }

    #[tokio::test]
    async fn reports_address_in_use() {
        let homes = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let taken = bind(homes[0].path(), ANY, None).await.unwrap();
        let address = taken[0].local_addr().unwrap();
        let error = bind(homes[1].path(), Some(address), None).await.unwrap_err().to_string();
        assert!(error.contains(&format!("cannot listen on {address}")), "{error}");
    }
}
