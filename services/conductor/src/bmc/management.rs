//! Carrying out requests for a machine's indicator, virtual CD drive, boot mode and Secure Boot.

use std::time::Duration;

use bessemer_domain::bmc::{IndicatorState, ManagementChange, ManagementRequest};
use bessemer_domain::model::ids::NodeId;
use bessemer_hardware::{FirmwareChange, Indicator};
use bessemer_image::permit::masked;
use bessemer_runtime::chain;
use tokio::time::Instant;

use super::gate::{Gate, boot_mode_to_hardware};
use super::identity::BmcError;
use crate::cluster::epoch::Epoch;
use crate::progress::RetryNote;
use crate::retry;

const SHOW_TIMEOUT: Duration = Duration::from_secs(20);

use bessemer_domain::model::secret::Private;

/// A change of the indicator, a medium or a boot setting that has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("could not {change}: {cause}")]
    Refused { change: ManagementChange, cause: String },
    #[error(
        "the BMC accepted the request to {change}, but does not show the change; some apply it \
         only at the next start"
    )]
    NotShown { change: ManagementChange },
}

/// Retries the change until it succeeds or expires. Tries at least once, even after the deadline.
///
/// # Errors
/// A message with the failed change and the BMC's last error.
pub(crate) async fn carry_out(
    gate: &Gate,
    note: &RetryNote<'_>,
    node: NodeId,
    epoch: Epoch,
    request: &ManagementRequest,
) -> Result<(), RequestError> {
    // The next request waits for this one, so a replaced one ends early.
    let is_pending = || gate.has(node, |it| it.management.requests.contains(request));
    let deadline = gate.cluster.deadline(request.since, request.until);
    let mut backoff = retry::backoff();
    while let Err(error) = order(gate, node, epoch, &request.change).await {
        let last_error =
            RequestError::Refused { change: request.change.clone(), cause: masked(&chain(&error)) };
        if !error.is_retryable() || Instant::now() >= deadline {
            return Err(last_error);
        }
        tracing::warn!(node.id = %node, error = %last_error, "trying again");
        note.show(&chain(&error));
        backoff.wait().await;
        if !is_pending() {
            error.await_late_change().await;
            return Err(last_error);
        }
    }
    let deadline = Instant::now() + SHOW_TIMEOUT;
    while !is_shown(gate, node, epoch, &request.change).await.unwrap_or(false) {
        if Instant::now() >= deadline || !is_pending() {
            return Err(RequestError::NotShown { change: request.change.clone() });
        }
        backoff.wait().await;
    }
    Ok(())
}

/// The drivers read the indicator and virtual media back themselves.
async fn is_shown(
    gate: &Gate,
    node: NodeId,
    epoch: Epoch,
    change: &ManagementChange,
) -> Result<bool, BmcError> {
    let bmc = gate.connect(node, epoch).await?;
    Ok(match change {
        ManagementChange::BootMode(mode) => {
            bmc.system_info().await?.boot_mode.is_none_or(|it| it == boot_mode_to_hardware(*mode))
        }
        ManagementChange::SecureBoot(enabled) => {
            bmc.system_info().await?.secure_boot == Some(*enabled)
        }
        ManagementChange::Indicator(_) | ManagementChange::VirtualMedia(_) => true,
    })
}

async fn order(
    gate: &Gate,
    node: NodeId,
    epoch: Epoch,
    change: &ManagementChange,
) -> Result<(), BmcError> {
    let bmc = gate.connect(node, epoch).await?;
    match change {
        ManagementChange::Indicator(state) => {
            let indicator = match state {
                IndicatorState::On => Indicator::Lit,
                IndicatorState::Off => Indicator::Off,
                IndicatorState::Blinking => Indicator::Blinking,
            };
            bmc.set_indicator(indicator).await
        }
        ManagementChange::VirtualMedia(image) => {
            let mut image = image.clone();
            if let Some(url) = &mut image {
                gate.cluster.replica.open(Private::Url, url);
            }
            bmc.set_virtual_media(image.as_deref()).await
        }
        ManagementChange::BootMode(mode) => bmc.set_boot_mode(*mode).await,
        ManagementChange::SecureBoot(enabled) => {
            bmc.change_firmware(FirmwareChange::SecureBoot(*enabled)).await
        }
    }
}
