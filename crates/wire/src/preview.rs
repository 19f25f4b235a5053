//! The preview of an order: as a message, and in words for the CLI and the dashboard.

use bessemer_domain::boot::queries::kexec::{Start, firmware_note};
use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::order::queries::preview::Preview;
use bessemer_proto::v1;

use crate::boot_report::kexec_obstacle;
use crate::{inventory, quantity, redact};

/// The titles of [`disk_rows`].
pub const DISK_COLUMNS: [&str; 5] = ["Disk", "Will be", "Size", "Model", "Serial"];

/// `node` is the record before the order is applied.
#[must_use]
pub fn to_proto(preview: Preview, node: v1::Node) -> v1::OrderPreview {
    let mut message = v1::OrderPreview::default();
    for ((disk, fate), reason) in preview.disks.iter().zip(&preview.reasons) {
        let mut row = v1::DiskFate::default();
        row.disk = Some(inventory::disk_to_proto(disk));
        fate.into_str().clone_into(&mut row.fate);
        row.reason.clone_from(reason);
        message.disks.push(row);
    }
    message.steps = preview
        .plans
        .iter()
        .flat_map(|plan| &plan.steps)
        .map(|it| it.step.name().to_owned())
        .collect();
    message.node = Some(node);
    message.source = preview.source.unwrap_or_default();
    message.digest = preview.digest.unwrap_or_default();
    message.boots = u32::try_from(preview.boots).unwrap_or(u32::MAX);
    message.would_fail = preview.would_fail;
    message.loses_data = preview.loses_data;
    message.is_unverifiable = preview.is_unverifiable;
    message.notes = preview.notes;
    if preview.start == Some(Start::Kexec) {
        let obstacle = preview.node.deployment.as_ref().and_then(|it| kexec_obstacle(&it.spec));
        message.uses_kexec = obstacle.is_none();
        message.boots += u32::from(obstacle.is_some());
        message.notes.extend(obstacle.map(|cause| firmware_note(&cause)));
    }
    message.facts = preview.facts;
    message
}

/// Labels and values, except for the disks and the facts.
#[must_use]
pub fn summary(preview: &v1::OrderPreview) -> Vec<(&'static str, String)> {
    let node = preview.node.clone().unwrap_or_default();
    let spec = node.spec.unwrap_or_default();
    let status = node.status.unwrap_or_default();
    let identity = SystemIdentity::new(&status.system_uuid, &status.serial_numbers);
    let is_unknown = preview.digest.is_empty() && !preview.source.is_empty();
    let mut lines = vec![
        ("Machine", identity.to_string()),
        ("Model", format!("{} {}", status.vendor, status.product).trim().to_owned()),
        ("Runs now", running(&status)),
        ("Owner", spec.owner),
        ("Lessee", spec.lessee),
        ("Allocation", status.allocation_id),
        ("Image", redact::text(&preview.source)),
        (
            "Digest",
            if is_unknown {
                "not known before it is fetched".to_owned()
            } else {
                preview.digest.clone()
            },
        ),
        ("Steps", preview.steps.join(", ")),
        ("Boots", preview.boots.to_string()),
        ("Start", if preview.uses_kexec { Start::Kexec.note() } else { String::new() }),
    ];
    lines
        .extend(status.warnings.into_iter().chain(preview.notes.clone()).map(|it| ("Warning", it)));
    for row in preview.disks.iter().filter(|row| !row.reason.is_empty() && row.fate != "protected")
    {
        let name = row.disk.as_ref().map_or("", |disk| &disk.name);
        lines.push(("Note", format!("{name} is {}: {}", row.fate, row.reason)));
    }
    lines.retain(|(_, value)| !value.is_empty());
    lines.into_iter().map(|(label, value)| (label, quantity::with_units(&value))).collect()
}

fn running(status: &v1::NodeStatus) -> String {
    let other = crate::node::other_system(status);
    let what = match &status.deployment {
        _ if other.is_some() => other.unwrap_or_default(),
        Some(_) if status.can_revert => "its previous deployment".to_owned(),
        Some(_) if status.provision_state == "deploy failed" => "unknown".to_owned(),
        Some(v1::Deployment { spec: Some(spec), requested_at, .. }) => {
            let source = spec.image.as_ref().map_or(&spec.boot_iso, |image| &image.source);
            let source = [source, &spec.kernel].into_iter().find(|it| !it.is_empty());
            format!(
                "{}, since {}",
                redact::text(source.map_or("a system", |it| it)),
                quantity::instant(requested_at.as_ref())
            )
        }
        _ => "no known deployment".to_owned(),
    };
    let power = match status.power_state() {
        v1::PowerState::On => "on",
        v1::PowerState::Off => "off",
        v1::PowerState::Unspecified => "unknown",
    };
    format!("{what} ({}, power {power})", status.provision_state)
}

/// One row for each disk.
pub fn disk_rows(preview: &v1::OrderPreview) -> impl Iterator<Item = [String; 5]> {
    preview.disks.iter().map(|row| {
        let disk = row.disk.clone().unwrap_or_default();
        let id = if disk.serial.is_empty() { disk.wwn } else { disk.serial };
        [disk.name, row.fate.clone(), quantity::bytes(disk.size_bytes), disk.model, id]
    })
}
