//! Doubts a BMC that reports a running machine as off.

use std::time::Duration;

use bessemer_domain::bmc::PowerState;
use bessemer_domain::node::{HardwareType, Node, ProvisionState};
use bessemer_hardware::{Bmc, HardwareError};
use tokio::time::Instant;

use crate::retry;

/// The time for which an `Off` that contradicts the record is doubted.
const FALSE_OFF_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether the record contradicts a BMC that reports the machine as off. Some do so for a while
/// after their own restart.
pub(crate) fn may_run(node: &Node) -> bool {
    // The record may come from a poll at such a time, and a tenant's system must not outlive this.
    let is_undeploying = node.provision.state == ProvisionState::Deleting;
    node.agent.is_some() || node.power.state == Some(PowerState::On) || is_undeploying
}

/// Whether a person switches the power. Its state is then only recorded, and cannot be verified.
pub(super) fn is_manual(node: &Node) -> bool {
    node.spec.hardware_type() == Some(HardwareType::ManualManagement)
}

/// Whether the machine is on, for a call that depends on it. An `Off` that the record contradicts
/// is believed only if it lasts.
pub(crate) async fn is_running(bmc: &dyn Bmc, node: Option<&Node>) -> Result<bool, HardwareError> {
    let mut is_on = bmc.is_on().await?;
    let is_in_doubt =
        node.is_some_and(|node| may_run(node) && !node.spec.is_fake() && !is_manual(node));
    let deadline = Instant::now() + FALSE_OFF_TIMEOUT;
    let mut backoff = retry::backoff();
    while !is_on && is_in_doubt && Instant::now() < deadline {
        backoff.wait().await;
        is_on = bmc.boot_status().await?.is_on;
    }
    Ok(is_on)
}
