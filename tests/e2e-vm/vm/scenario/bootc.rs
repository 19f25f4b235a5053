//! A container from a real registry installs itself from the bootc ramdisk, and the result boots.
//! The disk holds an earlier bootc system, whose Btrfs makes `mkfs.btrfs` fail unless it is erased.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use bessemer_proto::v1::{
    BootcOptions, CreateNodeRequest, DeployNodeRequest, DeploymentSpec, ImageSpec, NodeSpec,
};
use bessemer_testkit::{Process, verb, wait_for};
use tokio::process::Command;
use uuid::Uuid;

use super::BOOT_LIMIT;
use super::deploy::{
    OWNERS_KEY, deployment, driver_info, has_valid_partition_table, says_its_name,
};
use crate::domain::{Domain, Link};
use crate::lab::listening;
use crate::ramdisk::{
    self, build_ordinary_container, build_used_disk, container_directory, push_container,
};
use crate::site::{REGISTRY, Site};

const HOST_NAME: &str = "container.example";

/// The names of the two containers in the registry.
const BOOTABLE: &str = "os:9";
const ORDINARY: &str = "application:1";

const DISK_MIB: u64 = 24 << 10;

/// An emulated processor unpacks and installs a real image slowly.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(3600);
const OTHER_IMAGE_BOOT_TIMEOUT: Duration = Duration::from_secs(900);

/// The container that the scenario installs.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ContainerArguments {
    /// Any bootc image, as skopeo names it: docker://HOST/NAME:TAG or dir:PATH. Default: a small one with a stand-in for bootc.
    #[arg(long, value_name = "REFERENCE")]
    pub(crate) bootc_image: Option<String>,
    /// A text that the system of `--bootc-image` prints on its serial console once it has booted.
    #[arg(long, value_name = "TEXT", default_value = "login:")]
    bootc_console: String,
    /// Makes the default image this much larger.
    #[arg(long, value_name = "MIB", default_value_t = 0)]
    pub(crate) bootc_padding_mib: u32,
}

pub(crate) async fn run(site: &mut Site, container: &ContainerArguments) -> anyhow::Result<()> {
    site.serve_ramdisk().await?;
    let home = site.cluster.home().to_owned();
    let registry = start_registry(&home).await?;
    let directory = container_directory(&home, container).await?;
    push_container(&directory, &format!("{REGISTRY}/{BOOTABLE}")).await?;
    let mut machine =
        Domain::new("vm7", Link::User, 1, &home.join("lab"))?.with_sizes(2048, DISK_MIB << 20)?;
    build_used_disk(&machine.disks[0]).await?;
    site.lab.install(&machine)?;
    enroll(site, &machine).await?;
    let outcome = if container.bootc_image.is_some() {
        with_other_image(site, &machine, &container.bootc_console).await
    } else {
        with_stand_in(site, &mut machine).await
    };
    outcome.with_context(|| format!("{}\n{}", registry.last_words(), machine.console.last_words()))
}

async fn start_registry(home: &Path) -> anyhow::Result<Process> {
    let config = home.join("registry.yml");
    let storage = format!("{{filesystem: {{rootdirectory: {}/registry}}}}", home.display());
    std::fs::write(
        &config,
        format!("version: 0.1\nstorage: {storage}\nhttp: {{addr: '{REGISTRY}'}}\n"),
    )?;
    let arguments = ["serve".to_owned(), config.display().to_string()];
    let registry = Process::start("registry", Path::new("docker-registry"), &arguments, home)?;
    listening("the registry", REGISTRY.parse::<SocketAddr>()?).await?;
    Ok(registry)
}

/// Makes the machine `available` without cleaning it.
async fn enroll(site: &Site, machine: &Domain) -> anyhow::Result<()> {
    let (cluster, name) = (&site.cluster, &machine.name);
    let mut driver_info = driver_info(site, machine);
    driver_info.fields.remove("deploy_iso");
    let spec = NodeSpec {
        driver: "redfish".to_owned(),
        driver_info: Some(driver_info),
        automated_clean: Some(false),
        ..NodeSpec::default()
    };
    cluster
        .client
        .create_node(CreateNodeRequest {
            name: name.clone(),
            spec: Some(spec),
            ..CreateNodeRequest::default()
        })
        .await?;
    cluster.make_available(name).await
}

/// Installs the image of `--bootc-image` with its default file system, since it may lack Btrfs.
async fn with_other_image(site: &Site, machine: &Domain, booted: &str) -> anyhow::Result<()> {
    let began = Instant::now();
    let log = install(site, machine, "").await?;
    let seconds = began.elapsed().as_secs_f64();
    println!("active after {seconds:.0} s; the installation printed:\n{log}");
    machine.console.line(&[booted], OTHER_IMAGE_BOOT_TIMEOUT).await?;
    println!("{}", machine.console.last_words());
    Ok(())
}

