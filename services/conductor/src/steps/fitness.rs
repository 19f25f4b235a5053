//! Checks a machine's parts and health at the end of its cleaning, and its parts before a deployment.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::fitness::PartCounts;
use bessemer_domain::inspection::Inventory;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::PlanKind;
use bessemer_runtime::chain;
use tokio::time::timeout;

use super::common::context::{Context, bmc, node_of, observe, read};
use super::common::job::{Failure, Job};
use super::common::{deadline, read_back};
use crate::agent::sessions::{AgentKind, Session};
use crate::bmc::sensors::recorded;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);

/// Fails a first deployment whose agent finds that parts are missing, and raises the alert.
pub(super) async fn before_write(
    context: &Context,
    job: &Job,
    session: &Session,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let Some(parts) = PartCounts::of(inventory, session.kind == AgentKind::Python) else {
        return Ok(());
    };
    let Some(loss) = read(context, job, |state, node| state.loss_before_deployment(node, &parts))?
    else {
        return Ok(());
    };
    observe(context, job, Observation::Fitness { parts: Some(parts), health: None }).await?;
    Err(Failure::new(Reason::PartsMissing, loss))
}

/// Counts the parts in the agent's `last` inventory, or else in its greeting. The cleaning succeeds
/// without a reading of the health, and the BMC's alert then stays as it is.
pub(super) async fn check(
    context: &Context,
    job: &Job,
    last: Option<Inventory>,
) -> Result<(), Failure> {
    if node_of(context, job)?.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Stage) {
        return Ok(());
    }
    let session = context.agents.current(job.node);
    let parts = session.and_then(|it| {
        PartCounts::of(last.as_ref().unwrap_or(&it.inventory), it.kind == AgentKind::Python)
    });
    let bmc = bmc(context, job)?;
    deadline::allow(context, job, HEALTH_TIMEOUT * 2).await;
    let reading = match timeout(HEALTH_TIMEOUT, bmc.brief_health()).await {
        Ok(reading) => reading.map_err(|error| chain(&error)),
        Err(_) => Err("the BMC has not answered".to_owned()),
    };
    let health = match reading {
        Ok(report) => report.health.map(|health| (recorded(health), report.cause())),
        Err(error) => {
            read_back::note(context, job, format!("the health was not read: {error}")).await?;
            None
        }
    };
    if parts.is_none() && health.is_none() {
        return Ok(());
    }
    observe(context, job, Observation::Fitness { parts, health }).await
}
