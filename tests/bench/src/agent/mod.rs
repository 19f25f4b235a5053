//! Writing an image to a disk: from the bytes that a server holds to a disk that can be booted.
//!
//! Ours is a deployment by a whole cluster of processes; the figures are those that the agent
//! itself reports for its `write_image` step, manifest, wiping and flushing included. The peers are
//! Ironic's agent (raw streaming) and manual methods: a raw image through `curl | dd` with its
//! digest taken on the way, and a qcow2 that is downloaded, checked and converted to the disk.

mod first;
mod image;
mod parts;
mod peer;
mod target;

use std::fs::{self, File};
use std::time::Duration;

use anyhow::{Context, ensure};
use bessemer_proto::v1::{
    DeploymentSpec, ImageSpec, ListImagesRequest, PrepareImageRequest, WriteReport,
};
use bessemer_testkit::{Cluster, Options, deployment_of, digest_of_prefix};
use clap::ValueEnum;
use futures::StreamExt as _;
use image::Image;
use target::Disk;

use crate::report::{Report, mebibytes, median};
use crate::{disk, run};

/// How long the largest image may take to be prepared and written.
const LARGE_LIMIT: Duration = Duration::from_secs(3600);

/// Options of the agent benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    disk: disk::Size,
    /// Runs of each case; the median counts.
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// Images to write.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Kind::System, Kind::First, Kind::Full, Kind::Large])]
    images: Vec<Kind>,
    /// Size of the large image in GiB.
    #[arg(long, default_value_t = 300)]
    large_gib: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// A partly empty system disk, compared with manual methods.
    System,
    /// The first deployment of that disk as a new qcow2, also in the size of the large image.
    First,
    /// A disk without zeros, compared with the slowest stage of a write.
    Full,
    /// The system disk with a large empty tail, to measure the agent's memory.
    Large,
}

/// The cost of one write method.
struct Written {
    seconds: f64,
    wire_bytes: u64,
    peak_rss_bytes: u64,
}

const COLUMNS: [&str; 6] = ["ours", "peer", "ours, wire", "peer, wire", "ours, RSS", "peer, RSS"];

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut report = Report::new("agent", &COLUMNS);
    for kind in &arguments.images {
        // Use one cluster per image, so that its large files are removed.
        let cluster = cluster().await?;
        match kind {
            Kind::System => write_system(&cluster, &arguments, &mut report).await?,
            Kind::First => first::run(cluster.home(), &arguments, &mut report).await?,
            Kind::Full => write_full(&cluster, &arguments, &mut report).await?,
            Kind::Large => write_large(&cluster, &arguments, &mut report).await?,
        }
    }
    report.print();
    Ok(())
}

async fn cluster() -> anyhow::Result<Cluster> {
    Cluster::start(&Options {
        members: 1,
        conductors: 1,
        nats: false,
        proxied: false,
        ..Options::default()
    })
    .await
}