async fn with_stand_in(site: &Site, machine: &mut Domain) -> anyhow::Result<()> {
    install(site, machine, "btrfs").await?;
    boots_with_root(machine, "btrfs").await?;
    refuses_ordinary_container(site, machine).await?;

    // A rebuild would keep Btrfs. Only a new deployment gets the default file system.
    site.cluster.client.undeploy_node(verb(&machine.name)).await?;
    site.cluster.until_state(&machine.name, "available").await?;
    machine.console.forget();
    install(site, machine, "").await?;
    boots_with_root(machine, "ext4").await
}

/// Deploys the bootable container, and returns the installation's log. An empty `filesystem`
/// selects the default.
async fn install(site: &Site, machine: &Domain, filesystem: &str) -> anyhow::Result<String> {
    let spec = container_deployment(site, machine, BOOTABLE, filesystem);
    site.cluster.deploy(&machine.name, spec).await?;
    let end = deployment_end(site, machine).await?;
    anyhow::ensure!(end.is_active, "{}", end.error);
    anyhow::ensure!(end.log.contains("root file system was grown"), "{}", end.log);
    has_valid_partition_table(&machine.disks[0], "root")?;
    Ok(end.log)
}

/// Checks that the stand-in's system boots, and finds what the installation was to leave.
async fn boots_with_root(machine: &Domain, filesystem: &str) -> anyhow::Result<()> {
    let console = &machine.console;
    console.line(&[&format!("bootc: target-imgref {REGISTRY}/{BOOTABLE}")], BOOT_LIMIT).await?;
    console.line(&[&format!("bootc: authorized-keys {OWNERS_KEY}")], BOOT_LIMIT).await?;
    console.line(&[&format!("bootc: root-type {filesystem}")], BOOT_LIMIT).await?;
    // This comes last, so the line with the size is complete afterwards.
    says_its_name(machine, HOST_NAME).await?;
    let size = console.line(&["bootc: root-mib"], BOOT_LIMIT).await?;
    let root_mib: u64 = size.rsplit(' ').next().unwrap_or_default().parse()?;
    anyhow::ensure!(
        root_mib > DISK_MIB * 9 / 10,
        "the root file system has {root_mib} of {DISK_MIB} MiB"
    );
    Ok(())
}

/// Checks that a rebuild with a container without bootc fails, and changes no byte of the disk.
/// The running system mounts the disk read-only.
async fn refuses_ordinary_container(site: &Site, machine: &Domain) -> anyhow::Result<()> {
    let directory = build_ordinary_container(site.cluster.home()).await?;
    push_container(&directory, &format!("{REGISTRY}/{ORDINARY}")).await?;
    let disk = &machine.disks[0];
    let before = disk.with_extension("before");
    let mut copy = Command::new("cp");
    copy.arg("--sparse=always").arg(disk).arg(&before);
    ramdisk::run(copy).await?;

    let request = DeployNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: machine.name.clone(),
        deployment: Some(container_deployment(site, machine, ORDINARY, "")),
        ..DeployNodeRequest::default()
    };
    site.cluster.client.rebuild_node(request).await?;
    let end = deployment_end(site, machine).await?;
    anyhow::ensure!(!end.is_active, "the rebuild with an ordinary container succeeded");
    anyhow::ensure!(end.error.contains("bootc"), "the error does not name bootc: {}", end.error);

    // Unlike `cmp`, this skips the holes. The machine may still have the disk open.
    let mut compare = Command::new("qemu-img");
    compare.args(["compare", "--force-share", "-f", "raw", "-F", "raw"]).arg(&before).arg(disk);
    let output = compare.output().await.context("cannot start qemu-img; run installs it")?;
    anyhow::ensure!(output.status.success(), "the failed rebuild changed the disk: {output:?}");
    Ok(std::fs::remove_file(before)?)
}

fn container_deployment(
    site: &Site,
    machine: &Domain,
    image: &str,
    filesystem: &str,
) -> DeploymentSpec {
    DeploymentSpec {
        deploy_interface: "bootc".to_owned(),
        image: Some(ImageSpec {
            source: format!("oci://{REGISTRY}/{image}"),
            ..ImageSpec::default()
        }),
        bootc: Some(BootcOptions {
            authorized_keys: OWNERS_KEY.to_owned(),
            filesystem: filesystem.to_owned(),
            ..BootcOptions::default()
        }),
        ..deployment(site, machine, HOST_NAME)
    }
}

/// How a deployment or a rebuild ended.
struct DeploymentEnd {
    is_active: bool,
    error: String,
    /// The output of the installation.
    log: String,
}

/// Waits until the node is `active` or `deploy failed`.
async fn deployment_end(site: &Site, machine: &Domain) -> anyhow::Result<DeploymentEnd> {
    wait_for("end of the deployment", INSTALL_TIMEOUT, async || {
        let node = site.cluster.node(&machine.name).await.map_err(|error| error.to_string())?;
        let status = node.status.unwrap_or_default();
        let is_active = match status.provision_state.as_str() {
            "active" => true,
            "deploy failed" => false,
            state => return Err(state.to_owned()),
        };
        let report = status.deployment.and_then(|deployment| deployment.install);
        Ok(DeploymentEnd {
            is_active,
            error: status.last_error,
            log: report.unwrap_or_default().log,
        })
    })
    .await
}
