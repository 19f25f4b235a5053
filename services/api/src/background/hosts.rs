//! The leader advances retirements, reboots and rotations, so no client has to stay connected.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::site::{Host, HostState, SiteCommand};
use bessemer_domain::{CommandBody, RequestError};
use bessemer_ledger::{Change, MemberId};

use crate::handlers::api::Api;
use crate::handlers::ledger_error;

const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(api: Arc<Api>) {
    let mut leadership = api.ledger.leadership();
    while leadership.wait_for(|leads| *leads).await.is_ok() {
        for (id, host) in &api.site().hosts {
            if host.state > HostState::Active
                && let Err(error) = advance(&api, *id, host).await
            {
                tracing::warn!(host.id = id, %error, "cannot retire a host yet");
            }
            if api.has_rebooted(*id, host)
                && let Err(error) = api.end_reboot(api.own_caller().actor, *id, host).await
            {
                tracing::warn!(host.id = id, %error, "cannot resume a host after its reboot yet");
            }
        }
        for (credential, rotation) in &api.site().rotations {
            if let Err(error) = api.advance_rotation(*credential, rotation).await {
                tracing::warn!(%rotation, %error, "cannot advance a rotation yet");
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// After `init --move`, records the new addresses of the members, and then those of their hosts.
pub(crate) async fn record_move(api: Arc<Api>) {
    if !api.config.members_moved {
        return;
    }
    loop {
        if api.ledger.record_move().await && api.ledger.catch_up().await.is_ok() {
            let site = api.site();
            let moved = api.ledger.status().members.into_iter().filter_map(|member| {
                let address = member.address.parse::<SocketAddr>().ok()?.ip();
                (site.hosts.get(&member.id.0)?.address != address).then_some((member.id.0, address))
            });
            let addresses: Vec<_> = moved.collect();
            if addresses.is_empty() {
                return;
            }
            if let Err(error) = api.report_site(vec![SiteCommand::MoveHosts { addresses }]).await {
                tracing::warn!(%error, "cannot record the hosts' new addresses yet");
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn advance(api: &Api, id: u64, host: &Host) -> Result<(), RequestError> {
    let conductor = ConductorId::try_new(&Host::name(id))?;
    let command = api.ledger.look(|state| match state.conductor(&conductor)? {
        known if !known.draining => Some(CommandBody::DrainConductor { conductor, force: true }),
        known if !known.online && host.state == HostState::Retired => {
            Some(CommandBody::ForgetConductor { conductor })
        }
        _ => None,
    });
    if let Some(command) = command {
        api.submit(api.own_caller(), command).await?;
    }
    let state = match host.state {
        HostState::Retiring if api.handover(id, host).await.is_none() => HostState::Leaving,
        HostState::Leaving if api.member_ids().contains(&id) => {
            let removal = Change::Remove { id: MemberId(id), force: false };
            return api.ledger.change(&removal).await.map(drop).map_err(ledger_error::changing);
        }
        HostState::Leaving => HostState::Retired,
        _ => return Ok(()),
    };
    api.change_site(api.own_caller(), SiteCommand::RetireHost { id, state }).await
}
