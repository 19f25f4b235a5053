//! The leader's task that has the firmware read of each node that a rollout would skip.
//!
//! The conductor records the reading, and that decides about the node's turn.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::{NodeId, RolloutId};
use bessemer_domain::rollout::queries::unread;
use bessemer_domain::{CommandBody, RequestError, State};
use bessemer_wire::redact;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::handlers::api::{Api, Freshness};
use crate::handlers::lookup::conductor_address;
use crate::upstream::conductors;

const INTERVAL: Duration = Duration::from_millis(250);

/// The most readings at a time. Each conductor has a limit of its own.
const CONCURRENCY: usize = 256;

/// Long enough for a BMC to restart, or for another conductor to take the node over.
const RETRY_TIME: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_secs(10);

pub(crate) async fn run(api: Arc<Api>) {
    let leadership = api.ledger.leadership();
    let rounds = async {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut running = FuturesUnordered::new();
        let mut started = BTreeSet::<(RolloutId, NodeId)>::new();
        loop {
            tokio::select! {
                Some(turn) = running.next() => drop(started.remove(&turn)),
                _ = ticks.tick() => {
                    let room = if *leadership.borrow() { CONCURRENCY - started.len() } else { 0 };
                    let due: Vec<_> = api.ledger.look(|state| {
                        unread(state).filter(|it| !started.contains(it)).take(room).collect()
                    });
                    started.extend(&due);
                    running.extend(due.into_iter().map(|turn| read(&api, turn)));
                }
            }
        }
    };
    api.stopping.run_until_cancelled(rounds).await;
}

/// Skips a node that cannot be read, with the cause. Its update would fail the same way.
async fn read(api: &Api, turn @ (rollout, node): (RolloutId, NodeId)) -> (RolloutId, NodeId) {
    let is_due = |state: &State| {
        state
            .rollout(rollout)
            .and_then(|it| it.turns.as_ref())
            .is_some_and(|it| it.unread.contains(&node))
    };
    let deadline = Instant::now() + RETRY_TIME;
    while let Err(error) = attempt(api, node).await {
        if !api.look(Freshness::Latest, is_due).await.unwrap_or(false) {
            break;
        }
        if Instant::now() >= deadline || api.ledger.look(|state| state.node(node).is_none()) {
            let reason = redact::text(&format!("its drift is not known: {error}"));
            let skip = CommandBody::SkipTurn { rollout, node, reason };
            if let Err(error) = api.submit(api.own_caller(), skip).await {
                tracing::warn!(node.id = %node, %error, "cannot skip a node that was not read");
            }
            break;
        }
        sleep(RETRY_PAUSE).await;
    }
    turn
}

async fn attempt(api: &Api, id: NodeId) -> Result<(), RequestError> {
    let (node, address) = api.ledger.look(|state| {
        let node = state
            .shared_node(id)
            .ok_or_else(|| RequestError::not_found("node", &id.to_string()))?;
        Ok::<_, RequestError>((Arc::clone(node), conductor_address(state, node)?))
    })?;
    conductors::read_firmware(&api.transport, &address, &node).await.map(drop)
}
