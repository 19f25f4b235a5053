//! Finds the one disk that may be written, and holds each order to it.

use bessemer_client::Goal;
use bessemer_domain::model::node::JsonMap;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};
use serde::Serialize;
use serde_json::{Value, json};

use super::options::is_same_serial;
use super::report::Check;
use super::run::Run;
use super::services::{NODE, Services};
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
    /// The serial numbers of the other disks of its software arrays, which are lost with it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) array_members: Vec<String>,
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
            (!details.members.is_empty(), "is a RAID array; name its disks"),
            (!contents.cluster_file_system.is_empty(), "has a cluster file system"),
        ];
        DiskSummary {
            serial: disk.serial,
            size_bytes: disk.size_bytes,
            model: disk.model,
            contents: describe(contents),
            array_members: Vec::new(),
            obstacle: obstacles.into_iter().find(|it| it.0).map(|it| it.1),
        }
    };
    let own: Vec<_> = survey.iter().map(summary).collect();
    let mut all = own.clone();
    for (index, disk) in all.iter_mut().enumerate() {
        let others =
            || array_of(survey, index).into_iter().filter(|it| *it != index).map(|it| &own[it]);
        disk.array_members = others().map(|it| it.serial.clone()).collect();
        if others().any(|it| it.obstacle.is_some()) {
            disk.obstacle.get_or_insert("is in a RAID array with a disk that is not for this test");
        }
    }
    all
}

fn arrays(disk: &v1::SurveyedDisk) -> &[v1::ArrayId] {
    disk.details.as_ref().and_then(|it| it.contents.as_ref()).map_or(&[], |it| &it.arrays)
}

/// The indexes of this disk, and of all that share an array with one of those.
fn array_of(survey: &[v1::SurveyedDisk], index: usize) -> Vec<usize> {
    let mut found = vec![index];
    loop {
        let is_found = |id| found.iter().any(|it| arrays(&survey[*it]).contains(id));
        let is_next = |it: &usize| !found.contains(it) && arrays(&survey[*it]).iter().any(is_found);
        match (0..survey.len()).find(is_next) {
            Some(next) => found.push(next),
            None => return found,
        }
    }
}

fn describe(contents: v1::DiskContents) -> String {
    let mut found = [vec![contents.partition_table], contents.signatures].concat();
    found.retain(|it| !it.is_empty());
    found.extend((!contents.arrays.is_empty()).then(|| "part of a RAID array".to_owned()));
    if contents.boots_by_bios || contents.boots_by_uefi {
        found.push("a boot loader".to_owned());
    }
    match found.join(", ") {
        _ if contents.is_blank => BLANK.to_owned(),
        none if none.is_empty() => "unknown data".to_owned(),
        text => text,
    }
}

/// Returns the disk of `--overwrite`, once it is in no array and all others are protected.
pub(super) async fn select(
    run: &Run<'_>,
    services: &Services,
    node: &v1::Node,
) -> Option<v1::Disk> {
    let named = &run.options.overwrite;
    let survey = &node.status.as_ref().filter(|_| !named.is_empty())?.survey;
    let work = async {
        let index = chosen(survey, named).map_err(|why| {
            Failure::failed(format!("--overwrite {}: {why}; nothing was written", named[0]))
        })?;
        let disk = survey[index].disk.clone().unwrap_or_default();
        let mut detail = format!("every disk but {} is protected", disk.serial);
        if !arrays(&survey[index]).is_empty() {
            Box::pin(remove_array(run, services, survey, index)).await?;
            detail = format!("the old array on {} was removed; {detail}", named.join(", "));
        }
        // Unlike a list, this also protects a disk that appears later.
        protect(services, json!([{"serial": format!("s!= {}", disk.serial)}])).await?;
        Ok((disk, detail))
    };
    run.check(Check::Disk, work).await
}

