//! Firmware of machines.

use bessemer_domain::model::node::Firmware;
use bessemer_domain::{Revision, Timestamp};
use bessemer_proto::v1;

use crate::{json, time};

/// The firmware as a message, with the time and revision of its report.
#[must_use]
pub fn to_proto(firmware: Firmware, at: Timestamp, revision: Revision) -> v1::NodeFirmware {
    let components = firmware.components.into_iter().map(|component| v1::FirmwareComponent {
        name: component.name,
        version: component.version,
    });
    v1::NodeFirmware {
        bios: Some(json::stored_to_proto(&firmware.bios)),
        secure_boot: firmware.secure_boot,
        components: components.collect(),
        at: Some(time::to_proto(at)),
        revision: revision.0,
    }
}
