//! Makes a host safe to reboot, and gives it its work back afterwards.

use bessemer_domain::conductor::Conductor;
use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::node::Node;
use bessemer_domain::plan::StepStatus;
use bessemer_domain::site::{Host, HostState, Reboot, Service, SiteCommand};
use bessemer_domain::{Cause, ErrorKind, Invalid, RequestError, State, Timestamp};
use bessemer_proto::{message, v1};

use super::FREE_BYTES_MIN;
use super::hosts::to_proto;
use crate::handlers::api::Api;
use crate::handlers::caller::{Caller, Requester};
use crate::upstream::{hosts, members};

/// Under load, some entries are always on their way.
const LAG_MAX: u64 = 128;

impl Api {
    pub(crate) async fn prepare_reboot(
        &self,
        requester: &Requester,
        request: v1::PrepareRebootRequest,
    ) -> Result<v1::Host, RequestError> {
        let id = request.id;
        let site = self.latest_site().await?;
        let host =
            site.hosts.get(&id).ok_or_else(|| RequestError::not_found("host", &id.to_string()))?;
        let mut response = to_proto(id, host);
        if request.cancel {
            return self.end_reboot(requester.who.actor(), id, host).await.map(|()| response);
        }
        if host.state != HostState::Active {
            let reason = format!("is {}", host.state.as_str());
            return Err(Invalid::new("host", &id.to_string(), reason).into());
        }
        let is_leaving = |it: &Host| matches!(it.state, HostState::Retiring | HostState::Leaving);
        if let Some((other, _)) = site.hosts.iter().find(|(_, it)| is_leaving(it)) {
            let reason =
                format!("must wait until host {other} has retired, which changes the quorum");
            let invalid = Invalid::new("host", &id.to_string(), reason);
            return Err(RequestError::from(invalid).because(Cause::OtherHostBusy));
        }
        let members = self.members().await;
        let successor = successor(&members, id)?;
        self.check_survives(id, host, &members).await?;
        if !request.poll {
            self.begin_reboot(requester, id).await?;
        }
        let reboot = self.prepared_reboot(id).await?;
        if members.iter().any(|it| it.id == id && it.leader) {
            self.transfer_leader(requester, v1::TransferLeaderRequest { id: successor }).await?;
        }
        response.message = self.reboot_waits_for(id, reboot).await.unwrap_or_default();
        // Those checks can take seconds, and a cancellation must not be answered with "safe".
        self.prepared_reboot(id).await?;
        Ok(response)
    }

    async fn prepared_reboot(&self, id: u64) -> Result<Reboot, RequestError> {
        self.latest_site().await?.hosts.get(&id).and_then(|it| it.reboot).ok_or_else(|| {
            let reason = "is no longer prepared for a reboot: that was cancelled, or has happened";
            RequestError::from(Invalid::new("host", &id.to_string(), reason))
                .because(Cause::RebootEnded)
        })
    }

    /// Refuses a host that would not come back, or whose peers are about to stop.
    async fn check_survives(
        &self,
        id: u64,
        host: &Host,
        members: &[v1::Member],
    ) -> Result<(), Invalid> {
        let refuse = |reason| {
            Invalid::new("host", &id.to_string(), format!("is not safe to reboot: {reason}"))
        };
        let errors = hosts::status(&self.transport, host).await.unwrap_or_default().errors;
        if let Some((file, error)) = errors.iter().find(|(task, _)| task.ends_with(".toml")) {
            return Err(refuse(format!("{file}: {error}")));
        }
        // That status is some seconds old, and a script may have edited a file just now.
        // A host that does not respond may need the reboot.
        if let Ok(Some(obstacle)) = hosts::restart_obstacle(&self.transport, host).await {
            return Err(refuse(obstacle.message));
        }
        for member in members.iter().filter(|it| it.up == Some(true)) {
            let status = members::status(&self.transport, &member.address).await.ok();
            if status.and_then(|it| it.disk).is_some_and(|it| it.free_bytes < FREE_BYTES_MIN) {
                return Err(refuse(format!("the disk of API service {} is full", member.id)));
            }
        }
        Ok(())
    }

