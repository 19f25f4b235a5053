//! Registration, heartbeats and the lease.
//!
//! The leader gets every heartbeat. The other members get them while no leader is known or a step
//! reports progress, and otherwise only some. A conductor whose heartbeats do not reach the leader
//! stops working before it can be replaced.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bessemer_access::ClusterChannel as Channel;
use bessemer_domain::conductor::Registration;
use bessemer_domain::order::queries::readiness::Ramdisks;
use bessemer_domain::process::lease::{OwnLease, RegistrationStatus};
use bessemer_domain::{CommandBody, FeatureLevel, State};
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use bessemer_proto::v1::{ConductorCondition, HeartbeatRequest};
use bessemer_runtime::tls::Transport;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use super::{Cluster, Members};
use crate::metrics::Metrics;
use crate::progress::ProgressBoard;

/// The heartbeat interval, which is also the interval of progress reports.
const HEARTBEAT: Duration = Duration::from_millis(300);

/// One heartbeat in this many goes to every member, with the positions of waiting nodes.
const FULL_HEARTBEAT_EVERY: u8 = 3;

/// Timeout for a member's response.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(900);

/// Timeout for unregistering at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The recipients of heartbeats, and the sources of what they report.
pub(crate) struct Heartbeats {
    pub(crate) cluster: Cluster,
    pub(crate) members: Arc<Members>,
    pub(crate) progress: ProgressBoard,
    pub(crate) metrics: Metrics,
    pub(crate) transport: Transport,
    pub(crate) ramdisks: Ramdisks,
    pub(crate) has_bmc_address: bool,
}

/// Registers, and renews the lease until stopped. Then unregisters, so that other conductors take
/// over immediately.
pub(crate) async fn keep_lease(
    heartbeats: Heartbeats,
    registration: Registration,
    lease: watch::Sender<OwnLease>,
    stop: CancellationToken,
) {
    let mut beat = interval(HEARTBEAT);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut own = OwnLease::default();
    let (mut registered_once, mut rests) = (false, false);
    let (mut leader, mut count) = (None, 0);
    // Only a member of this conductor's feature level sends a share that can be read.
    if stop.run_until_cancelled(heartbeats.cluster.replica.until(State::cluster_id)).await.is_none()
    {
        return;
    }
    while stop.run_until_cancelled(beat.tick()).await.is_some() {
        let sent = Instant::now();
        let grant = heartbeat(&heartbeats, leader.filter(|_| count > 0)).await;
        count = (count + 1) % FULL_HEARTBEAT_EVERY;
        leader = grant.map(|(leader, granted)| {
            own.granted(sent, granted);
            leader
        });
        let standing = RegistrationStatus::of(
            &heartbeats.cluster.replica.state(),
            &heartbeats.cluster.own.id,
            heartbeats.cluster.own.incarnation,
        );
        let is_registered = standing == RegistrationStatus::Registered;
        lease.send_replace(if is_registered { own } else { OwnLease::default() });
        match standing {
            RegistrationStatus::Registered => (registered_once, rests) = (true, false),
            // Registering again would make the two processes replace each other in turn. Wait until
            // the other one unregisters.
            RegistrationStatus::Replaced if registered_once => {
                if !std::mem::replace(&mut rests, true) {
                    tracing::error!(
                        conductor.id = %heartbeats.cluster.own.id,
                        "another process registered under this conductor's name; give each its own id"
                    );
                }
            }
            RegistrationStatus::Replaced | RegistrationStatus::Unknown => {
                stop.run_until_cancelled(register(&heartbeats, &registration)).await;
            }
        }
    }
    lease.send_replace(OwnLease::default());
    let unregistration = heartbeats.cluster.proposer.propose(CommandBody::UnregisterConductor {
        conductor: heartbeats.cluster.own.id.clone(),
        incarnation: heartbeats.cluster.own.incarnation,
    });
    if timeout(SHUTDOWN_TIMEOUT, unregistration).await.is_err() {
        tracing::warn!("stopped without unregistering; others take over when the lease runs out");
    }
}

/// Sends a heartbeat: a full one to all voters, unless `leader` is given. Returns the member that
/// granted a lease, and the lease. The leader grants none to a conductor that it does not know to
/// be online.
async fn heartbeat(
    heartbeats: &Heartbeats,
    leader: Option<Channel>,
) -> Option<(Channel, Duration)> {
    let mut progress = heartbeats.progress.running();
    if leader.is_none() {
        progress.extend(heartbeats.progress.waiting());
    }
    let recipients = match leader {
        Some(leader) if progress.is_empty() => vec![leader],
        _ => heartbeats.members.voters(),
    };
    let request = HeartbeatRequest {
        conductor_id: heartbeats.cluster.own.id.to_string(),
        incarnation: heartbeats.cluster.own.incarnation.to_string(),
        progress,
        has_lease: heartbeats.cluster.has_lease(),
        condition: Some(condition(heartbeats)),
    };
    let responses = join_all(recipients.into_iter().map(|channel| {
        let mut client = ConductorServiceClient::new(channel.clone());
        let request = request.clone();
        async move {
            let sent = Instant::now();
            let response = timeout(REQUEST_TIMEOUT, client.heartbeat(request)).await.ok()?.ok()?;
            bessemer_runtime::clock::follow(response.get_ref().time, sent);
            Some((channel, response.into_inner()))
        }
    }))
    .await;
    let (leader, grant) = responses
        .into_iter()
        .flatten()
        .filter(|(_, response)| response.registered && response.lease_milliseconds > 0)
        .min_by_key(|(_, response)| response.lease_milliseconds)?;
    heartbeats.members.report(&grant.voter_addresses);
    Some((leader, Duration::from_millis(grant.lease_milliseconds.into())))
}

fn condition(heartbeats: &Heartbeats) -> ConductorCondition {
    let (unpublished_subjects, behind_for) = heartbeats.metrics.backlog();
    let now = SystemTime::now();
    ConductorCondition {
        unpublished_subjects,
        unpublished_since: behind_for.map(|behind_for| (now - behind_for).into()),
        certificate_expires_at: heartbeats.transport.certificate_expires_at().map(Into::into),
        stalled_seconds: heartbeats.metrics.stalled_for().as_secs(),
        said_at: Some(now.into()),
        feature_level: FeatureLevel::CURRENT.0,
        has_bmc_address: heartbeats.has_bmc_address,
        ramdisks: Some(bessemer_wire::machine::ramdisks_to_proto(heartbeats.ramdisks)),
    }
}

async fn register(heartbeats: &Heartbeats, registration: &Registration) {
    let command = CommandBody::RegisterConductor {
        conductor: heartbeats.cluster.own.id.clone(),
        registration: Box::new(registration.clone()),
    };
    match heartbeats.cluster.propose(command).await {
        Ok(()) => tracing::info!(conductor.id = %heartbeats.cluster.own.id, "registered"),
        Err(rejection) => tracing::error!(%rejection, "not registered"),
    }
}
