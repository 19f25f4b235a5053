//! The first deployment of a new qcow2, from the request to `active`.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Instant, SystemTime};

use bessemer_proto::v1::{DeploymentSpec, ImageSpec};
use bessemer_testkit::digest_of_prefix;

use super::image::{Image, Qcow2};
use super::target::Disk;
use super::{Arguments, Written, checked, cluster, compare, peer, written};
use crate::report::Report;
use crate::run;

pub(super) async fn run(
    directory: &Path,
    arguments: &Arguments,
    report: &mut Report,
) -> anyhow::Result<()> {
    arguments.disk.make(directory)?;
    let small = Image::of(directory)?;
    let small_qcow2 = small.qcow2("small.qcow2", &[])?;
    let large_bytes = arguments.large_gib << 30;
    let large = enlarged(&small, large_bytes)?;
    let large_qcow2 = large.qcow2("large.qcow2", &[])?;
    run!("sync")?;
    let [mut ours, mut ours_large, mut by_qemu] = [vec![], vec![], vec![]];
    for number in 0..arguments.runs {
        eprintln!("run {}", number + 1);
        ours.push(deploy(&small, small.raw_bytes, &small_qcow2).await?);
        by_qemu.push(peer::by_qemu(&small, &small_qcow2)?);
        ours_large.push(deploy(&large, large_bytes, &large_qcow2).await?);
    }
    compare(report, "first-vs-qcow2", &ours, &by_qemu);
    compare(report, "first-large-vs-small", &ours_large, &ours);
    Ok(())
}

/// The same data on a larger disk. Its size and digest are those of the part that has the data.
fn enlarged(small: &Image, bytes: u64) -> anyhow::Result<Image> {
    let directory = small.directory.join("large");
    let raw = directory.join("disk.raw");
    fs::create_dir(&directory)?;
    run!("cp", "--sparse=always", &small.raw, &raw)?;
    let mut large = Image::of(&directory)?;
    File::options().write(true).open(&raw)?.set_len(bytes)?;
    run!("sgdisk", "--move-second-header", &raw)?;
    large.raw_sha256 = digest_of_prefix(&raw, large.raw_bytes)?;
    Ok(large)
}

/// Deploys with a new cluster.
async fn deploy(image: &Image, disk_bytes: u64, qcow2: &Qcow2) -> anyhow::Result<Written> {
    let cluster = cluster().await?;
    let disk = Disk::make(&image.directory, disk_bytes)?;
    disk.machine(&cluster, "first").await?;
    let spec = ImageSpec {
        source: qcow2.url.clone(),
        checksum: qcow2.sha256.clone(),
        ..ImageSpec::default()
    };
    let deployment = DeploymentSpec { image: Some(spec), ..DeploymentSpec::default() };
    let began = Instant::now();
    let written = written(&cluster, "first", deployment).await?;
    let seconds = began.elapsed().as_secs_f64();
    let plan = cluster.node("first").await?.status.and_then(|it| it.plan).unwrap_or_default();
    for step in plan.steps {
        let time =
            |at: Option<prost_types::Timestamp>| SystemTime::try_from(at.unwrap_or_default());
        let took = time(step.finished_at)?.duration_since(time(step.started_at)?)?;
        eprint!("{} {:.2} s, ", step.name, took.as_secs_f64());
    }
    eprintln!("in all {seconds:.2} s");
    drop(cluster);
    checked(image, &disk)?;
    Ok(Written { seconds, ..written })
}
