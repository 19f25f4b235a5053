//! Hosts: joining, retirement, the services that they run, and the rotation of their credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use super::{Site, Token};
use crate::model::ids::Incarnation;
use crate::model::{Cause, Invalid, RequestError, Timestamp};

/// The number of hosts that run each optional service.
pub const SLOTS: usize = 3;

/// The fixed ports of a host.
pub mod ports {
    /// The host manager.
    pub const MANAGER: u16 = 6384;
    /// The member.
    pub const MEMBER: u16 = 6385;
    /// The image cache's gRPC service.
    pub const IMAGE_CACHE: u16 = 6390;
    /// NATS clients.
    pub const NATS: u16 = 4222;
}

/// A host that runs a member, a conductor and an image cache.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Host {
    /// The IP address.
    pub address: IpAddr,
    /// The lifecycle state.
    pub state: HostState,
    /// The optional services that it is able to run.
    pub services: BTreeSet<Service>,
    /// Whether it has had a still valid `admin` certificate of version 0.1.0, which names no host.
    pub is_upgraded: bool,
    /// The reboot for which it is prepared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reboot: Option<Reboot>,
}

/// A planned reboot. It ends when the host's conductor has started again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Reboot {
    /// The start of the preparation.
    pub since: Timestamp,
    /// The run of its conductor at that time.
    pub incarnation: Option<Incarnation>,
    /// Whether an operator had drained the conductor, which then stays drained.
    pub was_drained: bool,
}

/// The states of a host, in the only order that it passes through them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HostState {
    /// It has an id, and has not started yet.
    Joining,
    /// It has started.
    Active,
    /// Its nodes and images are moving to other hosts.
    Retiring,
    /// Its member is being removed.
    Leaving,
    /// Its certificates are refused.
    Retired,
}

/// An optional service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Service {
    /// A NATS server.
    Nats,
    /// DHCP and TFTP.
    NetworkBoot,
}

/// A token with which one host can join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct JoinToken {
    /// The expiry time.
    pub expires_at: Timestamp,
    /// The host that has used it, and may retry with it until it starts.
    pub used_by: Option<u64>,
    /// The admin who has issued it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<Issuer>,
}

/// The admin who has issued a join token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Issuer {
    /// The admin's name.
    pub name: String,
    /// The SHA-256 of the access token that the admin has used. The join token ends with that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_sha256: Option<String>,
}

/// A credential that all hosts have.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Credential {
    /// The certificate authority.
    Authority,
    /// Each host's own certificates.
    Certificates,
    /// The keys that seal node secrets.
    SealingKey,
    /// The login of an external NATS server.
    NatsLogin,
    /// The proxy's URL with its login.
    ProxyLogin,
    /// The secret key for images in an object store.
    S3Secret,
    /// The login for copies of backups.
    BackupLogin,
    /// The client secret at the identity provider.
    OidcSecret,
    /// The identity provider's CA certificates.
    OidcCa,
}

/// The phases of a rotation, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Hosts accept the new credential, and still use the old one.
    Staged,
    /// Hosts use the new credential, and still accept the old one.
    Active,
    /// The rotation has ended.
    Complete,
}

/// The replacement of a credential. Hosts fetch the new value from each other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Rotation {
    /// Identifies the new value.
    pub id: String,
    /// The phase that hosts are to reach.
    pub phase: Phase,
}

impl Host {
    const fn new(address: IpAddr, state: HostState, is_upgraded: bool) -> Self {
        Self { address, state, services: BTreeSet::new(), is_upgraded, reboot: None }
    }

    /// The name of a host's conductor and image cache.
    #[must_use]
    pub fn name(id: u64) -> String {
        format!("host-{id}")
    }

    /// The URI that ends the alternative names of a host's `admin` certificate.
    #[must_use]
    pub fn uri(id: u64) -> String {
        format!("urn:bessemer:host:{id}")
    }

    /// The URL of one of its [`ports`].
    #[must_use]
    pub fn url(&self, port: u16) -> String {
        format!("https://{}", SocketAddr::new(self.address, port))
    }
}

impl Credential {
    /// The credential with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let of_settings = super::OF_SETTINGS.map(|(credential, _)| credential);
        let own = [Self::Authority, Self::Certificates, Self::SealingKey];
        own.into_iter().chain(of_settings).find(|it| it.into_str() == name)
    }
}

impl std::fmt::Display for Rotation {
    /// `ID/PHASE`, as hosts report it.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let phase = match self.phase {
            Phase::Staged => "staged",
            Phase::Active => "active",
            Phase::Complete => "complete",
        };
        write!(f, "{}/{phase}", self.id)
    }
}

impl HostState {
    /// The name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Active => "active",
            Self::Retiring | Self::Leaving => "retiring",
            Self::Retired => "retired",
        }
    }
}

impl Site {
    /// The hosts that have started and are not yet leaving.
    pub fn running_hosts(&self) -> impl Iterator<Item = (u64, &Host)> {
        let hosts = self.hosts.iter().map(|(id, host)| (*id, host));
        hosts.filter(|(_, host)| matches!(host.state, HostState::Active | HostState::Retiring))
    }

