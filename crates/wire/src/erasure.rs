//! Erase reports as messages and as text.

use bessemer_domain::disk::erasure::{ChainedReport, EraseReport, Medium, Outcome};
use bessemer_proto::v1;

use crate::{quantity, time};

/// A medium as a message.
#[must_use]
pub fn medium_to_proto(medium: Medium) -> v1::MediumErasure {
    let mut message = v1::MediumErasure::default();
    message.device = medium.device;
    message.manufacturer = medium.manufacturer;
    message.model = medium.model;
    message.serial = medium.serial;
    message.wwn = medium.wwn;
    message.firmware_version = medium.firmware_version;
    message.media_type = medium.media_type;
    message.size_bytes = medium.size_bytes;
    message.technique = medium.technique;
    message.verification = medium.verification;
    message.verified_bytes = medium.verified_bytes;
    message.note = medium.note;
    message.outcome = medium.outcome.into_str().into();
    message.level = medium.level.map_or("", |it| it.into_str()).into();
    message
}

/// A medium of an agent's report. An unknown outcome counts as a failure.
#[must_use]
pub fn medium_from_proto(message: v1::MediumErasure) -> Medium {
    Medium {
        outcome: [Outcome::Erased, Outcome::Skipped, Outcome::Unknown]
            .into_iter()
            .find(|it| it.into_str() == message.outcome)
            .unwrap_or_default(),
        level: message.level.parse().ok(),
        device: message.device,
        manufacturer: message.manufacturer,
        model: message.model,
        serial: message.serial,
        wwn: message.wwn,
        firmware_version: message.firmware_version,
        media_type: message.media_type,
        size_bytes: message.size_bytes,
        technique: message.technique,
        verification: message.verification,
        verified_bytes: message.verified_bytes,
        note: message.note,
    }
}

/// A report as a message, without the ids of node and cluster.
#[must_use]
pub fn to_proto(chained: &ChainedReport) -> v1::NodeEraseReport {
    let report = EraseReport::clone(&chained.report);
    bessemer_proto::message!(v1::NodeEraseReport {
        node_name: report.node_name,
        machine: report.machine,
        system_uuid: report.identity.uuid.unwrap_or_default(),
        serial_numbers: report.identity.serials,
        step: report.step,
        tool: report.erasure.tool,
        minimum_level: report.erasure.minimum_level.map_or("", |it| it.into_str()).to_owned(),
        media: report.erasure.media.into_iter().map(medium_to_proto).collect(),
        ordered_by: report.ordered_by,
        conductor: report.conductor,
        started_at: Some(time::to_proto(report.started_at)),
        finished_at: Some(time::to_proto(chained.at)),
        revision: chained.revision.0,
        event_hash: chained.hash.to_string(),
        previous_revision: report.previous.unwrap_or_default().0,
        is_outdated: chained.is_outdated,
    })
}

/// The labelled values of a report, except its media.
#[must_use]
pub fn summary(report: &v1::NodeEraseReport) -> Vec<(&'static str, String)> {
    let counts =
        [Outcome::Erased, Outcome::Skipped, Outcome::Failed, Outcome::Unknown].map(|outcome| {
            let count = report.media.iter().filter(|it| it.outcome == outcome.into_str()).count();
            format!("{count} {}", outcome.into_str())
        });
    let mut fields = vec![
        ("Node", format!("{} ({})", report.node_name, report.node_id)),
        ("Result", counts.join(", ")),
        ("Machine", report.machine.clone()),
        ("System UUID", report.system_uuid.clone()),
        ("Serial numbers", report.serial_numbers.join(", ")),
        ("Step", report.step.clone()),
        ("Required level", report.minimum_level.clone()),
        ("Tool", report.tool.clone()),
        ("Requested by", report.ordered_by.clone()),
        ("Performed by", format!("conductor {} of site {}", report.conductor, report.cluster_id)),
        ("Started", quantity::instant(report.started_at.as_ref())),
        ("Finished", quantity::instant(report.finished_at.as_ref())),
        ("Event", format!("{}@{}", report.event_hash, report.revision)),
    ];
    if report.previous_revision > 0 {
        fields.push(("Previous report", format!("revision {}", report.previous_revision)));
    }
    if report.step.ends_with("metadata") {
        fields.push(("Warning", "only metadata was erased; the data can still be read".to_owned()));
    }
    if report.is_outdated {
        fields.push((
            "Warning",
            "outdated: the node has since been used, erased again, deleted or restored".to_owned(),
        ));
    }
    fields.retain(|(_, value)| !value.is_empty());
    fields
}

/// The labelled values of a medium.
#[must_use]
pub fn details(medium: &v1::MediumErasure) -> Vec<(&'static str, String)> {
    let or = |text: &str, default: &str| if text.is_empty() { default } else { text }.to_owned();
    let verification = match medium.verified_bytes {
        0 => medium.verification.clone(),
        bytes => format!("{}, {} read", medium.verification, quantity::bytes(bytes)),
    };
    let mut fields = vec![
        ("Result", medium.outcome.clone()),
        ("Note", medium.note.clone()),
        ("Manufacturer", or(&medium.manufacturer, "unknown")),
        ("Model", or(&medium.model, "unknown")),
        ("Serial number", or(&medium.serial, "unknown")),
        ("WWN", medium.wwn.clone()),
        ("Firmware", medium.firmware_version.clone()),
        ("Media type", or(&medium.media_type, "unknown")),
        (
            "Capacity",
            if medium.size_bytes == 0 { String::new() } else { quantity::bytes(medium.size_bytes) },
        ),
        ("Level", or(&medium.level, "none")),
        ("Technique", medium.technique.clone()),
        ("Verification", verification),
    ];
    fields.retain(|(_, value)| !value.is_empty());
    fields
}
