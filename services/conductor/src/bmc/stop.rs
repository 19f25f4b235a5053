//! Ends the boot of an agent: powers its machine off, and ejects the medium that it ran from.

use std::time::Duration;

use bessemer_domain::State;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::node::{Node, Plan, PowerState, ProvisionState};
use bessemer_hardware::HardwareError;
use bessemer_runtime::chain;
use tokio::time::Instant;

use super::gate::Bmc;
use super::identity::BmcError;
use crate::agent::sessions::Agents;
use crate::retry;

/// Long enough for a BMC to restart. The machine is off, so no more is at stake than the medium.
const EJECT_TIMEOUT: Duration = Duration::from_secs(60);

/// The time for which a restarted BMC may report a running machine as off.
const FALSE_OFF_TIMEOUT: Duration = Duration::from_secs(30);

/// Powers the machine off, and ends its agent's session. With `may_run`, the request is sent
/// whatever the BMC reports. Fails while the agent still answers.
pub(crate) async fn power_off(
    bmc: &Bmc<'_>,
    agents: &dyn Agents,
    node: NodeId,
    may_run: bool,
) -> Result<(), BmcError> {
    if may_run {
        bmc.force_off().await?;
    } else {
        bmc.power_off().await?;
    }
    if !bmc.stays_on() && agents.is_alive(node).await {
        return Err(BmcError::StillRunning);
    }
    // Not before: an agent that still runs would open another session.
    agents.end(node);
    Ok(())
}

/// Whether the record contradicts a BMC that reports the machine as off. Some do so for a while
/// after their own restart.
pub(crate) fn may_run(node: &Node) -> bool {
    // The record may come from a poll at such a time, and a tenant's system must not outlive this.
    let is_undeploying = node.provision.state == ProvisionState::Deleting;
    node.agent.is_some() || node.power.state == Some(PowerState::On) || is_undeploying
}

/// Whether the machine is on, for a call that depends on it. An `Off` that the record contradicts
/// is believed only if it lasts.
pub(crate) async fn is_running(bmc: &Bmc<'_>) -> Result<bool, HardwareError> {
    let mut is_on = bmc.is_on().await?;
    let is_in_doubt = bmc.node().is_some_and(|node| may_run(&node) && !node.spec.is_fake());
    let deadline = Instant::now() + FALSE_OFF_TIMEOUT;
    let mut backoff = retry::backoff();
    while !is_on && is_in_doubt && Instant::now() < deadline {
        backoff.wait().await;
        is_on = bmc.boot_status().await?.is_on;
    }
    Ok(is_on)
}

/// What is known of the medium in a virtual drive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Medium {
    /// An agent was booted from it just now. Some BMCs do not show its URL as it was given.
    Own,
    /// An operator may have mounted it since.
    Unknown,
}

/// The medium that the node's power request ejects: none that is in use, or that no agent ran from.
pub(crate) fn medium_to_eject(state: &State, node: &Node) -> Option<Medium> {
    let may_hold_iso = node.plan.as_ref().is_some_and(Plan::uses_agent)
        && node.management.virtual_media.is_none()
        && ![ProvisionState::Active, ProvisionState::Rescue].contains(&node.provision.state)
        && !state.is_system_untouched(node.id);
    let ends_plan = node.power.request.as_ref().is_some_and(|it| it.since == node.provision.since);
    may_hold_iso
        .then(|| if ends_plan || node.agent.is_some() { Medium::Own } else { Medium::Unknown })
}

/// Ejects the deploy ISO of a node that boots from virtual media. The error is for a warning.
pub(crate) async fn eject(bmc: &Bmc<'_>, medium: Medium) -> Result<(), String> {
    if !bmc.node().is_some_and(|node| node.spec.boot_interface().is_virtual_media()) {
        return Ok(());
    }
    let deadline = Instant::now() + EJECT_TIMEOUT;
    let mut backoff = retry::backoff();
    loop {
        match bmc.eject_media(medium).await {
            Ok(()) => return Ok(()),
            Err(error) if error.is_retryable() && Instant::now() < deadline => backoff.wait().await,
            Err(error) => return Err(format!("the virtual CD was not ejected: {}", chain(&error))),
        }
    }
}
