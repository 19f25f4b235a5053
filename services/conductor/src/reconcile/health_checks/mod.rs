//! Finding out whether deployed machines are well, for the rollouts that want to know. Which ones and until when is
//! [`bessemer_domain::queries::rollout`]'s; here are the pace and the questions.

mod page;
mod program;

use std::collections::HashSet;
use std::time::Duration;

use bessemer_domain::machine::rules::rollout::DueCheck;
use bessemer_domain::model::ids::{NodeId, RolloutId};
use bessemer_domain::model::rollout::HealthCheckKind;
use bessemer_domain::queries::rollout::due_checks;
use bessemer_domain::{CommandBody, Timestamp};
use bessemer_runtime::proxy::Proxy;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{MissedTickBehavior, interval};

use crate::cluster::{Cluster, Identity};
use crate::config::HealthChecksConfig;
use page::Pages;
use program::Programs;

/// Pause between two looks at which machines are due, and so between two questions to one of them.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Sees, for ever, to whichever of this conductor's machines is not known to be well yet. None waits for the others' answers.
pub(crate) async fn run(cluster: Cluster, config: Option<HealthChecksConfig>, proxy: Proxy) {
    let pages = Pages::new(&proxy);
    let programs = Programs::new(config);
    let mut looks = interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut questions, mut asked) = (FuturesUnordered::new(), HashSet::new());
    loop {
        tokio::select! {
            _ = looks.tick() => {
                let state = cluster.replica.state();
                for check in due_checks(&state, &cluster.own.id) {
                    if asked.insert((check.rollout, check.node)) {
                        questions.push(see_to(&cluster, &pages, &programs, check));
                    }
                }
            }
            Some(answered) = questions.next() => {
                asked.remove(&answered);
            }
        }
    }
}

/// Finds out once, and reports when the machine is well or its time is over. Returns which one it was.
async fn see_to(
    cluster: &Cluster,
    pages: &Pages,
    programs: &Programs,
    check: DueCheck,
) -> (RolloutId, NodeId) {
    let DueCheck { rollout, node, kind, until } = check;
    let found = match &kind {
        HealthCheckKind::Url(url) => pages.ask(url).await,
        HealthCheckKind::Command(name) => programs.run(cluster, name, rollout, node).await,
        HealthCheckKind::CallBack {} => Err("no `rollout report` has arrived".to_owned()),
    };
    if found.is_err() && Timestamp::from(bessemer_runtime::clock::now()) < until {
        return (rollout, node);
    }
    let failure = found
        .err()
        .map(|trouble| format!("is `active` and did not become healthy in time: {trouble}"));
    let Identity { id, incarnation } = &*cluster.own;
    let (conductor, incarnation) = (id.clone(), *incarnation);
    let body = CommandBody::ReportHealth { rollout, node, conductor, incarnation, failure };
    // The next look finds whoever is still due.
    if let Err(rejection) = cluster.propose(body).await {
        tracing::info!(node.id = %node, %rejection, "the health check's result is stale");
    }
    (rollout, node)
}
