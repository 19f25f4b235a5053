//! OEM actions of AMI's MegaRAC, which NVIDIA's DGX and many others use.

use serde_json::json;

use super::action::Action;
use super::resource::Resource;
use super::service::Service;
use crate::{FenceCheck, HardwareError};

/// The manager's action that enables remote media. Until then it lists no virtual drive.
pub(super) fn remote_media_switch(manager: &Resource) -> Option<Action> {
    Action::of(manager, "VirtualMedia.EnableRMedia")
}

/// Enables remote media. The drives appear some seconds later.
pub(super) async fn enable_remote_media(
    service: &Service,
    switch: &Action,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    service
        .post(&switch.target, &json!({"RMediaState": "Enable"}), entitled)
        .await?
        .accepted()
        .map(drop)
}
