//! Ends the boot of an agent: powers its machine off, and ejects the medium that it ran from.

use std::time::Duration;

use bessemer_domain::State;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::model::node::{Node, Plan, ProvisionState};

use bessemer_runtime::chain;
use tokio::time::Instant;

use super::false_off::is_manual;
use super::gate::{Bmc, Medium};
use super::identity::BmcError;
use crate::agent::sessions::Agents;
use crate::retry;

/// Long enough for a BMC to restart. The machine is off, so no more is at stake than the medium.
const EJECT_TIMEOUT: Duration = Duration::from_secs(60);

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
    let is_cut = !bmc.stays_on() && !bmc.node().as_deref().is_some_and(is_manual);
    if is_cut && agents.is_alive(node).await {
        return Err(BmcError::StillRunning);
    }
    // Not before: an agent that still runs would open another session.
    agents.end(node);
    Ok(())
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
