//! Protects all disks but the one that may be written, and binds each order to that disk.

use bessemer_client::Goal;
use bessemer_domain::model::JsonMap;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};
use serde_json::{Value, json};

use super::disk_summary::{array_of, arrays, chosen};
use super::report::Check;
use super::run::Run;
use super::services::{NODE, Services};
use crate::arguments::to_struct;
use crate::failure::Failure;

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