    fn recorded_conductor(&self, id: u64) -> Option<Conductor> {
        let name = ConductorId::try_new(&Host::name(id)).ok()?;
        self.ledger.look(|state| state.conductor(&name).cloned())
    }

    async fn begin_reboot(&self, requester: &Requester, id: u64) -> Result<(), RequestError> {
        let conductor = self.recorded_conductor(id);
        let new = message!(Reboot {
            since: self.ledger.look(State::now),
            incarnation: conductor.as_ref().map(|it| it.registration.incarnation),
            was_drained: conductor.as_ref().is_some_and(|it| it.draining),
        });
        let caller = Caller::once(requester.who.actor());
        self.change_site(caller, SiteCommand::SetReboot { id, reboot: Some(new) }).await
    }

    async fn reboot_waits_for(&self, id: u64, reboot: Reboot) -> Option<String> {
        if self.conductor_of(id).is_some_and(|it| it.online && it.handing_over_count > 0) {
            return Some("its nodes to move to other conductors".to_owned());
        }
        let state = self.ledger.state();
        if let Some(node) = state.nodes().find(|node| boots_from_before(node, reboot.since)) {
            return Some(format!("node {}, which may be booting from this host", node.label()));
        }
        let servers: Vec<_> = state.site().servers(Service::Nats).map(|(id, _)| id).collect();
        if !state.site().has_own_nats() || !servers.contains(&id) {
            return None;
        }
        let lacks_nats =
            |it: &v1::Host| it.status.iter().flat_map(|it| &it.services).all(|it| it != "nats");
        let mut others =
            self.hosts().await.into_iter().filter(|it| it.id != id && servers.contains(&it.id));
        others.find(lacks_nats).map(|it| format!("the NATS server of host {}", it.id))
    }

    pub(crate) fn has_rebooted(&self, id: u64, host: &Host) -> bool {
        host.reboot.zip(self.recorded_conductor(id)).is_some_and(|(reboot, conductor)| {
            conductor.online && Some(conductor.registration.incarnation) != reboot.incarnation
        })
    }

    pub(crate) async fn end_reboot(
        &self,
        actor: String,
        id: u64,
        host: &Host,
    ) -> Result<(), RequestError> {
        if host.reboot.is_none() {
            return Ok(());
        }
        self.change_site(Caller::once(actor), SiteCommand::SetReboot { id, reboot: None }).await
    }
}

/// A voter that can lead, if the others are a quorum without this member.
fn successor(members: &[v1::Member], id: u64) -> Result<u64, RequestError> {
    let voters = members.iter().filter(|it| it.voter);
    let needed = voters.clone().count() / 2 + 1;
    let is_ready = |it: &&v1::Member| it.up == Some(true) && it.lag.is_some_and(|it| it <= LAG_MAX);
    let (up, down): (Vec<_>, Vec<_>) = voters.filter(|it| it.id != id).partition(is_ready);
    let [up, down] = [up, down].map(|members| Vec::from_iter(members.iter().map(|it| it.id)));
    let message = match down.first() {
        _ if up.len() >= needed => return Ok(up[0]),
        Some(other) => format!(
            "without host {id} there is no quorum, because API service {other} is down or behind; wait \
             for that one"
        ),
        None => format!(
            "a site of fewer than three hosts accepts nothing while host {id} is down; a reboot \
             loses no data, and needs no preparation"
        ),
    };
    Err(ErrorKind::QuorumAtRisk { up, down, message }.into())
}

/// A boot that another conductor has taken over still uses the URLs of the first.
fn boots_from_before(node: &Node, since: Timestamp) -> bool {
    let Some(((.., planned), claim)) = node.current_step().zip(node.claim.as_ref()) else {
        return false;
    };
    let StepStatus::Running { started_at, .. } = planned.status else { return false };
    let has_moved = claim.released || claim.at > started_at.max(since);
    has_moved && node.agent.is_none() && planned.step.waits_for_agent()
}
