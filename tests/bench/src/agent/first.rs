//! The first deployment of a new qcow2, from the request to `active` and to its raw digest.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Instant, SystemTime};

use bessemer_proto::v1::{DeploymentSpec, ImageSpec};
use bessemer_testkit::{digest_of_prefix, wait_for};

use super::image::{Image, Qcow2};
use super::target::Disk;
use super::{Arguments, LARGE_LIMIT, Written, checked, cluster, compare, peer, written};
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
    let [mut ours, mut ours_large] = [vec![], vec![]];
    let mut by_qemu = Vec::new();
    for number in 0..arguments.runs {
        eprintln!("run {}", number + 1);
        ours.push(deploy(&small, small.raw_bytes, &small_qcow2).await?);
        by_qemu.push(peer::by_qemu(&small, &small_qcow2)?);
        ours_large.push(deploy(&large, large_bytes, &large_qcow2).await?);
    }
    let (active, with_digest): (Vec<_>, Vec<_>) = ours.into_iter().unzip();
    let (large_active, large_with_digest): (Vec<_>, Vec<_>) = ours_large.into_iter().unzip();
    compare(report, "first-vs-qcow2", &active, &by_qemu);
    compare(report, "first-digest-vs-qcow2", &with_digest, &by_qemu);
    compare(report, "first-large-vs-small", &large_active, &active);
    compare(report, "first-large-digest-vs-small", &large_with_digest, &with_digest);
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

/// Deploys with a new cluster. Returns the costs until `active`, and until the node has the image's
/// raw digest, which is when `--wait-for-digest` returns.
async fn deploy(
    image: &Image,
    disk_bytes: u64,
    qcow2: &Qcow2,
) -> anyhow::Result<(Written, Written)> {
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
    wait_for("the raw digest", LARGE_LIMIT, async || {
        let node = cluster.node("first").await.map_err(|error| error.to_string())?;
        let image = node.status.and_then(|status| status.deployment?.image);
        image.filter(|it| !it.raw_hash_value.is_empty()).map(drop).ok_or_else(|| "none".to_owned())
    })
    .await?;
    let digest_seconds = began.elapsed().as_secs_f64();
    let plan = cluster.node("first").await?.status.and_then(|it| it.plan).unwrap_or_default();
    for step in plan.steps {
        let time =
            |at: Option<prost_types::Timestamp>| SystemTime::try_from(at.unwrap_or_default());
        let took = time(step.finished_at)?.duration_since(time(step.started_at)?)?;
        eprint!("{} {:.2} s, ", step.name, took.as_secs_f64());
    }
    eprintln!("active after {seconds:.2} s, digest after {digest_seconds:.2} s");
    drop(cluster);
    checked(image, &disk)?;
    Ok((Written { seconds, ..written }, Written { seconds: digest_seconds, ..written }))
}