    /// The host at an address, unless it is retired.
    #[must_use]
    pub fn host_at(&self, address: IpAddr) -> Option<u64> {
        let mut hosts = self.hosts.iter().filter(|(_, host)| host.state != HostState::Retired);
        hosts.find(|(_, host)| host.address == address).map(|(id, _)| *id)
    }

    /// The `configured` URLs without those of former hosts, and with `port` of each running host.
    #[must_use]
    pub fn urls(&self, port: u16, configured: &[String]) -> Vec<String> {
        let is_other = |url: &&String| self.hosts.values().all(|host| host.url(port) != **url);
        let others = configured.iter().filter(is_other).cloned();
        self.running_hosts().map(|(_, host)| host.url(port)).chain(others).collect()
    }

    /// The gRPC URLs of the image caches, for a process whose file lists `configured`.
    #[must_use]
    pub fn image_caches(&self, configured: &[String]) -> Vec<String> {
        let key = super::settings::IMAGE_CACHES;
        let file = BTreeMap::from([(key.name.to_owned(), configured.join(","))]);
        self.urls(ports::IMAGE_CACHE, &self.configuration(&file).get(key).unwrap_or_default().0)
    }

    /// The hosts that run a service, in order. A retired one is listed until it is replaced.
    pub fn servers(&self, service: Service) -> impl Iterator<Item = (u64, &Host)> {
        let slots = self.slots.get(&service).into_iter().flatten();
        slots.filter_map(|id| Some((*id, self.hosts.get(id)?)))
    }

    /// A certificate is refused if its last URI is one of these.
    #[must_use]
    pub fn refused_certificates(&self) -> BTreeSet<String> {
        let mut uris = BTreeSet::new();
        for (id, host) in self.hosts.iter().filter(|(_, it)| it.state == HostState::Retired) {
            uris.insert(Host::uri(*id));
            uris.insert(format!("bessemer://member/{id}"));
            uris.insert(format!("bessemer://conductor/{}", Host::name(*id)));
            uris.insert(format!("bessemer://image-cache/{}", Host::name(*id)));
            uris.extend(host.is_upgraded.then(|| "bessemer://admin/admin".to_owned()));
        }
        uris
    }

    pub(super) fn issue_join_token(
        &mut self,
        sha256: String,
        expires_at: Timestamp,
        issuer: Option<Issuer>,
        now: Timestamp,
    ) {
        self.join_tokens.retain(|_, token| token.expires_at > now);
        self.join_tokens.entry(sha256).or_insert(JoinToken { expires_at, used_by: None, issuer });
    }

    /// Whether the access token with which a join token was issued has ended.
    #[must_use]
    pub fn has_lost_issuer(&self, token: &JoinToken, now: Timestamp) -> bool {
        let is_valid = |it: &Token| !it.is_revoked && it.grant.expires_at.is_none_or(|at| at > now);
        let hash = token.issuer.as_ref().and_then(|issuer| issuer.token_sha256.as_ref());
        hash.is_some_and(|hash| !self.tokens.get(hash).is_some_and(is_valid))
    }

    pub(super) fn add_host(
        &mut self,
        address: IpAddr,
        token_sha256: Option<&str>,
        members: &BTreeSet<u64>,
        now: Timestamp,
    ) -> Result<(), Invalid> {
        let previous = self.host_at(address);
        let retried = previous.filter(|id| self.hosts[id].state == HostState::Joining);
        let highest = self.hosts.keys().chain(members).max().copied().unwrap_or(0);
        let id = retried.unwrap_or_else(|| highest.saturating_add(1));
        if let Some(sha256) = token_sha256 {
            let refuse = |reason| {
                Invalid::new(
                    "the join token",
                    "",
                    format!("{reason}; `bessemer host join-token` makes a new one"),
                )
            };
            if self.join_tokens.get(sha256).is_some_and(|it| self.has_lost_issuer(it, now)) {
                return Err(refuse("has ended with the token of the admin who issued it"));
            }
            let token = self.join_tokens.get_mut(sha256).filter(|token| token.expires_at > now);
            let token = token.ok_or_else(|| refuse("is unknown or has expired"))?;
            if token.used_by.replace(id).is_some_and(|other| other != id) {
                return Err(refuse("has been used"));
            }
        }
        if let Some(previous) = previous.filter(|previous| *previous != id) {
            if members.contains(&previous) {
                return Err(taken(address, previous));
            }
            self.hosts.entry(previous).and_modify(|host| host.state = HostState::Retired);
        }
        self.hosts.insert(id, Host::new(address, HostState::Joining, false));
        self.assign_slots();
        Ok(())
    }

