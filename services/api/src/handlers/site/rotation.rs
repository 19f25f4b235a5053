//! The rotation of credentials. The ledger holds only its id and phase.
//!
//! A request starts a rotation and waits. The leader advances it whenever the hosts have confirmed
//! a phase, so it ends even if the client or this member dies.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bessemer_access::Who;
use bessemer_domain::site::{Credential, Host, HostState, Phase, Rotation, Site, SiteCommand};
use bessemer_domain::{ErrorKind, Invalid, RequestError};
use bessemer_proto::{message, v1};

use super::hosts::no_hosts;
use crate::handlers::api::Api;
use crate::handlers::caller::{Caller, Requester};
use crate::upstream::hosts;

/// Less than a client waits for a slow RPC.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// The running hosts, by how far they are with a phase.
#[derive(Default)]
struct Progress {
    confirmed: Vec<u64>,
    down: Vec<u64>,
    /// The reason of a host that must confirm the phase, and has not.
    waits_for: Option<String>,
}

impl Api {
    pub(crate) async fn rotate_credential(
        &self,
        requester: &Requester,
        request: v1::RotateCredentialRequest,
    ) -> Result<v1::RotateCredentialResponse, RequestError> {
        let (caller, request) = requester.identify("rotate_credential", request)?;
        let credential = Credential::named(&request.credential)
            .filter(|it| it.setting().is_none())
            .ok_or_else(|| {
                Invalid::new(
                    "credential",
                    &request.credential,
                    "must be certificates, sealing_key or authority",
                )
            })?;
        let mut response = self.rotate(&caller, credential, String::new()).await?;
        if credential == Credential::SealingKey {
            // The leader has sealed them. This pass reports what it could not.
            response.resealed =
                Some(self.rotate_secrets(requester, v1::RotateSecretsRequest::default()).await?);
        }
        Ok(response)
    }

