//! Waits for the services of a host that has just started.

use std::net::SocketAddr;
use std::time::Duration;

use bessemer_client::{Client, Error};
use bessemer_domain::site::ports;
use bessemer_host::files::{HostDirs, Membership};
use bessemer_host::manager::is_retired;
use bessemer_proto::v1;

use super::configs;
use crate::failure::{Exit, Failure};

const TIMEOUT: Duration = Duration::from_secs(120);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn explain(error: Error) -> Failure {
    if !is_retired(&error) {
        return error.into();
    }
    Failure::refused("this host has been retired")
        .hint("to use it again, move its configuration and data away, and join as a new host")
}

pub(super) async fn in_time<T>(
    wait: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(TIMEOUT, wait).await.map_err(|_| {
        Failure::new(Exit::TimedOut, "the services are not ready after two minutes")
            .hint("read their logs; with systemd: journalctl -u 'bessemer-*'")
    })?
}

/// Asks the others first: a new member cannot answer for the cluster.
pub(super) fn client(dirs: &HostDirs, own: &Membership) -> Result<Client, Failure> {
    Ok(dirs.client(own.addresses().rev(), own.cluster_id)?)
}

/// Makes this host's member a voter.
pub(super) async fn until_voter(
    dirs: &HostDirs,
    client: &Client,
    own: &Membership,
) -> Result<(), Failure> {
    // It is one, under its old address.
    if configs::member(dirs)?.members_moved {
        return Ok(());
    }
    let members = loop {
        match client.list_members(v1::ListMembersRequest {}).await {
            Ok(response) if !response.members.is_empty() => break response.members,
            Ok(_) | Err(Error::Unreachable { .. }) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(error) => return Err(explain(error)),
        }
    };
    let id = own.id;
    let address = SocketAddr::new(own.address, ports::MEMBER).to_string();
    match members.iter().find(|member| member.id == id) {
        Some(other) if other.address != address => Err(Failure::refused(format!(
            "the API service id {id} has been taken by {} since this host was set up",
            other.address
        ))
        .hint("delete this host's configuration and data, and join again")),
        Some(member) if member.voter => Ok(()),
        _ => {
            client.add_member(v1::AddMemberRequest { id, address }).await?;
            crate::commands::cluster::promote(client, id, true, None).await.map(drop)
        }
    }
}

/// Waits until the conductor is online, and the manager has registered the host.
pub(super) async fn until_registered(
    dirs: &HostDirs,
    client: &Client,
    id: u64,
) -> Result<(), Failure> {
    let conductor = configs::conductor(dirs)?.id;
    let is_ready = async || {
        let conductors = client.list_conductors(v1::ListConductorsRequest {}).await?.conductors;
        if !conductors.iter().any(|it| it.id == conductor && it.online) {
            return Ok(false);
        }
        let hosts = client.list_hosts(v1::ListHostsRequest::default()).await?.hosts;
        Ok(hosts.iter().any(|host| host.id == id && host.state != "joining"))
    };
    loop {
        match is_ready().await {
            Ok(true) => return Ok(()),
            Ok(false) | Err(Error::Unreachable { .. }) => tokio::time::sleep(POLL_INTERVAL).await,
            Err(error) => return Err(explain(error)),
        }
    }
}
