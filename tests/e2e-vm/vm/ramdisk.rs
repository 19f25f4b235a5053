//! Builds the deploy ramdisk and the operating system images.

use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};

use anyhow::Context;
use bessemer_testkit::{Cluster, digest_of_file};
use tokio::process::Command;

use crate::Arguments;
use crate::scenario::{ContainerArguments, Scenario};

pub(crate) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Builds the deploy ramdisk in `directory`. Returns its ISO.
pub(crate) async fn build_ramdisk(
    directory: &Path,
    arguments: &Arguments,
    cluster: &Cluster,
) -> anyhow::Result<PathBuf> {
    let mut command = script("deploy/ramdisk/build");
    command.args(["--kernel-package", &arguments.kernel_package, "--compression", "3"]);
    let append = format!("bessemer.lldp_wait=0 bessemer.ca_sha256={}", ca_sha256(cluster).await?);
    command.args(["--no-nic-firmware", "--append", &append]);
    command.arg("--agent").arg(&arguments.agent).arg("--cache").arg(cache());
    command.arg("--output").arg(directory);
    command.arg("--step-plugin").arg(repository().join("tests/e2e-vm/os/boot-entry"));
    command.args(arguments.wanted().any(|it| *it == Scenario::Bootc).then_some("--bootc"));
    for url in cluster.api_urls() {
        command.args(["--api-url", url]);
    }
    run(command).await?;
    Ok(directory.join("bessemer-ramdisk.iso"))
}

/// The fingerprint by which an agent knows the cluster's authority.
async fn ca_sha256(cluster: &Cluster) -> anyhow::Result<String> {
    let pem = cluster.pki.as_ref().context("the cluster has no TLS")?.ca_file();
    let der = pem.with_extension("der");
    let mut openssl = Command::new("openssl");
    openssl.args(["x509", "-outform", "der", "-in"]).arg(pem).arg("-out").arg(&der);
    run(openssl).await?;
    digest_of_file(&der)
}

/// Builds the operating system's qcow2 in `directory`.
pub(crate) async fn build_image(directory: &Path) -> anyhow::Result<PathBuf> {
    let mut command = script("tests/e2e-vm/os/build");
    command.arg(cache()).arg(directory);
    run(command).await?;
    Ok(directory.join("os.qcow2"))
}

/// Builds `live.vmlinuz` and `live.initramfs` in `directory`.
pub(crate) async fn build_live_system(directory: &Path) -> anyhow::Result<()> {
    let mut command = script("tests/e2e-vm/os/build-live");
    command.arg(cache()).arg(directory);
    run(command).await.map(drop)
}

/// Builds the Windows layouts in `directory`, from the files that [`build_image`] has left there.
pub(crate) async fn build_windows_images(directory: &Path) -> anyhow::Result<()> {
    let mut command = script("tests/e2e-vm/os/build-windows");
    command.arg(directory);
    run(command).await.map(drop)
}

/// Gives an empty disk the partitions of a bootc system with a Btrfs root.
pub(crate) async fn build_used_disk(disk: &Path) -> anyhow::Result<()> {
    let mut command = script("tests/e2e-vm/container/build-used-disk");
    command.arg(disk);
    run(command).await.map(drop)
}

/// Builds a container below `home` that has neither bootc nor its label.
pub(crate) async fn build_ordinary_container(home: &Path) -> anyhow::Result<PathBuf> {
    let directory = home.join("ordinary-container");
    let mut command = script("tests/e2e-vm/container/build");
    command.arg(&directory).arg("--cache").arg(cache()).arg("--ordinary");
    run(command).await.map(|_| directory)
}

/// Builds the test container below `home`, or copies the one that the arguments name there.
pub(crate) async fn container_directory(
    home: &Path,
    arguments: &ContainerArguments,
) -> anyhow::Result<PathBuf> {
    let directory = home.join("container");
    let mut command;
    if let Some(image) = &arguments.bootc_image {
        command = on_host_network("skopeo");
        command.args(["copy", "--quiet", image, &format!("dir:{}", directory.display())]);
    } else {
        command = script("tests/e2e-vm/container/build");
        command.arg(&directory).arg("--cache").arg(cache());
        command.args(["--padding-mib", &arguments.bootc_padding_mib.to_string()]);
    }
    run(command).await.map(|_| directory)
}

/// Pushes a container to a registry of the test's, and deletes its directory.
pub(crate) async fn push_container(directory: &Path, reference: &str) -> anyhow::Result<()> {
    let mut command = Command::new("skopeo");
    command.args(["copy", "--quiet", "--dest-tls-verify=false"]);
    command.args([format!("dir:{}", directory.display()), format!("docker://{reference}")]);
    run(command).await?;
    Ok(std::fs::remove_dir_all(directory)?)
}

/// Fetches a Debian package and returns the directory of its content.
pub(crate) async fn package(name: &str) -> anyhow::Result<PathBuf> {
    let mut command = script("deploy/ramdisk/fetch");
    command.arg(name).arg(cache());
    Ok(run(command).await?.trim().into())
}

/// A script of the repository in the computer's network: it may have to fetch packages.
fn script(path: &str) -> Command {
    on_host_network(repository().join(path))
}

fn on_host_network(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--net", "--target", &parent_id().to_string()]).arg(program);
    command
}

/// Debian packages are kept from one run to the next.
fn cache() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("debian-packages")
}

/// Runs a program, which must succeed, and returns its standard output.
pub(crate) async fn run(mut command: Command) -> anyhow::Result<String> {
    let output = command.output().await.with_context(|| format!("cannot start {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{command:?} failed: {said}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
