//! Checks a machine's parts and health at the end of its cleaning, before it is offered.

use std::time::Duration;

use bessemer_domain::fitness::PartCounts;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::PlanKind;
use bessemer_runtime::chain;
use tokio::time::timeout;

use super::common::context::{Context, bmc, node_of, observe};
use super::common::job::{Failure, Job};
use super::common::{deadline, read_back};
use crate::agent::sessions::AgentKind;
use crate::bmc::sensors::recorded;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);

/// The agent of the last boot counts the parts, because a step may have changed BIOS settings. The
/// cleaning succeeds without a reading, and the BMC's alert then stays as it is.
pub(super) async fn check(context: &Context, job: &Job) -> Result<(), Failure> {
    if node_of(context, job)?.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Stage) {
        return Ok(());
    }
    let session = context.agents.current(job.node);
    let parts = session.and_then(|it| PartCounts::of(&it.inventory, it.kind == AgentKind::Python));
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
