//! The leader's task that releases the nodes of rollouts whose tenants have not done so in time.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::rollout::queries::overdue_releases;

use crate::handlers::api::{Api, now};

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(api: Arc<Api>) {
    let leadership = api.ledger.leadership();
    let rounds = async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !*leadership.borrow() {
                continue;
            }
            for (rollout, node) in api.ledger.look(|state| overdue_releases(state, now())) {
                let release = CommandBody::ReleaseTurn { rollout, node };
                if let Err(error) = api.submit(api.own_caller(), release).await {
                    tracing::warn!(node.id = %node, %error, "an overdue turn could not be released yet");
                }
            }
        }
    };
    api.stopping.run_until_cancelled(rounds).await;
}
