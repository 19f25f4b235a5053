//! A host's identity and its peers, from `api.toml`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use bessemer_domain::site::ports;
use uuid::Uuid;

use super::config::ServiceConfig;
use crate::Error;

/// A host's identity, and how it finds its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    pub id: u64,
    pub address: IpAddr,
    /// The other hosts, by member id.
    pub others: BTreeMap<u64, IpAddr>,
    /// Known once the cluster has been founded.
    pub cluster_id: Option<Uuid>,
}

impl Membership {
    pub const fn alone(id: u64, address: IpAddr) -> Self {
        Self { id, address, others: BTreeMap::new(), cluster_id: None }
    }

    pub fn read(path: &Path) -> Result<Self, Error> {
        let config = ServiceConfig::read(path)?;
        let mut others = hosts_among(config.members.iter().map(|it| (it.id, &it.address)));
        let reason = "does not list this host as IP:6385 in `members`";
        let address = others
            .remove(&config.member_id)
            .ok_or_else(|| Error::invalid(path.display(), reason))?;
        Ok(Self { id: config.member_id, address, others, cluster_id: config.cluster_id })
    }

    #[must_use]
    pub fn in_cluster(self, cluster_id: Option<Uuid>) -> Self {
        Self { cluster_id, ..self }
    }

    /// The same host, with the members that the cluster lists.
    pub fn among(&self, members: &[bessemer_proto::v1::Member]) -> Self {
        let mut others = hosts_among(members.iter().map(|it| (it.id, &it.address)));
        others.remove(&self.id);
        Self { others, ..*self }
    }

    pub fn all(&self) -> BTreeMap<u64, IpAddr> {
        self.others.clone().into_iter().chain([(self.id, self.address)]).collect()
    }

    /// Its own first, which is up whenever a command can be typed here.
    pub fn addresses(&self) -> impl DoubleEndedIterator<Item = IpAddr> {
        std::iter::once(self.address).chain(self.others.values().copied())
    }
}

/// The members that have the address of a host.
pub fn hosts_among<'a>(members: impl Iterator<Item = (u64, &'a String)>) -> BTreeMap<u64, IpAddr> {
    let members =
        members.filter_map(|(id, address)| Some((id, address.parse::<SocketAddr>().ok()?)));
    members.filter(|(_, it)| it.port() == ports::MEMBER).map(|(id, it)| (id, it.ip())).collect()
}

pub fn url(address: IpAddr, port: u16) -> String {
    format!("https://{}", SocketAddr::new(address, port))
}
