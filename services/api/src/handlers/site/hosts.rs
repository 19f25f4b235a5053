//! Hosts: listing, joining and retiring.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bessemer_access::{SiteToken, token_hash};
use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::site::{Host, HostState, Issuer, Service, Site, SiteCommand, ports};
use bessemer_domain::{CommandBody, ErrorKind, Invalid, RequestError};
use bessemer_proto::{message, v1};
use futures::future::join_all;

use super::inventory::Inventory;
use super::parse_hash;
use crate::handlers::api::{Api, now};
use crate::handlers::caller::{Caller, Requester};
use crate::upstream::hosts;

const JOIN_VALIDITY_MAX: Duration = Duration::from_hours(7 * 24);

impl Api {
    pub(crate) async fn list_hosts(
        &self,
        _requester: &Requester,
        _request: v1::ListHostsRequest,
    ) -> Result<v1::Hosts, RequestError> {
        self.try_catch_up().await;
        Ok(message!(v1::Hosts { hosts: self.hosts().await }))
    }

    /// All hosts, with the status that their managers report.
    pub(crate) async fn hosts(&self) -> Vec<v1::Host> {
        let site = self.site();
        join_all(site.hosts.iter().map(|(id, host)| self.observe_host(*id, host))).await
    }

    async fn observe_host(&self, id: u64, host: &Host) -> v1::Host {
        let mut message = to_proto(id, host);
        if host.state != HostState::Retired {
            match hosts::status(&self.transport, host).await {
                Ok(status) => message.status = Some(status),
                Err(error) => error.message().clone_into(&mut message.message),
            }
        }
        message
    }

    pub(crate) async fn issue_join_token(
        &self,
        requester: &Requester,
        request: v1::IssueJoinTokenRequest,
    ) -> Result<v1::IssueJoinTokenResponse, RequestError> {
        let (caller, request) = requester.identify("issue_join_token", request)?;
        let sha256 = parse_hash("sha256", &request.sha256)?;
        let validity = Duration::from_secs(request.valid_seconds);
        if validity.is_zero() || validity > JOIN_VALIDITY_MAX {
            return Err(Invalid::new(
                "valid_seconds",
                &request.valid_seconds.to_string(),
                "must be between a second and seven days",
            )
            .into());
        }
        let site = self.latest_site().await?;
        let addresses: Vec<_> =
            site.running_hosts().map(|(_, it)| it.address.to_string()).collect();
        let authority =
            self.transport.authority().filter(|_| !addresses.is_empty()).ok_or_else(no_hosts)?;
        let expires_at = now() + validity;
        let token_sha256 = requester.token.as_ref().map(SiteToken::hash);
        let issuer = Issuer { name: requester.who.actor(), token_sha256 };
        let change = SiteCommand::IssueJoinTokenAs { sha256, expires_at, issuer };
        self.change_site(caller, change).await?;
        Ok(message!(v1::IssueJoinTokenResponse {
            authority_sha256: authority.to_string(),
            addresses
        }))
    }

    pub(crate) async fn add_host(
        &self,
        requester: &Requester,
        request: v1::JoinRequest,
    ) -> Result<v1::SiteView, RequestError> {
        let address = parse_address(&request.address)?;
        let site = self.latest_site().await?;
        let own = SocketAddr::new(address, ports::MEMBER).to_string();
        let holder = self.ledger.status().members.into_iter().find(|it| it.address == own);
        let change = SiteCommand::AddHost {
            address,
            token_sha256: (!request.token.is_empty()).then(|| token_hash(&request.token)),
            members: self.member_ids(),
        };
        let caller = Caller::once(requester.who.actor());
        // Anyone can send a wrong token, and that must not grow the log.
        let trial = CommandBody::ChangeSite { changes: vec![change.clone()] };
        self.ledger.look(|state| state.check(&caller.clone().command(trial)))?;
        if let Some(holder) = holder.filter(|it| !site.hosts.contains_key(&it.id.0)) {
            let reason = format!(
                "belongs to API service {0}; run `bessemer cluster remove {0}` first",
                holder.id
            );
            return Err(Invalid::new("address", &request.address, reason).into());
        }
        self.change_site(caller, change).await?;
        Ok(self.site_view(self.site().host_at(address).unwrap_or_default()))
    }

