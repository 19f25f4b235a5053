//! Boots and time from a request to a running system, on a machine behind a simulated Redfish BMC that runs the real agent.
//!
//! Firmware and the download of a new image run in scaled time; the rest is real, and is not scaled up. Ironic is not run: its
//! time is that of its boots and of the download alone, so it is a lower bound.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Context;
use bessemer_proto::v1::{
    CreateNodeRequest, DeploymentSpec, ImageSpec, NodeSpec, StageImageRequest,
};
use bessemer_testkit::redfish::RedfishSimulator;
use bessemer_testkit::{
    Cluster, Options, PartitionedImage, Proxy, digest_of_file, prost_struct, verb,
};
use tokio::time::Instant;

use crate::machines::{self, Machines};
use crate::origin;
use crate::report::{Report, mebibytes};

const NODE: &str = "machine";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The time from power on to a running kernel.
    #[arg(long, default_value_t = 120.0)]
    firmware_seconds: f64,
    /// The time that the download of a new image takes. At most that of the firmware.
    #[arg(long, default_value_t = 90.0)]
    download_seconds: f64,
    /// Speed-up factor for the firmware and download times.
    #[arg(long, default_value_t = 20.0)]
    time_scale: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    /// Inspection, cleaning and deployment.
    Manageable,
    Available,
    /// The cache does not have the image yet.
    NewImage,
    Staged,
}

/// A name, where it starts, whether fast track is on, and Ironic's boots with the same setting.
const CASES: [(&str, Start, bool, u32); 6] = [
    ("manageable", Start::Manageable, false, 4),
    ("manageable-fast-track", Start::Manageable, true, 2),
    ("available", Start::Available, false, 2),
    ("available-new-image", Start::NewImage, false, 2),
    ("available-fast-track", Start::Available, true, 1),
    ("staged-fast-track", Start::Staged, true, 1),
];

struct Measured {
    boots: u32,
    seconds: f64,
    wire_bytes: u64,
    pack_bytes: u64,
}

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    anyhow::ensure!(
        arguments.download_seconds <= arguments.firmware_seconds,
        "--download-seconds exceeds --firmware-seconds"
    );
    let directory = tempfile::tempdir()?;
    let image = PartitionedImage::build(directory.path(), 256, 128)?;
    let mut report = Report::new(
        "time-to-active",
        &["boots", "time", "Ironic's boots", "Ironic's time", "sent", "of the pack"],
    );
    for (case, start, fast_track, ironic_boots) in CASES {
        eprintln!("{case}");
        let ours = measure(&arguments, &image, start, fast_track).await.context(case)?;
        // The agent's boots were waited for in scaled time, the instance's not at all.
        let scaled = f64::from(ours.boots - 1) * arguments.firmware_seconds / arguments.time_scale;
        let seconds = ours.seconds - scaled + f64::from(ours.boots) * arguments.firmware_seconds;
        let download = if start == Start::NewImage { arguments.download_seconds } else { 0.0 };
        let ironic = f64::from(ironic_boots) * arguments.firmware_seconds + download;
        let row = vec![
            ours.boots.to_string(),
            format!("{seconds:.0} s"),
            ironic_boots.to_string(),
            format!("{ironic:.0} s"),
            mebibytes(ours.wire_bytes),
            format!("{:.1} %", 100.0 * ours.wire_bytes as f64 / ours.pack_bytes as f64),
        ];
        report.less_is_better(case, seconds, ironic, row);
    }
    report.print();
    Ok(())
}

async fn measure(
    arguments: &Arguments,
    image: &PartitionedImage,
    start: Start,
    fast_track: bool,
) -> anyhow::Result<Measured> {
    let conductor_config = format!("[fast_track]\nenabled = {fast_track}\n");
    let options = Options {
        members: 1,
        conductors: 1,
        nats: false,
        proxied: false,
        conductor_config,
        ..Options::default()
    };
    let cluster = Cluster::start(&options).await?;
    let simulator = RedfishSimulator::start(1)?;
    let machines = Machines {
        api_urls: cluster.api_urls().to_vec(),
        home: cluster.home().join("machines"),
        disk_bytes: 2 * image.raw_bytes,
        firmware: Duration::from_secs_f64(arguments.firmware_seconds / arguments.time_scale),
    };
    let machines = machines::run(machines, simulator.switched());
    let bmc = &simulator.bmcs()[0];
    let boots = || bmc.orders().iter().filter(|order| order.contains(r#""On""#)).count();
    enrol(&cluster, &bmc.address).await?;

    let served = origin::serve(image.qcow2.parent().context("the image is in no directory")?)?;
    let origin = Proxy::start(Ipv4Addr::LOCALHOST, served).await?;
    let file = image.qcow2.file_name().unwrap_or_default().display();
    let source = format!("http://{}/{file}", origin.address());
    let spec =
        ImageSpec { source, checksum: digest_of_file(&image.qcow2)?, ..ImageSpec::default() };
    if start == Start::NewImage {
        let bytes = std::fs::metadata(&image.qcow2)?.len() as f64;
        origin.limit_bytes_per_second(
            (bytes * arguments.time_scale / arguments.download_seconds) as u64,
        );
    } else {
        crate::agent::prefetch(&cluster, spec.clone()).await?;
    }
    if start != Start::Manageable {
        provide(&cluster).await?;
    }
    if start == Start::Staged {
        let request = StageImageRequest {
            node: NODE.to_owned(),
            image: Some(spec.clone()),
            ..StageImageRequest::default()
        };
        cluster.client.stage_image(request).await?;
        cluster.until_state(NODE, "available").await?;
    }

    let (began, boots_before) = (Instant::now(), boots());
    if start == Start::Manageable {
        cluster.client.inspect_node(verb(NODE)).await?;
        cluster.until_state(NODE, "manageable").await?;
        provide(&cluster).await?;
    }
    cluster.deploy(NODE, DeploymentSpec { image: Some(spec), ..DeploymentSpec::default() }).await?;
    let active = cluster.until_state(NODE, "active").await?;
    let seconds = began.elapsed().as_secs_f64();
    machines.abort();
    let deployment =
        active.status.and_then(|status| status.deployment).context("nothing is deployed")?;
    Ok(Measured {
        boots: u32::try_from(boots() - boots_before)?,
        seconds,
        wire_bytes: deployment.write.unwrap_or_default().wire_bytes,
        pack_bytes: deployment.image.unwrap_or_default().pack_size_bytes,
    })
}

async fn enrol(cluster: &Cluster, address: &str) -> anyhow::Result<()> {
    let driver_info = prost_struct([
        ("redfish_address", address),
        ("deploy_iso", "http://images.example/deploy.iso"),
    ]);
    let request = CreateNodeRequest {
        name: NODE.to_owned(),
        spec: Some(NodeSpec {
            driver: "redfish".to_owned(),
            driver_info: Some(driver_info),
            ..NodeSpec::default()
        }),
        port_addresses: vec![machines::mac_address(0)],
        ..CreateNodeRequest::default()
    };
    cluster.client.create_node(request).await?;
    cluster.client.manage_node(verb(NODE)).await?;
    cluster.until_state(NODE, "manageable").await.map(drop)
}

async fn provide(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.client.provide_node(verb(NODE)).await?;
    cluster.until_state(NODE, "available").await.map(drop)
}