async fn write_system(
    cluster: &Cluster,
    arguments: &Arguments,
    report: &mut Report,
) -> anyhow::Result<()> {
    arguments.disk.make(cluster.home())?;
    let image = Image::of(cluster.home())?;
    let qcow2 = image.qcow2("disk.qcow2", &["-c"])?;
    let zstd = image.zstd_with_bmap()?;
    prefetch(cluster, spec(&image)).await?;
    let (mut pack, mut raw, mut by_dd, mut by_qemu) = (vec![], vec![], vec![], vec![]);
    let (mut by_ironic, mut by_zstd, mut by_bmaptool) = (vec![], vec![], vec![]);

    for number in 0..arguments.runs {
        eprintln!("run {}", number + 1);
        by_dd.push(peer::by_dd(&image)?);
        pack.push(deploy(cluster, &image, &format!("pack-{number}"), "local").await?);
        by_zstd.push(peer::by_zstd(&image, zstd)?);
        by_bmaptool.push(peer::by_bmaptool(&image, zstd)?);

        by_ironic.push(peer::by_ironic_agent(&image)?);
        by_qemu.push(peer::by_qemu(&image, &qcow2)?);
        raw.push(deploy(cluster, &image, &format!("raw-{number}"), "http").await?);
    }
    compare(report, "pack-vs-raw", &pack, &by_dd);
    compare(report, "pack-vs-zstd", &pack, &by_zstd);
    compare(report, "pack-vs-bmaptool", &pack, &by_bmaptool);

    compare(report, "pack-vs-ipa", &pack, &by_ironic);
    compare(report, "pack-vs-qcow2", &pack, &by_qemu);
    compare(report, "raw-vs-raw", &raw, &by_dd);
    let wire = |runs: &[Written]| runs.iter().map(|run| run.wire_bytes).max().unwrap_or_default();
    for (case, peer) in [
        ("wire-vs-raw", wire(&by_dd)),
        ("wire-vs-qcow2", wire(&by_qemu)),
        ("wire-vs-zstd", image.zstd_bytes()?),
    ] {
        let ours = wire(&pack);
        let mut row = vec![String::new(); COLUMNS.len()];
        (row[2], row[3]) = (mebibytes(ours), mebibytes(peer));
        report.less_is_better(case, mebibyte_count(ours), mebibyte_count(peer), row);
    }
    Ok(())
}

async fn write_full(
    cluster: &Cluster,
    arguments: &Arguments,
    report: &mut Report,
) -> anyhow::Result<()> {
    eprintln!("making a disk without zeros");
    image::make_full(cluster.home(), arguments.disk.size_mib << 20)?;
    let image = Image::of(cluster.home())?;
    let (mut ours, mut parts) = (Vec::new(), Vec::new());
    for number in 0..arguments.runs {
        eprintln!("run {}", number + 1);
        ours.push(deploy(cluster, &image, &format!("full-{number}"), "local").await?);
        let images = cluster.client.list_images(ListImagesRequest {}).await?.images;
        let url = images.first().and_then(|image| image.urls.first()).context("no image")?;
        parts.push(parts::alone(&image, url)?);
    }
    let seconds = median(ours.iter().map(|run| run.seconds).collect());
    let most = |of: fn(&Written) -> u64| mebibytes(ours.iter().map(of).max().unwrap_or_default());
    for part in 0..parts[0].len() {
        let alone = median(parts.iter().map(|parts| parts[part].1).collect());
        let mut row = vec![format!("{seconds:.2} s"), format!("{alone:.2} s")];
        row.extend([most(|run| run.wire_bytes), String::new(), most(|run| run.peak_rss_bytes)]);
        row.push(String::new());
        report.less_is_better(&format!("full-vs-{}", parts[0][part].0), seconds, alone, row);
    }
    Ok(())
}

async fn write_large(
    cluster: &Cluster,
    arguments: &Arguments,
    report: &mut Report,
) -> anyhow::Result<()> {
    /// The agent's memory limit.
    const BOUND_BYTES: u64 = 64 << 20;
    let raw = arguments.disk.make(cluster.home())?;
    let data_bytes = fs::metadata(&raw)?.len();
    let large_bytes = arguments.large_gib << 30;
    File::options().write(true).open(&raw)?.set_len(large_bytes)?;
    run!("sgdisk", "--move-second-header", &raw)?;

    let disk = Disk::make(cluster.home(), large_bytes)?;
    disk.machine(cluster, "large").await?;
    eprintln!("preparing and writing {} GiB", arguments.large_gib);
    let mut deployment = deployment_of(&raw, "");
    deployment.image =
        deployment.image.map(|image| ImageSpec { disk_format: "raw".to_owned(), ..image });
    let written = written(cluster, "large", deployment).await?;
    // Everything after the system's data is empty, in the image and on the disk.
    ensure!(digest_of_prefix(disk.path(), data_bytes)? == digest_of_prefix(&raw, data_bytes)?);
    ensure!(disk.allocated_bytes()? <= data_bytes, "zeros take room on the disk");
    let mut row = vec![String::new(); COLUMNS.len()];
    (row[0], row[2]) = (format!("{:.2} s", written.seconds), mebibytes(written.wire_bytes));
    (row[4], row[5]) = (mebibytes(written.peak_rss_bytes), mebibytes(BOUND_BYTES));
    let (ours, bound) = (mebibyte_count(written.peak_rss_bytes), mebibyte_count(BOUND_BYTES));
    report.less_is_better("large-rss-vs-bound", ours, bound, row);
    Ok(())
}

