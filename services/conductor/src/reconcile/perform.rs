//! Carries out one effect, and reports its result.

use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::Step;
use bessemer_domain::plan::queries::Effect;

use crate::bmc::management;
use crate::bmc::power::{self, PowerControl};
use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;
use crate::steps;
use crate::traces::step_span;

/// Delay before retrying work that ended without changing the state, which happens only after an
/// error.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How long a BMC request may take effect after its sender was cancelled.
const IN_FLIGHT_GRACE: Duration = Duration::from_millis(200);

pub(crate) struct Workers {
    pub(crate) steps: steps::Context,
    pub(crate) power: PowerControl,
}

pub(crate) async fn perform(workers: &Workers, node: NodeId, effect: Effect) {
    let cluster = &workers.steps.cluster;
    match effect {
        Effect::Claim => claim(cluster, node).await,
        Effect::Release { epoch } => release(cluster, node, Epoch(epoch)).await,
        Effect::RunStep { epoch, plan, index, step } => {
            let mut job = workers.steps.job(node, Epoch(epoch), plan, index, step);

            job.trace = cluster.replica.look(|it| step_span(it.node(node)?)).unwrap_or(job.trace);
            steps::run(&workers.steps, &job).await;
        }
        Effect::MoveNetwork { epoch, id, network } => {
            let job = workers.steps.job(node, Epoch(epoch), id, 0, Step::MoveNetwork(network));
            steps::run_outside_plan(&workers.steps, &job).await;
        }
        Effect::SetPower { epoch, target, requested_at, until, boot_device } => {
            let result = if target == PowerTarget::Nmi {
                power::inject_nmi(&workers.power, node, Epoch(epoch), requested_at, until).await
            } else {
                power::set(&workers.power, node, Epoch(epoch), target, boot_device, until).await
            };
            let requested_at = Some(requested_at);
            let result = result.map_err(|it| it.to_string());
            tell(cluster, node, CommandBody::ReportPower { node, epoch, requested_at, result })
                .await;
        }
        Effect::Idle { epoch, until } => {
            tokio::time::sleep(until.since(cluster.now())).await;
            if is_idle_agent_lost(&workers.steps, node).await {
                // The timeout is cancelled, so the command below changes nothing.
                cluster.observe(node, Epoch(epoch), Observation::IdleAgentLost).await.ok();
            }
            tell(cluster, node, CommandBody::ExpireIdleAgent { node, epoch, until }).await;
        }
        Effect::SetManagement { epoch, request } => {
            let note = workers.power.progress.retry_note(node);
            let failure =
                management::carry_out(&workers.power.gate, &note, node, Epoch(epoch), &request)
                    .await
                    .err();
            let request = Box::new(request);
            let failure = failure.map(|it| it.to_string());
            tell(cluster, node, CommandBody::ReportManagement { node, epoch, request, failure })
                .await;
        }
    }
}

/// Proposes the command that completes some work. After a rejection, the work is retried with a
/// delay.
async fn tell(cluster: &Cluster, node: NodeId, body: CommandBody) {
    let command = body.name();
    if let Err(rejection) = cluster.propose(body).await {
        tracing::info!(node.id = %node, command, %rejection, "command rejected");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn claim(cluster: &Cluster, node: NodeId) {
    let (conductor, incarnation) = (cluster.own.id.clone(), cluster.own.incarnation);
    tell(cluster, node, CommandBody::ClaimNode { node, conductor, incarnation }).await;
}

/// Releases a node after a delay, because BMC requests of its cancelled work may still be in
/// flight.
async fn release(cluster: &Cluster, node: NodeId, epoch: Epoch) {
    tokio::time::sleep(IN_FLIGHT_GRACE).await;
    tell(cluster, node, CommandBody::ReleaseNode { node, epoch: epoch.0 }).await;
}

/// Whether the idle agent was given up, or fails to reconnect. A session can outlive its agent.
async fn is_idle_agent_lost(context: &steps::Context, node: NodeId) -> bool {
    if !context.cluster.replica.look(|state| state.node(node).is_some_and(Node::has_idle_agent)) {
        return true;
    }
    context.agents.end(node);
    tokio::time::timeout(context.settings.limits.silence(), context.agents.connected(node))
        .await
        .is_err()
}
