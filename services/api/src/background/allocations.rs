//! The leader's task that ends the allocations that were not renewed.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::{CommandBody, RequestError};
use tokio::time::Instant;

use crate::handlers::api::{Api, Freshness, now};

const INTERVAL: Duration = Duration::from_millis(500);

/// A round that takes longer means that the member was paused, or had no quorum.
const ROUND_MAX: Duration = Duration::from_secs(3);

pub(crate) async fn run(api: Arc<Api>) {
    let leadership = api.ledger.leadership();
    let rounds = async {
        // The start of the time in which clients have been able to renew.
        let mut serving_since = Instant::now();
        loop {
            let started = Instant::now();
            tokio::time::sleep(INTERVAL).await;
            let leads = *leadership.borrow();
            if !leads || !has_quorum(&api).await || started.elapsed() > ROUND_MAX {
                serving_since = Instant::now();
            } else if let Err(error) = expire(&api, serving_since.elapsed()).await {
                tracing::warn!(%error, "overdue allocations could not be expired yet");
                serving_since = Instant::now();
            }
        }
    };
    api.stopping.run_until_cancelled(rounds).await;
}

/// Asks the other members only while an allocation can expire.
async fn has_quorum(api: &Api) -> bool {
    !api.ledger.look(|state| state.has_expiring_allocations())
        || api.look(Freshness::Latest, |_| ()).await.is_ok()
}

async fn expire(api: &Api, serving_for: Duration) -> Result<(), RequestError> {
    let allocations = api.ledger.look(|state| state.overdue_allocations(now(), serving_for));
    if !allocations.is_empty() {
        api.submit(api.own_caller(), CommandBody::ExpireAllocations { allocations }).await?;
    }
    Ok(())
}
