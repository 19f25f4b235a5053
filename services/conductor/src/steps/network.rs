//! Carries out the recorded move of a node's switch ports.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::network::{Binding, Move, Network};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{PlanKind, StepResult};
use tokio::time::{Instant, sleep, timeout};

use super::boot::hardware;
use super::common::context::{Context, node_of, observe};
use super::common::job::{AttemptError, Failure, Job};
use super::common::read_back;
use crate::bmc::boot_source::base_url;
use crate::http::network_boot::dhcp;
use crate::network::{Call, NetworkError, Retry};
use crate::retry::RETRY_PAUSE;

/// The time that a call of a previous conductor or move is given to end.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// Enough for a restart of the service, or for a switch whose sessions are all in use.
const RETRY_TIME: Duration = Duration::from_secs(30);

/// Moves the ports as a step of a plan.
pub(super) async fn run(context: &Context, job: &Job, resume: bool) -> Result<StepResult, Failure> {
    let Some(change) = due_move(context, job) else { return Ok(StepResult::Done) };
    let result =
        if change.is_live { StepResult::Done } else { hardware::power_off(context, job).await? };
    carry_out(context, job, &change, resume).await?;
    let spec = &node_of(context, job)?.spec;
    if !spec.verifies_bindings() && !change.target.bindings.is_empty() {
        read_back::not_verified(context, job, "the switch ports cannot be read back").await?;
    }
    Ok(result)
}

/// Moves the ports of a node that has no plan. The job's `plan` is the id of the move.
pub(crate) async fn run_outside_plan(context: &Context, job: &Job) {
    let Some(change) = due_move(context, job).filter(|it| it.id == job.plan) else { return };
    let is_taken_over = job.epoch.0 > change.first_epoch;
    let failure =
        match timeout(job.step.limit(), carry_out(context, job, &change, is_taken_over)).await {
            Ok(outcome) => outcome.err().map(|failure| failure.message),
            Err(_) => Some(format!("timed out: {}", job.last_error().unwrap_or_default())),
        };
    if observe(context, job, Observation::NetworkMoved { id: change.id, failure }).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

/// Checks the service before a plan starts. An undeployment must get as far as the power-off.
pub(super) async fn check(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    let moves = node
        .plan
        .as_ref()
        .is_some_and(|plan| plan.kind != PlanKind::Undeploy && plan.networks().next().is_some());
    let Some(call) = call(context, job, node, Network::Provisioning).filter(|_| moves) else {
        return Ok(());
    };
    let checked = timeout(RETRY_TIME, retry(job, || context.networks.check(&call))).await;
    checked.unwrap_or_else(|_| {
        let cause =
            job.last_error().unwrap_or_else(|| "the network service does not answer".into());
        Err(Failure::new(Reason::NetworkFailed, cause))
    })
}

/// Points Neutron's DHCP options at this conductor, before the agent boots. They may name a
/// conductor that is gone, or the loader of another boot mode.
pub(super) async fn renew_boot_options(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let applied = context.cluster.replica.look(|state| state.attachment(job.node).applied.clone());
    let Some(applied) = applied else { return Ok(()) };
    let Some(call) = call(context, job, &node, applied.network) else { return Ok(()) };
    for binding in applied.bindings.iter().filter(|_| !call.dhcp_options.is_empty()) {
        retry(job, || context.networks.apply(&call, binding)).await?;
    }
    Ok(())
}

fn due_move(context: &Context, job: &Job) -> Option<Move> {
    context.cluster.replica.look(|state| state.attachment(job.node).due_move().cloned())
}

fn call<'a>(context: &'a Context, job: &Job, node: &'a Node, network: Network) -> Option<Call<'a>> {
    let mut call = Call::new(&context.cluster, node, job.epoch)?;
    if call.backend.has_vifs()
        && (network.is_service() || !call.backend.separates())
        && let Some(url) = &context.settings.http_url
    {
        call.dhcp_options =
            context.cluster.replica.look(|state| dhcp::options(state, node, base_url(node, url)));
    }
    Some(call)
}

async fn carry_out(
    context: &Context,
    job: &Job,
    change: &Move,
    is_resumed: bool,
) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let Some(mut call) = call(context, job, &node, change.target.network) else { return Ok(()) };
    call.idle_vlan = change.idle_vlan;
    if is_resumed || change.supersedes {
        sleep(SETTLE_TIME).await;
    }
    let targets: Vec<_> = change.target.bindings.iter().flat_map(Binding::links).collect();
    for reset in &change.resets {
        let Err(failure) = retry(job, || context.networks.reset(&call, &reset.binding)).await
        else {
            continue;
        };
        // A link that never worked and has been corrected must not block the node for ever.
        let is_dropped = matches!(&reset.binding, Binding::Vlans { link, .. }
            if !targets.iter().any(|it| (&it.switch_id, &it.port_id) == (&link.switch_id, &link.port_id)));
        if !is_dropped {
            return Err(failure);
        }
        if reset.is_confirmed {
            let remedy = "if that switch port is gone, set the network interface to noop and back";
            return Err(Failure { message: format!("{}; {remedy}", failure.message), ..failure });
        }
        tracing::warn!(node.id = %job.node, error = failure.message, "former switch port not reset");
    }
    for binding in &change.target.bindings {
        retry(job, || context.networks.apply(&call, binding)).await?;
    }
    Ok(())
}

/// Retries while the service is unavailable, and for [`RETRY_TIME`] after its first error.
async fn retry<F>(job: &Job, attempt: impl Fn() -> F) -> Result<(), Failure>
where
    F: Future<Output = Result<(), NetworkError>>,
{
    let first_error = std::sync::OnceLock::new();
    job.retry(|| async {
        attempt().await.map_err(|error| match error.retry() {
            Retry::UntilDeadline => AttemptError::Transient(error.to_string()),
            Retry::Briefly if first_error.get_or_init(Instant::now).elapsed() < RETRY_TIME => {
                AttemptError::Transient(error.to_string())
            }
            Retry::Briefly | Retry::Never => {
                Failure::relayed(error.reason(), error.to_string()).into()
            }
        })
    })
    .await
}
