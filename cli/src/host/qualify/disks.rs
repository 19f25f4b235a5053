//! Finds the one disk that may be written, and holds each order to it.

use bessemer_domain::model::node::JsonMap;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};
use serde::Serialize;
use serde_json::json;

use super::options::is_same_serial;
use super::report::Check;
use super::run::Run;
use super::services::Services;
use crate::arguments::to_struct;
use crate::failure::Failure;

pub(super) const BLANK: &str = "blank";

#[derive(Debug, Clone, Serialize)]
pub(super) struct DiskSummary {
    pub(super) serial: String,
    pub(super) size_bytes: u64,
    pub(super) model: String,
    pub(super) contents: String,
    /// The reason why `--overwrite` cannot name it. Follows "it".
    pub(super) obstacle: Option<&'static str>,
}

/// One for each disk of the survey, in its order.
pub(super) fn summaries(survey: &[v1::SurveyedDisk]) -> Vec<DiskSummary> {
    let summary = |surveyed: &v1::SurveyedDisk| {
        let disk = surveyed.disk.clone().unwrap_or_default();
        let details = surveyed.details.clone().unwrap_or_default();
        let contents = details.contents.unwrap_or_default();
        let all = survey.iter().flat_map(|it| &it.disk);
        let obstacles = [
            (disk.serial.trim().is_empty(), "has no serial number"),
            (
                all.filter(|it| is_same_serial(&it.serial, &disk.serial)).count() > 1,
                "shares its serial number with another disk",
            ),
            (details.location != "local", "is a remote volume, or belongs to the BMC"),
            (details.access != "writable", "cannot be written"),
            (!contents.arrays.is_empty() || !details.members.is_empty(), "is part of a RAID array"),
            (!contents.cluster_file_system.is_empty(), "has a cluster file system"),
        ];
        DiskSummary {
            serial: disk.serial,
            size_bytes: disk.size_bytes,
            model: disk.model,
            contents: describe(contents),
            obstacle: obstacles.into_iter().find(|it| it.0).map(|it| it.1),
        }
    };
    survey.iter().map(summary).collect()
}

fn describe(contents: v1::DiskContents) -> String {
    let mut found = [vec![contents.partition_table], contents.signatures].concat();
    found.retain(|it| !it.is_empty());
    if contents.boots_by_bios || contents.boots_by_uefi {
        found.push("a boot loader".to_owned());
    }
    match found.join(", ") {
        _ if contents.is_blank => BLANK.to_owned(),
        none if none.is_empty() => "unknown data".to_owned(),
        text => text,
    }
}

/// Returns the disk of `--overwrite`, once all others are protected.
pub(super) async fn select(
    run: &Run<'_>,
    services: &Services,
    node: &v1::Node,
) -> Option<v1::Disk> {
    let serial = run.options.overwrite.as_ref()?;
    let survey = &node.status.as_ref()?.survey;
    let work = async {
        let refuse = |why: &str| {
            Failure::failed(format!("--overwrite {serial}: {why}; nothing was written"))
        };
        let mut disks = summaries(survey).into_iter().zip(survey);
        let (summary, surveyed) = disks
            .find(|it| is_same_serial(&it.0.serial, serial))
            .ok_or_else(|| refuse("the agent found no disk with this serial number"))?;
        if let Some(obstacle) = summary.obstacle {
            return Err(refuse(&format!("the disk {obstacle}")));
        }
        // Unlike a list, this also protects a disk that appears later.
        let others = json!([{"serial": format!("s!= {}", summary.serial)}]);
        let properties = JsonMap::from_iter([("skip_block_devices".to_owned(), others)]);
        let spec = message!(v1::NodeSpec { properties: Some(to_struct(&properties)) });
        services.update(&["properties.skip_block_devices"], spec).await?;
        let detail = format!("every disk but {} is protected", summary.serial);
        Ok((surveyed.disk.clone().unwrap_or_default(), detail))
    };
    run.check(Check::Disk, work).await
}

pub(super) fn order(action: Action) -> v1::NodeOrder {
    message!(v1::NodeOrder { action: Some(action) })
}

/// Submits an order if its preview changes only `disk`, and holds it to that preview.
pub(super) async fn submit(
    services: &Services,
    disk: &v1::Disk,
    action: Action,
) -> Result<v1::Node, Failure> {
    let mut order = order(action);
    let preview = services.client.preview_order(order.clone()).await?;
    if preview.would_fail {
        return Err(Failure::failed(preview.notes.join("; ")));
    }
    let changed = preview.disks.iter().filter(|it| !["protected", "kept"].contains(&&*it.fate));
    let changed: Vec<_> = changed.map(|it| it.disk.clone().unwrap_or_default().serial).collect();
    if changed != [disk.serial.as_str()] {
        let serial = &disk.serial;
        return Err(Failure::failed(format!(
            "not sent: it would change {changed:?}, not {serial}"
        )));
    }
    order.expected_facts = vec![preview.facts];
    Ok(services.client.submit_order(order).await?)
}
