//! The level `deploy`: writes the test system, with a restart of the conductor halfway.

use std::time::Instant;

use bessemer_client::Goal;
use bessemer_domain::boot::StaticNetwork;
use bessemer_domain::identity::Architecture;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{message, v1};

use super::disks;
use super::image::{self, TestImage};
use super::interrupts::note;
use super::report::{Check, Outcome, Row};
use super::run::{Checked, Run};
use super::services::{NODE, Services, verb};
use crate::failure::{Failure, failed};
use crate::output::quantity;

/// The default of `--boot-timeout`, which gives way to a longer time for a boot.
const BOOT_TIMEOUT_SECONDS: u32 = 1800;

const WRITE_STEP: &str = "write_image";

/// The facts that outlast a failed or interrupted deployment.
#[derive(Default)]
struct Progress {
    image: Option<TestImage>,
    restart_seconds: Option<f64>,
}

pub(super) async fn run(run: &Run<'_>, services: &Services, node: &v1::Node, disk: &v1::Disk) {
    let mut progress = Progress::default();
    let is_deployed = run
        .check(Check::Deployment, deploy(run, services, node, disk, &mut progress))
        .await
        .is_some();
    let Some(image) = progress.image else { return };
    let status = services.node().await.ok().and_then(|it| it.status).unwrap_or_default();
    let write = status.plan.iter().flat_map(|it| &it.steps).find(|it| it.name == WRITE_STEP);
    if write.is_some_and(|it| it.state() == v1::StepState::Done) {
        let (result, detail) = match progress.restart_seconds {
            Some(_) => (Outcome::Ok, "halfway through the image; the new conductor finished it"),
            None => (Outcome::Failed, "the write ended before the conductor was restarted"),
        };
        let seconds = progress.restart_seconds;
        let row = Row { check: Check::Restart, result, seconds, detail: detail.to_owned() };
        run.report.borrow_mut().record(row);
    }
    if !is_deployed && write.is_some_and(|it| it.started_at.is_some()) {
        run.add_note(format!("the write to disk {} had begun, so its data is lost", disk.serial));
    }
    let report = services.image_port.report();
    match &report {
        Some(report) if report.digest == image.digest => {
            let size = quantity::bytes(image.system_bytes);
            let detail = format!("after the reboot, its {size} have the image's SHA-256");
            run.record(Check::ReadBack, Outcome::Ok, detail);
        }
        Some(_) => {
            let detail =
                "the disk returns other data than was written; check it and its controller";
            run.record(Check::ReadBack, Outcome::Failed, detail);
        }
        None if is_deployed => {
            let detail = format!("the test system sent no digest to {}", services.image_address());
            run.record(Check::ReadBack, Outcome::Failed, detail);
        }
        None => {}
    }
    let may_have_entry =
        status.boot_mode != "bios" && write.is_some_and(|it| it.started_at.is_some());
    if may_have_entry && !report.is_some_and(|it| it.has_removed_boot_entry) {
        run.report.borrow_mut().not_restored.push(format!(
            "the UEFI boot order may start with an entry for disk {}; remove it in the firmware's \
             menus, or with efibootmgr",
            disk.serial
        ));
    }
}

async fn deploy(
    run: &Run<'_>,
    services: &Services,
    node: &v1::Node,
    disk: &v1::Disk,
    progress: &mut Progress,
) -> Checked<()> {
    let image = progress.image.insert(build(run, services, node, disk).await?);
    let client = &services.client;
    run.follow(client, client.provide_node(verb()).await?, Goal::State("available")).await?;
    let source = url::Url::from_file_path(&image.path)
        .map_err(|()| Failure::failed("TMPDIR must be an absolute path"))?;
    let deployment = message!(v1::DeploymentSpec {
        image: Some(message!(v1::ImageSpec {
            source: source.into(),
            checksum: image.checksum.clone(),
            disk_format: "raw".to_owned()
        })),
        root_device: [("serial".to_owned(), format!("s== {}", disk.serial))].into(),
        config_drive: Some(v1::ConfigDrive::default()),
        boot_timeout_seconds: BOOT_TIMEOUT_SECONDS,
    });
    let request =
        message!(v1::DeployNodeRequest { node: NODE.to_owned(), deployment: Some(deployment) });
    // A little less than its random half, which is always downloaded.
    services.image_port.pause_after(image.system_bytes * 45 / 100);
    let ordered =
        Box::pin(disks::submit(services, std::slice::from_ref(disk), Action::Deploy(request)))
            .await?;
    let mut deployed = Box::pin(run.follow(client, ordered, Goal::State("active")));
    let node = tokio::select! {
        ended = &mut deployed => ended?,
        () = services.image_port.paused() => {
            progress.restart_seconds = Some(Box::pin(restart(run, services)).await?);
            deployed.await?
        }
    };
    let addresses = node.status.and_then(|it| it.deployment).unwrap_or_default().addresses;
    if addresses.is_empty() {
        return Err(Failure::failed(
            "the BMC shows a running system, but the test system has not called back; the \
             firmware may have booted another disk",
        ));
    }
    Ok(((), format!("the test system booted, and called back from {}", addresses.join(", "))))
}

/// Returns the seconds without a conductor.
async fn restart(run: &Run<'_>, services: &Services) -> Result<f64, Failure> {
    note("  restarting the conductor");
    run.collect_logs(&services.client).await;
    let started = Instant::now();
    services.stop_conductor().await;
    services.start_conductor().await?;
    services.image_port.resume();
    Ok(started.elapsed().as_secs_f64())
}

async fn build(
    run: &Run<'_>,
    services: &Services,
    node: &v1::Node,
    disk: &v1::Disk,
) -> Result<TestImage, Failure> {
    const ERROR: &str = "cannot build the test image";
    let status = node.status.clone().unwrap_or_default();
    let top = run.inputs.ramdisk.clone().unwrap_or_default();
    let architecture = status.inventory.and_then(|it| Architecture::named(&it.cpu_architecture));
    let network = StaticNetwork::read(&run.inputs.network_data).map_err(failed(ERROR))?;
    let request = image::Request {
        ramdisk: architecture
            .map(|it| top.join(it.into_str()))
            .filter(|it| it.is_dir())
            .unwrap_or(top),
        path: services.directory.join("test-system.raw"),
        sector_bytes: disk.logical_sector_bytes,
        is_for_bios: status.boot_mode == "bios",
        network: network.map(|it| it.to_string()),
        report_url: format!(
            "http://{}{}",
            services.image_address(),
            services.image_port.report_path()
        ),
    };
    let built = tokio::task::spawn_blocking(move || image::build(&request)).await;
    built.map_err(failed(ERROR))?.map_err(failed(ERROR))
}