    pub(crate) async fn sync_host(
        &self,
        _requester: &Requester,
        request: v1::SyncHostRequest,
    ) -> Result<v1::SiteView, RequestError> {
        let v1::SyncHostRequest { id, is_upgraded, .. } = request;
        let address = parse_address(&request.address)?;
        let nats = request.can_run_nats.then_some(Service::Nats);
        let services = nats
            .into_iter()
            .chain(request.can_run_network_boot.then_some(Service::NetworkBoot))
            .collect();
        let is_current = self.latest_site().await?.hosts.get(&id).is_some_and(|it| {
            it.address == address && it.services == services && it.state != HostState::Joining
        });
        if id != 0 && !is_current {
            let report = SiteCommand::ReportHost { id, address, services, is_upgraded };
            self.change_site(Caller::once(format!("host/{id}")), report).await?;
        }
        Ok(self.site_view(id))
    }

    fn site_view(&self, host_id: u64) -> v1::SiteView {
        let state = self.ledger.state();
        let site = message!(Site {
            settings: state.site().settings.clone(),
            hosts: state.site().hosts.clone(),
            slots: state.site().slots.clone(),
            rotations: state.site().rotations.clone(),
        });
        let members =
            self.ledger.status().members.into_iter().map(crate::handlers::cluster::member);
        message!(v1::SiteView {
            host_id,
            cluster_id: state.cluster_id().map(|id| id.to_string()).unwrap_or_default(),
            restoration: state.restored().map(|it| it.id.to_string()).unwrap_or_default(),
            site: serde_json::to_vec(&site).expect("the site is stored as JSON"),
            members: members.collect(),
            time: Some(bessemer_runtime::clock::now().into()),
        })
    }

    pub(crate) async fn retire_host(
        &self,
        requester: &Requester,
        request: v1::RetireHostRequest,
    ) -> Result<v1::Host, RequestError> {
        let id = request.id;
        let unknown = || RequestError::not_found("host", &id.to_string());
        let state = if request.force { HostState::Leaving } else { HostState::Retiring };
        let mut host = self.latest_site().await?.hosts.get(&id).cloned().ok_or_else(unknown)?;
        // A host that never started has nothing to hand over.
        let state = if host.state == HostState::Joining { HostState::Leaving } else { state };
        if host.state < state {
            self.check_quorum_without(id).await?;
            if state == HostState::Retiring {
                self.check_successors(id)?;
                self.check_others_restart(id).await?;
            }
            self.change_site(
                Caller::once(requester.who.actor()),
                SiteCommand::RetireHost { id, state },
            )
            .await?;
            host.state = state;
        }
        let waits_for = match host.state {
            HostState::Retiring => self.handover(id, &host).await,
            HostState::Leaving => Some("the removal of its API service".to_owned()),
            _ => self.conductor_of(id).map(|_| "its conductor's lease to expire".to_owned()),
        };
        let mut message = to_proto(id, &host);
        message.message = waits_for.unwrap_or_default();
        Ok(message)
    }

    /// Refuses to strand nodes, as a drain of the host's conductor would.
    fn check_successors(&self, id: u64) -> Result<(), RequestError> {
        let changes = vec![SiteCommand::RetireHost { id, state: HostState::Retiring }];
        let conductor = ConductorId::try_new(&Host::name(id))?;
        let check = |body| self.ledger.look(|state| state.check(&self.own_caller().command(body)));
        // The refusal of the last host is the more useful one.
        check(CommandBody::ChangeSite { changes })?;
        match check(CommandBody::DrainConductor { conductor, force: false }) {
            Err(it) if matches!(it.kind(), ErrorKind::NoSuccessor { .. }) => Err(it),
            _ => Ok(()),
        }
    }

    /// Refuses to rely on a member that runs, but would not start again or cannot be checked.
    async fn check_others_restart(&self, id: u64) -> Result<(), Invalid> {
        let refuse = |remedy: String, cause: &str| {
            let reason = format!("may be needed for the quorum; {remedy}, or use --force: {cause}");
            Err(Invalid::new("host", &id.to_string(), reason))
        };
        let site = self.site();
        let others: Vec<_> = site.running_hosts().filter(|it| it.0 != id).collect();
        let checks = others.iter().map(|it| hosts::restart_obstacle(&self.transport, it.1));
        let mut silent = BTreeMap::new();
        for ((other, _), verdict) in others.iter().zip(join_all(checks).await) {
            match verdict {
                Ok(Some(obstacle)) if obstacle.file == "api.toml" => {
                    return refuse(
                        format!("repair or retire host {other} first"),
                        &obstacle.message,
                    );
                }
                Ok(_) => {}
                Err(status) => drop(silent.insert(*other, status)),
            }
        }
        let voters = self.members().await.into_iter().filter(|it| it.voter && it.id != id);
        let (sound, doubtful): (Vec<_>, Vec<_>) =
            voters.partition(|it| it.up != Some(false) && !silent.contains_key(&it.id));
        match doubtful.iter().find_map(|it| silent.get_key_value(&it.id)) {
            Some((other, status)) if sound.len() <= doubtful.len() => refuse(
                format!("retry when the manager of host {other} responds"),
                &format!("host {other} cannot be checked: {}", status.message()),
            ),
            _ => Ok(()),
        }
    }

