//! Firmware of machines.

use std::time::SystemTime;

use bessemer_domain::firmware::Firmware;
use bessemer_domain::firmware::baseline::Difference;
use bessemer_domain::firmware::queries::{Comparison, ModelFirmware};
use bessemer_domain::firmware::values::{FirmwareItem, FirmwareValues};
use bessemer_domain::node::Node;
use bessemer_domain::{Revision, Timestamp};
use bessemer_proto::{message, v1};

use crate::{json, quantity, time};

/// The firmware as a message, with the time and revision of its report. `values` has its last reading.
#[must_use]
pub fn to_proto(
    firmware: Firmware,
    at: Timestamp,
    revision: Revision,
    values: Option<FirmwareValues<'_>>,
) -> v1::NodeFirmware {
    let components = firmware.components.into_iter().map(|component| v1::FirmwareComponent {
        name: component.name,
        version: component.version,
        slots: component.slots,
    });
    v1::NodeFirmware {
        bios: Some(json::stored_to_proto(&firmware.bios)),
        secure_boot: firmware.secure_boot,
        bmc_settings: Some(json::stored_to_proto(&firmware.bmc_settings.values().collect())),
        components: components.collect(),
        at: Some(time::to_proto(at)),
        revision: revision.0,
        read_at: Some(time::to_proto(values.map_or(at, |it| it.read_at))),
        // The state has no values for a report about a replaced machine, or from an early release.
        stale: values.is_none_or(|it| it.is_stale),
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
    let reading = |(node, at, stale): (&Node, Timestamp, bool)| {
        message!(v1::FirmwareReading {
            node: node.label(),
            read_at: Some(time::to_proto(at)),
            stale
        })
    };
    let mut readings: Vec<_> = firmware.readings.into_iter().map(reading).collect();
    readings.sort_unstable_by(|one, other| one.node.cmp(&other.node));
    message!(v1::ModelFirmware {
        model,
        readings,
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
        drift: comparison.drift.into_str().to_owned(),
        differences: comparison.differences.into_iter().map(difference_to_proto).collect(),
        stale: comparison.is_stale,
        nodes
    })
}

fn difference_to_proto(difference: Difference) -> v1::FirmwareDifference {
    let kind = match difference.item {
        FirmwareItem::Component(_) => "component",
        FirmwareItem::Setting(_) => "setting",
        FirmwareItem::SecureBoot => "secure_boot",
        FirmwareItem::BmcSetting(_) => "bmc_setting",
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
    let mut lines = match group.differences.len() {
        count @ 2.. if group.differences.iter().all(is_unread) => {
            vec![format!("{count} values are unknown")]
        }
        _ => group.differences.iter().map(|it| it.message.clone()).collect(),
    };
    lines.extend(group.stale.then(|| "the reading is stale".to_owned()));
    lines
}

/// The ages of the newest and the oldest reading among a model's nodes, such as `2m to 3d`. With
/// `group`, only its nodes count.
#[must_use]
pub fn ages_in_words(
    model: &v1::ModelFirmware,
    group: Option<&v1::DriftGroup>,
    now: SystemTime,
) -> String {
    let is_member = |it: &&v1::FirmwareReading| {
        group.is_none_or(|group| group.nodes.binary_search(&it.node).is_ok())
    };
    let times = || model.readings.iter().filter(is_member).filter_map(|it| it.read_at.as_ref());
    let ends = [times().max_by_key(|it| it.seconds), times().min_by_key(|it| it.seconds)];
    let mut ages: Vec<_> =
        ends.into_iter().flatten().map(|it| quantity::age(Some(it), now)).collect();
    ages.dedup();
    ages.join(" to ")
}