    pub(super) fn report_host(
        &mut self,
        id: u64,
        address: IpAddr,
        services: BTreeSet<Service>,
        is_upgraded: bool,
    ) -> Result<(), Invalid> {
        if let Some(other) = self.host_at(address).filter(|other| *other != id) {
            return Err(taken(address, other));
        }
        let host = self
            .hosts
            .entry(id)
            .or_insert_with(|| Host::new(address, HostState::Active, is_upgraded));
        if host.address != address {
            let reason = format!("belongs to the host at {}", host.address);
            return Err(Invalid::new("id", &id.to_string(), reason));
        }
        host.state = host.state.max(HostState::Active);
        host.services = services;
        self.assign_slots();
        Ok(())
    }

    fn host_mut(&mut self, id: u64) -> Result<&mut Host, RequestError> {
        let unknown = || RequestError::not_found("host", &id.to_string());
        self.hosts.get_mut(&id).ok_or_else(unknown)
    }

    /// All at once, so that two hosts can exchange their addresses.
    pub(super) fn move_hosts(&mut self, addresses: &[(u64, IpAddr)]) -> Result<(), RequestError> {
        for (id, address) in addresses {
            self.host_mut(*id)?.address = *address;
        }
        for (id, host) in self.hosts.iter().filter(|(_, it)| it.state != HostState::Retired) {
            if let Some(other) = self.host_at(host.address).filter(|other| other != id) {
                return Err(taken(host.address, other).into());
            }
        }
        Ok(())
    }

    /// One host at a time, or two operators could take the quorum together.
    pub(super) fn set_reboot(
        &mut self,
        id: u64,
        reboot: Option<Reboot>,
    ) -> Result<(), RequestError> {
        let other = self.running_hosts().find(|(other, it)| *other != id && it.reboot.is_some());
        if let Some((other, _)) = reboot.and(other) {
            let reason = format!(
                "must wait until host {other} is back from its reboot; `bessemer host \
                 prepare-reboot {other} --cancel` ends that"
            );
            return Err(RequestError::new(
                Invalid::new("host", &id.to_string(), reason),
                Cause::OtherHostBusy,
            ));
        }
        let host = self.host_mut(id)?;
        host.reboot = reboot.map(|new| host.reboot.unwrap_or(new));
        Ok(())
    }

    pub(super) fn retire_host(&mut self, id: u64, state: HostState) -> Result<(), RequestError> {
        let host = self.host_mut(id)?;
        host.state = host.state.max(state);
        if self.hosts.values().all(|host| host.state != HostState::Active) {
            return Err(Invalid::new("id", &id.to_string(), "is the last active host").into());
        }
        self.assign_slots();
        Ok(())
    }

    pub(super) fn keep_only_host(&mut self, id: u64, address: IpAddr, lost: &[(u64, IpAddr)]) {
        let is_upgraded = self.hosts.is_empty();
        for (id, address) in lost {
            self.hosts
                .entry(*id)
                .or_insert_with(|| Host::new(*address, HostState::Retired, is_upgraded));
        }
        for (_, host) in self.hosts.iter_mut().filter(|(other, _)| **other != id) {
            host.state = HostState::Retired;
        }
        self.hosts
            .entry(id)
            .or_insert_with(|| Host::new(address, HostState::Active, false))
            .state = HostState::Active;

        self.assign_slots();
    }

    pub(super) fn rotate(
        &mut self,
        credential: Credential,
        id: String,
        phase: Phase,
    ) -> Result<(), Invalid> {
        match self.rotations.get_mut(&credential) {
            Some(current) if current.id == id => current.phase = current.phase.max(phase),
            _ if phase == Phase::Staged => {
                drop(self.rotations.insert(credential, Rotation { id, phase }))
            }
            _ => return Err(Invalid::new("rotation", &id, "was superseded by another one")),
        }
        if credential == Credential::Authority && phase == Phase::Complete {
            self.hosts.values_mut().for_each(|host| host.is_upgraded = false);
            self.join_tokens.clear();
        }
        Ok(())
    }

    /// Keeps each host in its slot. A NATS server's identity and a DHCP server's addresses go with
    /// the slot, so a vacant one waits for a replacement as long as a majority is left.
    fn assign_slots(&mut self) {
        for service in [Service::Nats, Service::NetworkBoot] {
            let able = self.running_hosts().filter(|(_, host)| host.services.contains(&service));
            let able: Vec<_> = able.map(|(id, _)| id).collect();
            let mut slots = self.slots.remove(&service).unwrap_or_default();
            for id in &able {
                if slots.contains(id) {
                    continue;
                }
                match slots.iter().position(|holder| !able.contains(holder)) {
                    Some(vacant) => slots[vacant] = *id,
                    None => slots.push(*id),
                }
            }
            slots.truncate(SLOTS);
            if able.len() * 2 <= slots.len() {
                slots.retain(|id| able.contains(id));
            }
            // Two NATS servers tolerate no more failures than one.
            if service == Service::Nats && slots.len() < SLOTS {
                slots.truncate(1);
            }
            self.slots.extend((!slots.is_empty()).then_some((service, slots)));
        }
    }
}

fn taken(address: IpAddr, id: u64) -> Invalid {
    let reason =
        format!("belongs to host {id}; to replace it, run `bessemer host retire {id}` first");
    Invalid::new("address", &address.to_string(), reason)
}
