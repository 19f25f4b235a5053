//! Carries out power requests and NMIs.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::bmc::{BootOnce, PowerState, PowerTarget};
use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::plan::StepStatus;
use bessemer_domain::{CommandBody, Timestamp};
use bessemer_hardware::{BootDevice, Scope};
use bessemer_runtime::chain;

use super::gate::Gate;
use super::identity::BmcError;
use super::stop::{self, Stop};
use crate::agent::sessions::Agents;
use crate::bmc::boot_source::{once, renew_boot_source, set_boot_mode};
use crate::cluster::epoch::Epoch;
use crate::logs::{Logs, Source};
use crate::progress::ProgressBoard;
use crate::retry;

/// How long a BMC may report a machine as off after it was powered on.
const BMC_LAG: Duration = Duration::from_secs(5);

/// A power request that has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PowerError {
    #[error("power {target} was given up: {last_error}")]
    GivenUp { target: PowerTarget, last_error: String },
    #[error(
        "the NMI may have been sent: its conductor stopped before it recorded the result; check \
         whether the machine writes a crash dump before you ask for another one"
    )]
    NmiUncertain,
}

pub(crate) struct PowerControl {
    pub(crate) gate: Gate,
    pub(crate) agents: Arc<dyn Agents>,
    pub(crate) logs: Logs,
    pub(crate) progress: ProgressBoard,
    /// The base URL of the media that this conductor serves.
    pub(crate) http_url: Option<String>,
}

fn deadline(control: &PowerControl, node: NodeId, until: Timestamp) -> tokio::time::Instant {
    let cluster = &control.gate.cluster;
    let since = cluster.replica.look(|it| Some(it.node(node)?.power.request.as_ref()?.since));
    cluster.deadline(since.unwrap_or_default(), until)
}

/// Changes the power, with retries until `until`. An expired request is not started, unless it
/// powers off a machine that a plan has left running.
pub(crate) async fn set(
    control: &PowerControl,
    node: NodeId,
    epoch: Epoch,
    target: PowerTarget,
    boot_device: Option<BootOnce>,
    until: Timestamp,
) -> Result<PowerState, PowerError> {
    let is_left_running = target == PowerTarget::Off
        && control
            .gate
            .cluster
            .replica
            .state()
            .node(node)
            .is_some_and(|node| node.provision.state != ProvisionState::Active);
    let was_interrupted = control.gate.cluster.replica.look(|state| {
        let plan = state.node(node).and_then(|node| node.plan.as_ref());
        plan.is_some_and(|plan| {
            plan.steps.iter().any(|step| !matches!(step.status, StepStatus::Done { .. }))
        })
    });
    if is_left_running && was_interrupted && is_on(control, node, epoch).await == Some(false) {
        // The BMC may not yet report a recent power-on.
        tokio::time::sleep(BMC_LAG).await;
    }
    let deadline = deadline(control, node, until);
    let is_late = || tokio::time::Instant::now() >= deadline;
    let mut backoff = retry::backoff();
    let note = control.progress.retry_note(node);
    let mut last_error = "no conductor handled it in time".to_owned();
    let stop = control.gate.cluster.replica.look(|state| {
        state.node(node).map(|node| match target {
            PowerTarget::ShutDown => Stop::patient(state, node),
            PowerTarget::Off if stop::ends_plan(node) => Stop::for_operation(state, node),
            _ => Stop::immediate(node),
        })
    });
    let request = Request { target, boot_device, until, stop: stop.as_ref() };
    let mut is_due = is_left_running || !is_late() || was_begun(control, node, epoch, target).await;
    while is_due {
        let error = match change_power(control, node, epoch, request).await {
            Ok(state) => return Ok(state),
            Err(error) => error,
        };
        last_error = chain(&error);
        if !error.is_retryable() {
            break;
        }
        tracing::warn!(node.id = %node, error = last_error, "power not changed; trying again");
        note.show(&last_error);
        backoff.wait().await;
        if !is_pending(control, node, until) {
            error.await_late_change().await;
            break;
        }
        is_due = !is_late();
    }
    Err(PowerError::GivenUp { target, last_error })
}

/// Sends an NMI at most once, and records the attempt first. It may have arrived although the
/// response was lost, and a second one would interrupt the crash dump.
pub(crate) async fn inject_nmi(
    control: &PowerControl,
    node: NodeId,
    epoch: Epoch,
    requested_at: Timestamp,
    until: Timestamp,
) -> Result<PowerState, PowerError> {
    let is_begun = {
        let state = control.gate.cluster.replica.state();
        let request = state.node(node).and_then(|node| node.power.request.as_ref());
        request.is_some_and(|request| request.is_begun)
    };
    if is_begun {
        return Err(PowerError::NmiUncertain);
    }
    let given_up = |last_error: &str| PowerError::GivenUp {
        target: PowerTarget::Nmi,
        last_error: last_error.to_owned(),
    };
    let deadline = deadline(control, node, until);
    let is_late = || tokio::time::Instant::now() >= deadline;
    let begin = CommandBody::BeginPower { node, epoch: epoch.0, requested_at };

    if !is_late() {
        control
            .gate
            .cluster
            .propose(begin)
            .await
            .map_err(|rejection| given_up(&rejection.to_string()))?;
    }
    if is_late() {
        return Err(given_up("no conductor handled it in time"));
    }
    let request = Request { target: PowerTarget::Nmi, boot_device: None, until, stop: None };
    let sent = change_power(control, node, epoch, request).await;
    sent.map_err(|error| {
        // The request may have arrived, and only the response been lost.
        let doubt =
            if error.is_retryable() { "; the machine may still have received it" } else { "" };
        given_up(&format!("{}{doubt}", chain(&error)))
    })
}

