//! Stops a machine, and ejects the medium that its agent ran from.

use std::sync::OnceLock;
use std::time::Duration;

use bessemer_domain::State;
use bessemer_domain::bmc::{self, PowerState};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{Node, ProvisionState};
use bessemer_domain::plan::Plan;
use bessemer_runtime::chain;
use tokio::time::{Instant, sleep};

use super::false_off::{is_manual, may_run};
use super::gate::{Bmc, Medium};
use super::identity::BmcError;
use crate::agent::sessions::Agents;
use crate::retry;

/// Long enough for a BMC to restart. The machine is off, so no more is at stake than the medium.
const EJECT_TIMEOUT: Duration = Duration::from_secs(60);

/// A system that was still booting has missed the request to shut down, so it is repeated.
const REQUEST_INTERVAL: Duration = Duration::from_secs(60);

/// The bounds for the time between two readings of a machine that shuts down.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));

/// One stop of a machine, over all of its attempts. Every step and power request stops a machine
/// through this.
#[derive(Debug)]
pub(crate) struct Stop {
    node: NodeId,
    /// Whether the power-off is sent whatever the BMC reports.
    may_run: bool,
    /// The time that the system gets to shut down, if it is asked to.
    pub(crate) patience: Option<Duration>,
    first_refusal: OnceLock<Instant>,
    cause_of_force: OnceLock<String>,
}

impl Stop {
    /// Cuts the power at once.
    pub(crate) fn immediate(node: &Node) -> Self {
        let (first_refusal, cause_of_force) = Default::default();
        Self {
            node: node.id,
            may_run: may_run(node),
            patience: None,
            first_refusal,
            cause_of_force,
        }
    }

    /// Asks the system to shut down, and cuts the power after the node's limit.
    pub(crate) fn patient(state: &State, node: &Node) -> Self {
        Self { patience: Some(state.shutdown_time(node)), ..Self::immediate(node) }
    }

    /// Asks if the machine runs a deployed system of which a disk outlives the node's operation.
    pub(crate) fn for_operation(state: &State, node: &Node) -> Self {
        if bmc::queries::is_needed(state, node) {
            Self::patient(state, node)
        } else {
            Self::immediate(node)
        }
    }

    /// The reason why a system that was asked has lost its power, if it has.
    pub(crate) fn cause_of_force(&self) -> Option<&String> {
        self.cause_of_force.get()
    }

    /// Powers the machine off, unless it has `disable_power_off`, and ends its agent's session.
    /// Fails while the agent still answers.
    pub(crate) async fn power_off(
        &self,
        bmc: &Bmc<'_>,
        agents: &dyn Agents,
    ) -> Result<(), BmcError> {
        let patience = self.patience.filter(|_| !bmc.stays_on() && self.cause_of_force().is_none());
        match patience {
            Some(patience) if self.shut_down(bmc, patience).await? => {}
            _ if self.may_run => bmc.force_off().await?,
            _ => bmc.power_off().await?,
        }
        let is_cut = !bmc.stays_on() && !bmc.node().as_deref().is_some_and(is_manual);
        if is_cut && agents.is_alive(self.node).await {
            return Err(BmcError::StillRunning);
        }
        // Not before: an agent that still runs would open another session.
        agents.end(self.node);
        Ok(())
    }

    /// Resets a running machine that has `disable_power_off`. Its power state cannot show whether
    /// the system obeys, so only a refusal leads to force.
    pub(crate) async fn reset(&self, bmc: &Bmc<'_>) -> Result<(), BmcError> {
        match bmc.start(self.patience.is_some()).await {
            Err(BmcError::Hardware(error)) if self.patience.is_some() && !error.is_retryable() => {
                self.force(format!("the BMC cannot ask it to restart: {}", chain(&error)));
                bmc.start(false).await
            }
            result => result,
        }
    }

    /// Returns whether the machine was on, and has gone off within `patience` of the request.
    async fn shut_down(&self, bmc: &Bmc<'_>, patience: Duration) -> Result<bool, BmcError> {
        let is_recorded_on = bmc.node().is_some_and(|it| it.power.state == Some(PowerState::On));
        if !(if is_recorded_on { bmc.is_running().await? } else { bmc.is_on().await? }) {
            return Ok(false);
        }
        let is_lasting = || self.first_refusal.get_or_init(Instant::now).elapsed() >= patience;
        match bmc.request_shutdown().await {
            Err(BmcError::Hardware(error)) if !error.is_retryable() || is_lasting() => {
                self.force(format!("the BMC cannot ask it to shut down: {}", chain(&error)));
                return Ok(false);
            }
            result => result?,
        }
        let (began, mut asked) = (Instant::now(), Instant::now());
        loop {
            match bmc.boot_status().await {
                Ok(status) if !status.is_on => return Ok(true),
                Err(error) if !error.is_retryable() => return Err(error.into()),
                Ok(_) | Err(_) => {}
            }
            if began.elapsed() >= patience {
                let seconds = patience.as_secs();
                self.force(format!("it did not shut down within {seconds} s (shutdown_seconds)"));
                return Ok(false);
            }
            if asked.elapsed() >= REQUEST_INTERVAL {
                // A BMC may refuse a second request while the first is under way.
                bmc.request_shutdown().await.ok();
                asked = Instant::now();
            }
            sleep((began.elapsed() / 5).clamp(POLL_INTERVALS.0, POLL_INTERVALS.1)).await;
        }
    }

    fn force(&self, cause: String) {
        tracing::warn!(node.id = %self.node, cause, "stopping a system by force");
        self.cause_of_force.get_or_init(|| format!("the system was stopped by force: {cause}"));
    }
}

/// Whether the node's power request is the one with which a failed or aborted plan ends.
pub(crate) fn ends_plan(node: &Node) -> bool {
    node.power.request.as_ref().is_some_and(|it| it.since == node.provision.since)
}

/// The medium that the node's power request ejects: none that is in use, or that no agent ran from.
pub(crate) fn medium_to_eject(state: &State, node: &Node) -> Option<Medium> {
    let may_hold_iso = node.plan.as_ref().is_some_and(Plan::uses_agent)
        && node.management.virtual_media.is_none()
        && ![ProvisionState::Active, ProvisionState::Rescue].contains(&node.provision.state)
        && !state.is_system_untouched(node.id);
    may_hold_iso.then(|| {
        if ends_plan(node) || node.agent.is_some() { Medium::Own } else { Medium::Unknown }
    })
}

/// Ejects the deploy ISO of a node that boots from virtual media. The error is for a warning.
pub(crate) async fn eject(bmc: &Bmc<'_>, medium: Medium) -> Result<(), NotEjected> {
    if !bmc.node().is_some_and(|node| node.spec.boot_interface().is_virtual_media()) {
        return Ok(());
    }
    let deadline = Instant::now() + EJECT_TIMEOUT;
    let mut backoff = retry::backoff();
    loop {
        match bmc.eject_media(medium).await {
            Ok(()) => return Ok(()),
            Err(error) if error.is_retryable() && Instant::now() < deadline => backoff.wait().await,
            Err(error) => return Err(NotEjected(error)),
        }
    }
}

/// A medium that is still inserted.
#[derive(Debug, thiserror::Error)]
#[error("the virtual CD was not ejected: {}", chain(.0))]
pub(crate) struct NotEjected(BmcError);
