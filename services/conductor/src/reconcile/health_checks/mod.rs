//! Runs the health checks of rollouts. [`bessemer_domain::rollout::queries`] decides which are due
//! and their deadlines; this module does the scheduling and the I/O.

mod error;
mod page;
mod program;

use std::collections::HashSet;
use std::time::Duration;

use bessemer_domain::model::ids::{NodeId, RolloutId};
use bessemer_domain::model::secret::Private;
use bessemer_domain::rollout::HealthCheckKind;
use bessemer_domain::rollout::queries::due_checks;
use bessemer_domain::rollout::rules::DueCheck;
use bessemer_domain::{CommandBody, Timestamp};
use bessemer_runtime::proxy::ProxyChoice;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use page::HttpChecker;
use program::Programs;
use tokio::time::{MissedTickBehavior, interval};

use crate::cluster::{Cluster, Identity};
use crate::config::HealthChecksConfig;

/// The interval between scans for due checks, and so between two checks of a machine.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Checks this conductor's machines concurrently until each is healthy. Never returns.
pub(crate) async fn run(cluster: Cluster, config: Option<HealthChecksConfig>, proxy: ProxyChoice) {
    let pages = HttpChecker::new(proxy);
    let programs = Programs::new(config);
    let mut looks = interval(POLL_INTERVAL);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut questions, mut asked) = (FuturesUnordered::new(), HashSet::new());
    loop {
        tokio::select! {
            _ = looks.tick() => {
                let state = cluster.replica.state();
                for check in due_checks(&state, &cluster.own.id) {
                    if asked.insert((check.rollout, check.node)) {
                        questions.push(run_check(&cluster, &pages, &programs, check));
                    }
                }
            }
            Some(answered) = questions.next() => {
                asked.remove(&answered);
            }
        }
    }
}

/// Runs one check, and reports the result if it succeeds or its deadline has passed. Returns the
/// check's key.
async fn run_check(
    cluster: &Cluster,
    pages: &HttpChecker,
    programs: &Programs,
    check: DueCheck,
) -> (RolloutId, NodeId) {
    let DueCheck { rollout, node, mut kind, until } = check;
    if let HealthCheckKind::Url(url) = &mut kind {
        cluster.replica.open(Private::Url, url);
        // A sealed query has kept its placeholders.
        kind = cluster.replica.look(|state| state.node(node).map(|it| kind.of(it))).unwrap_or(kind);
    }
    let found = match &kind {
        HealthCheckKind::Url(url) => pages.ask(url, cluster.replica.state().site()).await,
        HealthCheckKind::Command(name) => programs.run(cluster, name, rollout, node).await,
        HealthCheckKind::CallBack {} => Err(error::Unhealthy::NoReport),
    };
    if found.is_err() && Timestamp::from(bessemer_runtime::clock::now()) < until {
        return (rollout, node);
    }
    let failure = found
        .err()
        .map(|last_error| bessemer_wire::redact::text(&last_error.to_string()))
        .map(|last_error| format!("is `active` and did not become healthy in time: {last_error}"));
    let Identity { id, incarnation } = &*cluster.own;
    let (conductor, incarnation) = (id.clone(), *incarnation);
    let body = CommandBody::ReportHealth { rollout, node, conductor, incarnation, failure };
    // The next scan retries any check that is still due.
    if let Err(rejection) = cluster.propose(body).await {
        tracing::info!(node.id = %node, %rejection, "the health check's result is stale");
    }
    (rollout, node)
}
