//! Expires the leases of conductors whose heartbeats have stopped, which reassigns their nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_domain::CommandBody;
use bessemer_domain::model::ids::{ConductorId, Incarnation};
use bessemer_domain::process::lease::CHECKS_PER_LEASE;

use crate::handlers::api::{Api, Freshness};

/// Expires silent conductors while this member leads. Ends when the member stops.
pub(crate) async fn run(api: Arc<Api>) {
    let configured = || Duration::from_millis(api.lease_milliseconds().into());
    let mut lease = configured();
    let mut granted_at = Instant::now();
    let leadership = api.ledger.leadership();
    loop {
        tokio::select! {
            () = tokio::time::sleep(lease / CHECKS_PER_LEASE) => {}
            () = api.stopping.cancelled() => return,
        }
        // A shorter lease applies only when all longer ones have run out.
        if configured() >= lease || granted_at.elapsed() > lease * 2 {
            lease = configured();
            granted_at = Instant::now();
        }
        let (leads, state) = (*leadership.borrow(), api.ledger.state());
        let overdue = api.leases.lock().expired(leads, &state, lease, Instant::now());
        for (conductor, incarnation) in overdue {
            tokio::select! {
                () = expire(&api, conductor, incarnation) => {}
                () = api.stopping.cancelled() => return,
            }
        }
    }
}

async fn expire(api: &Api, conductor: ConductorId, incarnation: Incarnation) {
    tracing::warn!(conductor.id = %conductor, "a conductor's lease expired");
    let caller = api.own_caller();
    let body = CommandBody::ExpireConductor { conductor: conductor.clone(), incarnation };
    // Confirms that this member still leads, or follows one that may expire it as well.
    let expired = match api.state(Freshness::Latest).await {
        Ok(_) => api.submit(caller, body).await.map(|_| ()),
        Err(failure) => Err(failure),
    };
    if let Err(error) = expired {
        tracing::warn!(conductor.id = %conductor, %error, "cannot expire the conductor yet");
    }
}