fn mebibyte_count(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

fn compare(report: &mut Report, case: &str, ours: &[Written], peer: &[Written]) {
    let seconds = |runs: &[Written]| median(runs.iter().map(|run| run.seconds).collect());
    let most = |runs: &[Written], of: fn(&Written) -> u64| {
        mebibytes(runs.iter().map(of).max().unwrap_or_default())
    };
    let (ours_seconds, peer_seconds) = (seconds(ours), seconds(peer));
    let row = vec![
        format!("{ours_seconds:.2} s"),
        format!("{peer_seconds:.2} s"),
        most(ours, |run| run.wire_bytes),
        most(peer, |run| run.wire_bytes),
        most(ours, |run| run.peak_rss_bytes),
        most(peer, |run| run.peak_rss_bytes),
    ];
    report.less_is_better(case, ours_seconds, peer_seconds, row);
}

fn spec(image: &Image) -> ImageSpec {
    ImageSpec {
        source: image.url("disk.raw"),
        checksum: image.raw_sha256.clone(),
        disk_format: "raw".to_owned(),
        ..ImageSpec::default()
    }
}

/// Prefetches the image, as an operator would before many deployments.
pub(crate) async fn prefetch(cluster: &Cluster, image: ImageSpec) -> anyhow::Result<()> {
    let request = PrepareImageRequest {
        image: Some(image),
        in_every_cache: true,
        ..PrepareImageRequest::default()
    };
    let mut updates = cluster.client.prepare_image(request);
    while let Some(update) = updates.next().await {
        update?;
    }
    Ok(())
}

/// A deployment to an empty disk; the cache has prepared the image when the agent begins.
async fn deploy(
    cluster: &Cluster,
    image: &Image,
    name: &str,
    download_source: &str,
) -> anyhow::Result<Written> {
    let disk = Disk::make(&image.directory, image.raw_bytes)?;
    disk.machine(cluster, name).await?;
    let deployment = DeploymentSpec {
        image: Some(spec(image)),
        image_download_source: download_source.to_owned(),
        ..DeploymentSpec::default()
    };
    let written = written(cluster, name, deployment).await?;
    checked(image, &disk)?;
    Ok(written)
}

/// Deploys, and returns the agent's figures for the write.
async fn written(
    cluster: &Cluster,
    name: &str,
    deployment: DeploymentSpec,
) -> anyhow::Result<Written> {
    cluster.deploy(name, deployment).await?;
    let active = cluster.until_state_within(LARGE_LIMIT, name, "active").await?;
    let write = active.status.and_then(|status| status.deployment?.write);
    let WriteReport { wire_bytes, duration, agent_peak_rss_bytes, .. } =
        write.context("the deployment has no report of its write")?;
    let duration = Duration::try_from(duration.unwrap_or_default())
        .ok()
        .context("the report has a negative duration")?;
    let peak_rss_bytes = agent_peak_rss_bytes;
    Ok(Written { seconds: duration.as_secs_f64(), wire_bytes, peak_rss_bytes })
}

/// Whether the disk holds the image.
fn checked(image: &Image, disk: &Disk) -> anyhow::Result<()> {
    let found = digest_of_prefix(disk.path(), image.raw_bytes)?;
    ensure!(found == image.raw_sha256, "the disk holds {found}, which is not the image");
    run!("sync")?;
    Ok(())
}
