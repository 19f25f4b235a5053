//! Firmware of machines.

use bessemer_domain::model::baseline::Difference;
use bessemer_domain::model::firmware_values::FirmwareItem;
use bessemer_domain::model::node::{Firmware, Node};
use bessemer_domain::queries::firmware::{Comparison, ModelFirmware};
use bessemer_domain::{Revision, Timestamp};
use bessemer_proto::{message, v1};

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

/// The machines of one model as a message.
#[must_use]
pub fn model_to_proto(model: String, firmware: ModelFirmware<'_>) -> v1::ModelFirmware {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let version = |((component, version), nodes): ((&str, &str), usize)| {
        message!(v1::VersionCount {
            component: component.to_owned(),
            version: version.to_owned(),
            node_count: count(nodes)
        })
    };
    message!(v1::ModelFirmware {
        model,
        node_count: count(firmware.node_count),
        unread_count: count(firmware.unread_count),
        versions: firmware.versions.into_iter().map(version).collect(),
        groups: firmware.comparisons.into_iter().map(group_to_proto).collect()
    })
}

fn group_to_proto((comparison, nodes): (Comparison<'_>, Vec<&Node>)) -> v1::DriftGroup {
    let mut nodes: Vec<_> = nodes.into_iter().map(Node::label).collect();
    nodes.sort_unstable();
    message!(v1::DriftGroup {
        baseline: comparison.baseline.to_owned(),
        drift: comparison.drift.as_str().to_owned(),
        differences: comparison.differences.into_iter().map(difference_to_proto).collect(),
        nodes
    })
}

fn difference_to_proto(difference: Difference) -> v1::FirmwareDifference {
    let kind = match difference.item {
        FirmwareItem::Component(_) => "component",
        FirmwareItem::Setting(_) => "setting",
        _ => "secure_boot",
    };
    message!(v1::FirmwareDifference {
        kind: kind.to_owned(),
        name: difference.item.name().to_owned(),
        message: difference.to_string(),
        wanted: difference.wanted,
        found: difference.found
    })
}

/// A group's differences for a table, one in each line.
#[must_use]
pub fn differences_in_words(group: &v1::DriftGroup) -> Vec<String> {
    let is_unread = |it: &v1::FirmwareDifference| it.found.is_none() && it.wanted.is_some();
    if group.differences.len() > 1 && group.differences.iter().all(is_unread) {
        return vec![format!("{} values are unknown", group.differences.len())];
    }
    group.differences.iter().map(|it| it.message.clone()).collect()
}
