//! The OEM action by which BMCs of Huawei, xFusion and H3C attach virtual media.

use serde_json::{Value, json};

use super::action::Action;
use super::resource::Resource;

/// The target and body of the request that attaches an image to the drive, or detaches it; `None`
/// if the drive lacks the action.
pub(super) fn media_request(drive: &Resource, image: Option<&str>) -> Option<(String, Value)> {
    let body = match image {
        Some(image) => json!({"VmmControlType": "Connect", "Image": image}),
        None => json!({"VmmControlType": "Disconnect"}),
    };
    Some((Action::of(drive, "VirtualMedia.VmmControl")?.target, body))
}
