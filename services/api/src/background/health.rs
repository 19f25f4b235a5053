//! This member's health, for `grpc.health.v1`, the readiness check and the dashboard.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_ledger::{Ledger, Status};
use tokio::time::interval;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use crate::handlers::api::Api;
use crate::handlers::cluster::waits_for;

/// A fraction of the election timeout.
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Why a member serves no requests.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotReady {
    #[error("the API service's data store has failed: {failure}")]
    Failed { failure: String },
    #[error("waiting for {what}")]
    Waiting { what: String },
    #[error("no leader is known")]
    NoLeader,
    #[error("leads, but too few of the other voters answer")]
    NoQuorum,
    #[error("catching up with the leader")]
    Behind,
}

/// Returns the reason if this member cannot serve requests.
pub(crate) fn check_serving(status: &Status) -> Result<(), NotReady> {
    match (&status.failure, waits_for(status), status.leader) {
        (Some(failure), ..) => Err(NotReady::Failed { failure: failure.to_string() }),
        (None, Some(what), _) => Err(NotReady::Waiting { what }),
        (None, None, None) => Err(NotReady::NoLeader),
        (None, None, Some(leader)) if leader == status.member_id && !has_majority(status) => {
            Err(NotReady::NoQuorum)
        }
        (None, None, Some(_)) => Ok(()),
    }
}

/// A rolling restart goes on to the next member when this one is ready, so it must have the log.
pub(crate) fn readiness(api: &Api) -> Result<(), NotReady> {
    check_serving(&api.ledger.status())?;
    let has_caught_up = api.has_caught_up.load(Ordering::Relaxed);
    has_caught_up.then_some(()).ok_or(NotReady::Behind)
}

/// Whether this leader reaches a quorum. A partitioned leader does not step down, but cannot
/// commit.
fn has_majority(status: &Status) -> bool {
    let voters = status.members.iter().filter(|member| member.voter);
    let up = voters.clone().filter(|member| member.up == Some(true)).count();
    up * 2 > voters.count()
}

/// Serving while a leader is known. Never ends; dropped when the member stops.
pub(crate) async fn report(ledger: Ledger, reporter: HealthReporter) {
    let mut looks = interval(POLL_PERIOD);
    let (mut told, mut logged) = (None, None);
    loop {
        looks.tick().await;
        let status = ledger.status();
        let serves = status.leader.is_some() && status.conversion.is_none();
        let waits = waits_for(&status).filter(|_| status.conversion.is_some());
        if let Some(what) = waits.as_ref().filter(|_| waits != logged) {
            tracing::warn!("not serving yet: waiting for {what}");
        }
        logged = waits;
        if told != Some(serves) {
            let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
            // The empty name stands for the whole server.
            reporter.set_service_status("", status).await;
            told = Some(serves);
        }
    }
}