    async fn check_quorum_without(&self, id: u64) -> Result<(), RequestError> {
        let others = self.members().await.into_iter().filter(|it| it.voter && it.id != id);
        let site = self.site();
        let reboots = |id| site.hosts.get(&id).is_some_and(|it| it.reboot.is_some());
        let (up, down): (Vec<_>, Vec<_>) =
            others.partition(|it| it.up != Some(false) && !reboots(it.id));
        let [up, down] = [up, down].map(|members| Vec::from_iter(members.iter().map(|it| it.id)));
        if down.is_empty() || up.len() > down.len() {
            return Ok(());
        }
        let message = format!(
            "without host {id} there is no quorum, because API service {} is down or prepared for a \
             reboot; bring that one back, or retire it first",
            down[0]
        );
        Err(ErrorKind::QuorumAtRisk { up, down, message }.into())
    }

    pub(super) fn conductor_of(&self, id: u64) -> Option<v1::Conductor> {
        self.conductors().into_iter().find(|conductor| conductor.id == Host::name(id))
    }

    /// The work or data that a retiring host has yet to hand over.
    pub(crate) async fn handover(&self, id: u64, host: &Host) -> Option<String> {
        if self
            .conductor_of(id)
            .is_some_and(|it| it.online && (!it.draining || it.handing_over_count > 0))
        {
            return Some("its nodes to move to other conductors".to_owned());
        }
        let inventory = Inventory::collect(&self.image_caches(), None).await;
        let cache = host.url(ports::IMAGE_CACHE);
        if inventory.errors.contains_key(&cache)
            && self.members().await.iter().any(|it| it.id == id && it.up != Some(false))
        {
            return Some("its image cache, which may have the only copy of an image".to_owned());
        }
        let lost = inventory.lost();
        if inventory.errors.contains_key(&cache) && !lost.is_empty() {
            return Some(format!("its image cache, because no other has {}", lost.join(", ")));
        }
        let images = inventory.only_in(&cache);
        if !images.is_empty() {
            return Some(format!("another cache to copy {}", images.join(", ")));
        }
        let lagging = self.lagging_nats_host(id).await?;
        Some(format!("the NATS server of host {lagging} to copy the stream and its consumers"))
    }

    /// A host whose NATS server still needs that of the retiring one. Hosts that are down can
    /// neither give nor take a copy. One whose member is up counts as lagging until it answers.
    async fn lagging_nats_host(&self, retiring: u64) -> Option<u64> {
        let site = self.site();
        let is_server = |id| site.servers(Service::Nats).any(|it| it.0 == id);
        if !is_server(retiring) || !site.has_own_nats() {
            return None;
        }
        let request = message!(v1::CheckChangeRequest { nats_handover: true });
        let members = self.members().await;
        let is_up = |id| members.iter().any(|it| it.id == id && it.up != Some(false));
        let mut lagging = None;
        for (id, objection) in hosts::objections(&self.transport, &site, request).await {
            match objection.map(|it| hosts::is_refusal(&it) || is_up(id)) {
                Some(false) if id == retiring => return None,
                Some(true) if id != retiring && is_server(id) => lagging = Some(id),
                Some(_) | None => {}
            }
        }
        lagging
    }
}

pub(super) fn no_hosts() -> Invalid {
    let reason = "has no registered host: this needs hosts that `bessemer init` has set up, all \
                  upgraded, with the unit bessemer-host or `bessemer serve` running";
    Invalid::new("the site", "", reason)
}

fn parse_address(text: &str) -> Result<IpAddr, Invalid> {
    text.parse().map_err(|_| Invalid::new("address", text, "is not an IP address"))
}

pub(super) fn to_proto(id: u64, host: &Host) -> v1::Host {
    message!(v1::Host {
        id,
        address: host.address.to_string(),
        state: host.state.as_str().to_owned()
    })
}
