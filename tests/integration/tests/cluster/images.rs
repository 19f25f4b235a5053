//! The images that the tests deploy, and what a disk must hold afterwards.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use bessemer_proto::v1::{DeploymentSpec, Node};
use bessemer_testkit::{Cluster, PartitionedImage, deployment_of, digest_of_file};

/// Size of the disk in the image.
pub(crate) const IMAGE_BYTES: u64 = 64 << 20;

/// Size of machines' disks that are larger than the image.
pub(crate) const LARGE_DISK_BYTES: u64 = 3 << 30;

/// The area at both ends of a disk that a GPT takes: LBA 0 to 33, and 33 more at the end.
const TABLE_BYTES: u64 = 34 * 512;

static SHARED: LazyLock<(PartitionedImage, String)> = LazyLock::new(|| shared(IMAGE_BYTES, 8));

/// A disk with files, and the digest of what `qemu-img` converts it to. Each test is a process; the
/// first one of a run builds it.
fn shared(raw_bytes: u64, content_mib: u64) -> (PartitionedImage, String) {
    let name = format!("partitioned-image-{content_mib}");
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let lock = fs::File::create(directory.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    let run = std::env::var("NEXTEST_RUN_ID").unwrap_or_else(|_| std::process::id().to_string());
    let digest_file = directory.join(format!("digest-{run}"));
    if !digest_file.exists() {
        fs::remove_dir_all(&directory).ok();
        fs::create_dir_all(&directory).unwrap();
        let image = PartitionedImage::build(&directory, raw_bytes >> 20, content_mib).unwrap();
        fs::write(&digest_file, image.converted_digest().unwrap()).unwrap();
    }
    let (raw, qcow2) = (directory.join("disk.raw"), directory.join("disk.qcow2"));
    let image = PartitionedImage { raw, qcow2, raw_bytes };
    (image, fs::read_to_string(digest_file).unwrap())
}

/// An image with 128 MiB of files, for tests that interrupt its transfer or limit memory.
pub(crate) mod large {
    use super::*;

    pub(crate) const IMAGE_BYTES: u64 = 256 << 20;

    static SHARED: LazyLock<(PartitionedImage, String)> =
        LazyLock::new(|| shared(IMAGE_BYTES, 128));

    pub(crate) static RAW_DIGEST: LazyLock<String> = LazyLock::new(|| SHARED.1.clone());

    pub(crate) fn placed(cluster: &Cluster) -> PathBuf {
        place(&SHARED.0, cluster)
    }

    pub(crate) fn deployment(cluster: &Cluster) -> DeploymentSpec {
        deployment_of_file(&placed(cluster))
    }

    pub(crate) fn assert_holds_image(cluster: &Cluster, node: &Node) {
        assert_holds(&cluster.disk(node), &SHARED.0);
    }
}

pub(crate) static IMAGE: LazyLock<&PartitionedImage> = LazyLock::new(|| &SHARED.0);

pub(crate) static RAW_DIGEST: LazyLock<String> = LazyLock::new(|| SHARED.1.clone());

/// Puts the image where the cluster's cache may read it.
pub(crate) fn placed(cluster: &Cluster) -> PathBuf {
    place(&IMAGE, cluster)
}

fn place(image: &PartitionedImage, cluster: &Cluster) -> PathBuf {
    let path = cluster.home().join("disk.qcow2");
    if !path.exists() {
        fs::copy(&image.qcow2, &path).unwrap();
    }
    path
}

/// A deployment of the image.
pub(crate) fn deployment(cluster: &Cluster) -> DeploymentSpec {
    deployment_of_file(&placed(cluster))
}

fn deployment_of_file(path: &Path) -> DeploymentSpec {
    deployment_of(path, &digest_of_file(path).unwrap())
}

/// Checks that the disk holds the image and its unchanged partitions. Skips the bytes of the
/// partition tables, which are rewritten for a larger disk or a config drive.
pub(crate) fn assert_holds_image(cluster: &Cluster, node: &Node) {
    assert_disk_holds_image(&cluster.disk(node));
}

pub(crate) fn assert_disk_holds_image(disk: &Path) {
    assert_holds(disk, &IMAGE);
}

fn assert_holds(disk: &Path, image: &PartitionedImage) {
    assert_same_content(disk, image);
    let original = partitions(&image.raw);
    let found = partitions(disk);
    assert_eq!(found[..original.len()], original, "{}", disk.display());
    assert_valid_table(disk);
}

/// The disk has the image's bytes, except for the tables at the image's ends.
fn assert_same_content(disk: &Path, image: &PartitionedImage) {
    const PIECE_BYTES: usize = 1 << 20;
    let files = [disk, &image.raw].map(|path| fs::File::open(path).unwrap());
    let end = image.raw_bytes - TABLE_BYTES;
    for at in (TABLE_BYTES..end).step_by(PIECE_BYTES) {
        let count = usize::try_from(end - at).unwrap().min(PIECE_BYTES);
        let [found, expected] = files.each_ref().map(|file| {
            let mut piece = vec![0; count];
            file.read_exact_at(&mut piece, at).unwrap();
            piece
        });
        assert!(found == expected, "{} differs in the {count} bytes at {at}", disk.display());
    }
}

/// The partitions as `sfdisk` reads them: start, size, type, identity and name of each.
pub(crate) fn partitions(disk: &Path) -> Vec<String> {
    let table = tool("sfdisk", &["--dump"], disk);
    table
        .lines()
        .filter_map(|line| line.split_once(" : start="))
        .map(|(_, fields)| fields.split_whitespace().collect())
        .collect()
}

/// Checks both copies of the partition table, and their locations.
pub(crate) fn assert_valid_table(disk: &Path) {
    let said = tool("sgdisk", &["--verify"], disk);
    assert!(said.contains("No problems found"), "{}: {said}", disk.display());
}

/// Checks that the disk has no partition table.
pub(crate) fn assert_no_table(disk: &Path) {
    let output =
        Command::new("sfdisk").env("PATH", path()).arg("--dump").arg(disk).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && said.contains("does not contain a recognized partition table"),
        "{}: {said}{}",
        disk.display(),
        String::from_utf8_lossy(&output.stdout)
    );
}

/// A tool's output for a disk.
pub(crate) fn tool(name: &str, arguments: &[&str], disk: &Path) -> String {
    let output = Command::new(name).env("PATH", path()).args(arguments).arg(disk).output().unwrap();
    assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Debian keeps partitioning tools out of an ordinary user's path.
fn path() -> String {
    format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap())
}