/// Whether a previous conductor started the power change without recording it: the power differs
/// from the record, and matches the first transition towards `target`.
async fn was_begun(
    control: &PowerControl,
    node: NodeId,
    epoch: Epoch,
    target: PowerTarget,
) -> bool {
    let goes_on_first = match target {
        PowerTarget::On => true,
        PowerTarget::Off
        | PowerTarget::SoftOff
        | PowerTarget::ShutDown
        | PowerTarget::Reboot
        | PowerTarget::SoftReboot => false,
        PowerTarget::Nmi => return false,
    };
    let recorded =
        control.gate.cluster.replica.state().node(node).and_then(|node| node.power.state);
    let was_on = recorded == Some(PowerState::On);
    was_on != goes_on_first && is_on(control, node, epoch).await == Some(goes_on_first)
}

/// Whether nothing has replaced the request with this deadline. Its successor waits for its end.
fn is_pending(control: &PowerControl, node: NodeId, until: Timestamp) -> bool {
    control.gate.has(node, |node| node.power.request.as_ref().is_some_and(|it| it.until == until))
}

fn runs_from_ramdisk(control: &PowerControl, node: NodeId) -> bool {
    control.gate.cluster.replica.look(|state| {
        state
            .node(node)
            .and_then(|node| node.deployment.as_ref())
            .is_some_and(|it| it.spec.deploy_interface == DeployInterface::Ramdisk)
    })
}

/// `None` if the BMC cannot be read.
async fn is_on(control: &PowerControl, node: NodeId, epoch: Epoch) -> Option<bool> {
    control.gate.connect(node, epoch).await.ok()?.is_on().await.ok()
}

#[derive(Clone, Copy)]
struct Request<'a> {
    target: PowerTarget,
    boot_device: Option<BootOnce>,
    until: Timestamp,
    /// The way to power the machine off, for the targets that may force it.
    stop: Option<&'a Stop>,
}

async fn change_power(
    control: &PowerControl,
    node: NodeId,
    epoch: Epoch,
    Request { target, boot_device, until, stop }: Request<'_>,
) -> Result<PowerState, BmcError> {
    let logs = control.logs.clone();
    let scope = Scope::default().observed_by(move |exchange| logs.append_exchange(node, exchange));
    let bmc = control.gate.connect(node, epoch).await?.within(scope);
    let medium =
        control.gate.cluster.replica.look(|state| stop::medium_to_eject(state, state.node(node)?));
    if matches!(target, PowerTarget::Reboot | PowerTarget::SoftReboot) {
        bmc.check_restart()?;
    }
    match target {
        PowerTarget::On => {}
        PowerTarget::Off | PowerTarget::ShutDown | PowerTarget::Reboot => {
            if let Some(stop) = stop {
                stop.power_off(&bmc, &*control.agents).await?;
                if let Some(cause) = stop.cause_of_force() {
                    control.logs.append(node, Source::Conductor, cause);
                }
            }
        }
        PowerTarget::SoftOff | PowerTarget::SoftReboot => {
            bmc.shut_down().await?;
        }
        PowerTarget::Nmi => bmc.inject_nmi().await?,
    }
    if let Some(medium) = medium
        && ![PowerTarget::On, PowerTarget::Nmi].contains(&target)
        && let Err(error) = stop::eject(&bmc, medium).await
    {
        tracing::warn!(node.id = %node, %error, "the deploy ISO may still be attached");
    }
    if target == PowerTarget::Reboot && !is_pending(control, node, until) {
        return Ok(PowerState::Off);
    }
    let bmc = bmc.for_start();
    if let Some(device) = boot_device
        && let Some(node) = control.gate.cluster.replica.state().node(node)
    {
        let device = match once(node, device) {
            BootDevice::Network { protocol, .. } => BootDevice::Network {
                protocol,
                lasting: node.spec.boot_device_persistent && node.spec.boot_device == Some(device),
            },
            other => other,
        };
        set_boot_mode(&bmc).await?;
        bmc.set_boot_device(device).await?;
    } else if matches!(target, PowerTarget::Reboot | PowerTarget::SoftReboot)
        || (target == PowerTarget::On
            && (runs_from_ramdisk(control, node) || bmc.may_start_agent())
            && !bmc.is_on().await?)
    {
        renew_boot_source(control.http_url.as_deref(), &bmc).await?;
    }
    match target {
        PowerTarget::On => bmc.power_on().await?,
        PowerTarget::Reboot | PowerTarget::SoftReboot => {
            bmc.start(target == PowerTarget::SoftReboot).await?
        }
        // The request comes from a plan that failed.
        PowerTarget::Off | PowerTarget::SoftOff | PowerTarget::ShutDown
            if bmc.stays_on() && bmc.is_on().await? =>
        {
            return Ok(PowerState::On);
        }
        PowerTarget::Off | PowerTarget::SoftOff | PowerTarget::ShutDown | PowerTarget::Nmi => {}
    }
    Ok(target.state())
}
