//! The level `erase`: a full erasure of the one disk.

use bessemer_client::Goal;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};

use super::disks;
use super::report::{Check, Level, Outcome};
use super::run::{Checked, Run};
use super::services::{NODE, Services, verb};
use crate::commands::node::state;
use crate::failure::Failure;
use crate::output::{json, quantity};

pub(super) async fn run(run: &Run<'_>, services: &Services, disk: &v1::Disk) {
    if run.options.level() < Level::Erase {
        return;
    }
    run.check(Check::Erasure, erase(run, services, disk)).await;
    if run.result(Check::Erasure) == Outcome::Interrupted {
        run.add_note(format!(
            "disk {} may be partly erased. A SATA drive stays locked after an interrupted secure \
             erase, until the agent boots again",
            disk.serial
        ));
    }
}

async fn erase(run: &Run<'_>, services: &Services, disk: &v1::Disk) -> Checked<()> {
    let client = &services.client;
    // The node has no automated cleaning, so neither verb writes.
    let mut node = services.node().await?;
    if !["manageable", "available"].contains(&state(&node)) {
        node = run
            .follow(client, client.undeploy_node(verb()).await?, Goal::State("available"))
            .await?;
    }
    if state(&node) == "available" {
        client.manage_node(verb()).await?;
    }
    let clean_steps = vec!["erase_devices".to_owned()];
    let request = message!(v1::CleanNodeRequest { node: NODE.to_owned(), clean_steps });
    let ordered =
        Box::pin(disks::submit(services, std::slice::from_ref(disk), Action::Clean(request)))
            .await?;
    let cleaned = run.follow(client, ordered, Goal::State("manageable")).await;
    let request = message!(v1::GetEraseReportRequest { node: NODE.to_owned() });
    let report = client.get_erase_report(request).await;
    report.iter().for_each(|it| run.attach("erase-report.json", json(it)));
    cleaned?;
    let medium = report?.media.into_iter().find(|it| it.serial == disk.serial).unwrap_or_default();
    let v1::MediumErasure { outcome, technique, level, verification, note, .. } = &medium;
    if outcome != "erased" {
        return Err(Failure::failed(format!(
            "the report does not list the disk as erased: {note}"
        )));
    }
    if !note.is_empty() {
        run.add_note(format!("erasure: {note}"));
    }
    let size = quantity::bytes(medium.size_bytes);
    Ok(((), format!("{size} by {technique}, level {level}, verification: {verification}")))
}
