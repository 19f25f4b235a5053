//! The bytes transferred when a machine is reimaged with the next version of its image.
//!
//! The peer is a machine with an empty disk. Bytes are counted, and the files are generated, so the figures do not depend on the host.

mod files;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bessemer_proto::v1::{DeployNodeRequest, ImageSpec, WriteReport};
use bessemer_testkit::{Cluster, Options, deployment_of, digest_of_file};
use uuid::Uuid;

use crate::disk::{self, FILE_SYSTEM_OFFSET_MIB};
use crate::report::{Report, mebibytes};
use crate::run;

/// The target: a quarter of the bytes sent for an empty disk.
const BOUND: f64 = 0.25;

/// How large the image is, and how much of it changes.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    disk: disk::Size,
    /// Files of the package that changes, in MiB.
    #[arg(long, default_value_t = 24)]
    package_mib: u64,
}

pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let options = Options { members: 1, conductors: 1, nats: false, ..Options::default() };
    let cluster = Cluster::start(&options).await?;
    let home = cluster.home();
    let stage = home.join("stage");
    let paths = files::generate(&stage, arguments.disk.filled_bytes())?;
    let version = arguments.disk.build(&stage, &home.join("version.raw"))?;
    let (changed, changed_bytes) =
        files::change_package(&stage, &paths, arguments.package_mib << 20)?;
    println!("{} of {} files changed: {changed_bytes} bytes", changed.len(), paths.len());
    let built = arguments.disk.build(&stage, &home.join("built.raw"))?;
    let upgraded = upgrade(&version, &stage, &changed, &home.join("upgraded.raw"))?;
    let mut report = Report::new("reimage", &["sent", "sent to an empty disk", "share"]);
    for (case, next) in [("upgraded in place", &upgraded), ("built anew", &built)] {
        let fresh = deploy(&cluster, &format!("fresh-{}", &case[..5]), &[next]).await?;
        let again = deploy(&cluster, &format!("again-{}", &case[..5]), &[&version, next]).await?;
        let share = again as f64 / fresh as f64;
        let row = vec![mebibytes(again), mebibytes(fresh), format!("{:.1} %", share * 100.0)];
        report.less_is_better(case, share, BOUND, row);
    }
    report.print();
    Ok(())
}

/// The image after an in-place package upgrade.
fn upgrade(
    version: &Path,
    stage: &Path,
    changed: &[PathBuf],
    upgraded: &Path,
) -> anyhow::Result<PathBuf> {
    fs::copy(version, upgraded)?;
    let script = upgraded.with_extension("debugfs");
    let mut commands = File::create(&script)?;
    for path in changed {
        let (inside, outside) = (path.display(), stage.join(path));
        writeln!(commands, "rm \"/{inside}\"\nwrite \"{}\" \"/{inside}\"", outside.display())?;
    }
    drop(commands);
    let file_system = format!("{}?offset={}", upgraded.display(), FILE_SYSTEM_OFFSET_MIB << 20);
    run!("debugfs", "-w", "-f", &script, &file_system)?;
    Ok(upgraded.to_owned())
}

/// Deploys images to a new machine, one after the other. Returns how many bytes the last one took
/// on the wire.
async fn deploy(cluster: &Cluster, name: &str, images: &[&PathBuf]) -> anyhow::Result<u64> {
    let largest = images.iter().map(|image| fs::metadata(image).map(|it| it.len()));
    let disk_bytes = largest.collect::<Result<Vec<_>, _>>()?.into_iter().max();
    cluster.available_node(name, disk_bytes.context("no image")?).await?;
    let mut wire_bytes = 0;
    for (number, image) in images.iter().enumerate() {
        let mut deployment = deployment_of(image, &digest_of_file(image)?);
        let format = "raw".to_owned();
        deployment.image = deployment.image.map(|image| ImageSpec { disk_format: format, ..image });
        let request = DeployNodeRequest {
            command_id: Uuid::new_v4().to_string(),
            node: name.to_owned(),
            version: 0,
            deployment: Some(deployment),
        };
        eprintln!("{name}: {}", image.display());
        let begun = if number == 0 {
            cluster.client.deploy_node(request).await?
        } else {
            cluster.client.rebuild_node(request).await?
        };
        let revision = begun.status.unwrap_or_default().deployment.unwrap_or_default().id;
        let active = cluster.until_state(name, "active").await?.status.unwrap_or_default();
        let deployment = active.deployment.context("nothing is deployed")?;
        anyhow::ensure!(deployment.id == revision, "another deployment is active");
        let write: WriteReport = deployment.write.context("there is no report of the write")?;
        wire_bytes = write.wire_bytes;
    }
    Ok(wire_bytes)
}