/// The index of the first named disk, if all members of its arrays are named too. Any other named
/// disk stays protected, so that the command can be repeated once the array is gone.
fn chosen(survey: &[v1::SurveyedDisk], named: &[String]) -> Result<usize, String> {
    let all = summaries(survey);
    let index = all.iter().position(|it| is_same_serial(&it.serial, &named[0]));
    let index = index.ok_or("the agent found no disk with this serial number")?;
    let DiskSummary { obstacle, array_members, .. } = &all[index];
    let is_among = |all: &[String], one: &String| all.iter().any(|it| is_same_serial(it, one));
    if let Some(obstacle) = obstacle {
        return Err(format!("the disk {obstacle}"));
    }
    if let Some(missing) = array_members.iter().find(|it| !is_among(named, it)) {
        return Err(format!(
            "the disk is part of a RAID array; to destroy that, add --overwrite {missing}"
        ));
    }
    Ok(index)
}

/// Erases the metadata of the disks that share an array with this one.
async fn remove_array(
    run: &Run<'_>,
    services: &Services,
    survey: &[v1::SurveyedDisk],
    index: usize,
) -> Result<(), Failure> {
    let disk = |it: &v1::SurveyedDisk| it.disk.clone().unwrap_or_default();
    let mut lost: Vec<_> =
        array_of(survey, index).into_iter().map(|it| disk(&survey[it])).collect();
    let is_assembled = |it: &&v1::SurveyedDisk| {
        let mut members = it.details.iter().flat_map(|it| &it.members);
        members.any(|name| lost.iter().any(|it| it.name == *name))
    };
    let assembled: Vec<_> = survey.iter().filter(is_assembled).map(disk).collect();
    lost.extend(assembled);
    // The order is held to its preview, so it cannot erase a disk that this list lacks.
    let hint = |it: v1::Disk| match it.serial.trim() {
        "" => json!({"name": format!("s== {}", it.name)}),
        serial => json!({"serial": format!("s== {serial}")}),
    };
    protect(services, survey.iter().map(disk).filter(|it| !lost.contains(it)).map(hint).collect())
        .await?;
    let clean_steps = vec!["erase_devices_metadata".to_owned()];
    let request = message!(v1::CleanNodeRequest { node: NODE.to_owned(), clean_steps });
    let ordered = Box::pin(submit(services, &lost, Action::Clean(request))).await?;
    run.follow(&services.client, ordered, Goal::State("manageable")).await.map(drop)
}

async fn protect(services: &Services, hints: Value) -> Result<(), Failure> {
    let properties = JsonMap::from_iter([("skip_block_devices".to_owned(), hints)]);
    let spec = message!(v1::NodeSpec { properties: Some(to_struct(&properties)) });
    services.update(&["properties.skip_block_devices"], spec).await
}

pub(super) fn order(action: Action) -> v1::NodeOrder {
    message!(v1::NodeOrder { action: Some(action) })
}

/// Submits an order if its preview changes only `disks`, and holds it to that preview.
pub(super) async fn submit(
    services: &Services,
    disks: &[v1::Disk],
    action: Action,
) -> Result<v1::Node, Failure> {
    let mut order = order(action);
    let preview = services.client.preview_order(order.clone()).await?;
    if preview.would_fail {
        return Err(Failure::failed(preview.notes.join("; ")));
    }
    let changed = preview.disks.iter().filter(|it| !["protected", "kept"].contains(&&*it.fate));
    let changed: Vec<_> = changed.filter_map(|it| it.disk.as_ref().map(identity)).collect();
    let allowed: Vec<_> = disks.iter().map(identity).collect();
    let is_once = |it: &&str| changed.iter().filter(|other| *other == it).count() == 1;
    if changed.is_empty() || !changed.iter().all(|it| allowed.contains(it) && is_once(it)) {
        return Err(Failure::failed(format!(
            "not sent: it would change {changed:?}, not {}",
            allowed.join(", ")
        )));
    }
    order.expected_facts = vec![preview.facts];
    Ok(services.client.submit_order(order).await?)
}

/// An assembled array has no serial number.
fn identity(disk: &v1::Disk) -> &str {
    if disk.serial.is_empty() { &disk.name } else { &disk.serial }
}