    pub(super) async fn rotate(
        &self,
        caller: &Caller,
        credential: Credential,
        value: String,
    ) -> Result<v1::RotateCredentialResponse, RequestError> {
        let mut id = format!("k{:012x}", caller.command_id.as_uuid().as_u128() % (1 << 48));
        // One command can set several secrets, and hosts tell rotations apart by their ids.
        if credential > Credential::NatsLogin {
            id = format!("{id}-{}", credential.into_str());
        }
        let site = self.latest_site().await?;
        if site.rotations.get(&credential).is_none_or(|current| current.id != id) {
            let drafter = self.check_rotation(&site, credential).await?;
            let draft = message!(v1::CredentialValue {
                credential: credential.into_str().to_owned(),
                rotation_id: id.clone(),
                value
            });
            hosts::draft(&self.transport, drafter, draft).await.map_err(|status| {
                Invalid::new(
                    "host",
                    &drafter.address.to_string(),
                    format!("cannot start the rotation: {}", status.message()),
                )
            })?;
            let start = SiteCommand::Rotate { credential, id: id.clone(), phase: Phase::Staged };
            self.change_site(Caller::once(caller.actor.clone()), start).await?;
        }
        let started = Instant::now();
        loop {
            let rotation = self.site().rotations.get(&credential).filter(|it| it.id == id).cloned();
            let rotation = rotation
                .ok_or_else(|| Invalid::new("rotation", &id, "was superseded by another one"))?;
            let Progress { confirmed, down, waits_for } =
                self.progress_of(credential, &rotation).await;
            if rotation.phase == Phase::Complete && waits_for.is_none() {
                return Ok(message!(v1::RotateCredentialResponse {
                    confirmed_hosts: confirmed,
                    pending_hosts: down
                }));
            }
            if started.elapsed() > TIMEOUT {
                let reason = waits_for.as_deref().unwrap_or("the leader");
                return Err(ErrorKind::ChangeUnfinished {
                    message: format!("the rotation continues, and waits for {reason}"),
                }
                .into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Refuses a rotation that would lock a process out. Returns a host that can start it.
    async fn check_rotation<'a>(
        &self,
        site: &'a Site,
        credential: Credential,
    ) -> Result<&'a Host, Invalid> {
        if credential == Credential::Authority
            && let Some((id, offset)) = self.wrong_clocks().await.pop()
        {
            let reason = format!("has a clock that is {offset}; correct that first");
            return Err(Invalid::new("host", &id.to_string(), reason));
        }
        let hosts = self.hosts().await;
        let is_current = |host: &v1::Host| {
            host.status.as_ref().is_some_and(|status| {
                site.rotations.get(&credential).is_none_or(|it| {
                    it.phase == Phase::Staged || status.rotations.contains(&it.to_string())
                })
            })
        };
        let drafter = hosts.iter().filter(|it| it.status.is_some()).max_by_key(|it| is_current(it));
        let drafter = drafter.and_then(|it| site.hosts.get(&it.id)).ok_or_else(|| {
            let reason = "has no host manager that responds; retry, or check that the unit \
                          bessemer-host or `bessemer serve` is running";
            if site.hosts.is_empty() { no_hosts() } else { Invalid::new("the site", "", reason) }
        })?;
        let required = self.required_hosts(site, credential).await;
        let change =
            message!(v1::CheckChangeRequest { credential: credential.into_str().to_owned() });
        let mut objections: BTreeMap<_, _> =
            hosts::objections(&self.transport, site, change).await.into_iter().collect();
        for id in required {
            let error = match objections.remove(&id) {
                Some(None) => continue,
                Some(Some(status)) => status.message().to_owned(),
                None => "it has not started".to_owned(),
            };
            let reason = format!(
                "must take part, and cannot: {error}; retry if it has just stopped, or else repair \
                 it, with bessemer-host running, or retire it"
            );
            return Err(Invalid::new("host", &id.to_string(), reason));
        }
        if credential == Credential::Certificates {
            return Ok(drafter);
        }
        let member = self.member_ids().into_iter().find(|id| !site.hosts.contains_key(id));
        let conductor = self
            .conductors()
            .into_iter()
            .find(|it| it.online && site.hosts.keys().all(|id| Host::name(*id) != it.id));
        let unmanaged = member
            .map(|id| ("member", id.to_string()))
            .or_else(|| conductor.map(|it| ("conductor", it.id)));
        unmanaged.map_or(Ok(drafter), |(kind, id)| {
            let reason = "is on no host of the site, and would not get the new credential; stop it, or replace the files by hand";
            Err(Invalid::new(kind, &id, reason))
        })
    }

    /// The hosts that cannot be left behind: those that are at work, and for the authority all.
    async fn required_hosts(&self, site: &Site, credential: Credential) -> Vec<u64> {
        let members = self.members().await;
        let is_up = |id: u64| members.iter().any(|it| it.id == id && it.up != Some(false));
        let staying = site.hosts.iter().filter(|(_, host)| host.state < HostState::Leaving);
        staying
            .map(|(id, _)| *id)
            .filter(|id| credential == Credential::Authority || is_up(*id))
            .collect()
    }

    async fn progress_of(&self, credential: Credential, rotation: &Rotation) -> Progress {
        let site = self.site();
        let hosts = self.hosts().await;
        let required = self.required_hosts(&site, credential).await;
        let mut progress = Progress::default();
        for host in hosts {
            let id = host.id;
            match host.status {
                Some(status) if status.rotations.contains(&rotation.to_string()) => {
                    progress.confirmed.push(id)
                }
                status if required.contains(&id) => {
                    let error = status.and_then(|mut it| it.errors.remove(credential.into_str()));
                    progress.waits_for =
                        Some(format!("host {id} {}", error.unwrap_or(host.message)));
                }
                _ => {
                    progress.down.extend((host.state != HostState::Retired.as_str()).then_some(id))
                }
            }
        }
        progress
    }

    /// On the leader: starts the next phase, if the hosts have confirmed the current one.
    pub(crate) async fn advance_rotation(
        &self,
        credential: Credential,
        rotation: &Rotation,
    ) -> Result<(), RequestError> {
        let phase = match rotation.phase {
            Phase::Staged => Phase::Active,
            Phase::Active => Phase::Complete,
            _ => return Ok(()),
        };
        if self.progress_of(credential, rotation).await.waits_for.is_some() {
            return Ok(());
        }
        if credential == Credential::SealingKey && phase == Phase::Complete {
            let requester = Requester::new(Who::Unasked(self.own_caller().actor));
            self.rotate_secrets(&requester, v1::RotateSecretsRequest::default()).await?;
        }
        self.change_site(
            self.own_caller(),
            SiteCommand::Rotate { credential, id: rotation.id.clone(), phase },
        )
        .await
    }
}
