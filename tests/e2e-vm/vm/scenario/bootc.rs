//! A container from a real registry installs itself from the bootc ramdisk, and the result boots.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use bessemer_proto::v1::{BootcOptions, CreateNodeRequest, DeploymentSpec, ImageSpec, NodeSpec};
use bessemer_testkit::{Process, wait_for};

use super::BOOT_LIMIT;
use super::deploy::{
    OWNERS_KEY, deployment, driver_info, has_valid_partition_table, says_its_name,
};
use crate::domain::{Domain, Link};
use crate::lab::listening;
use crate::ramdisk::{container_directory, push_container};
use crate::site::{REGISTRY, Site};

const HOST_NAME: &str = "container.example";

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
    push_container(&container_directory(&home, container).await?, &format!("{REGISTRY}/os:9"))
        .await?;
    let machine =
        Domain::new("vm7", Link::User, 1, &home.join("lab"))?.with_sizes(2048, DISK_MIB << 20)?;
    site.lab.install(&machine)?;
    let installed = install(site, &machine, container).await;
    installed
        .with_context(|| format!("{}\n{}", registry.last_words(), machine.console.last_words()))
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

async fn install(
    site: &Site,
    machine: &Domain,
    container: &ContainerArguments,
) -> anyhow::Result<()> {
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
    cluster.make_available(name).await?;

    let spec = DeploymentSpec {
        deploy_interface: "bootc".to_owned(),
        image: Some(ImageSpec { source: format!("oci://{REGISTRY}/os:9"), ..ImageSpec::default() }),
        bootc: Some(BootcOptions {
            authorized_keys: OWNERS_KEY.to_owned(),
            ..BootcOptions::default()
        }),
        ..deployment(site, machine, HOST_NAME)
    };
    let began = Instant::now();
    cluster.deploy(name, spec).await?;
    let status = wait_for("the end of the deployment", INSTALL_TIMEOUT, async || {
        let node = cluster.node(name).await.map_err(|error| error.to_string())?;
        let status = node.status.unwrap_or_default();
        match status.provision_state.as_str() {
            "active" | "deploy failed" => Ok(status),
            state => Err(state.to_owned()),
        }
    })
    .await?;
    anyhow::ensure!(status.provision_state == "active", "{}", status.last_error);
    let report = status.deployment.and_then(|deployment| deployment.install).unwrap_or_default();
    anyhow::ensure!(report.log.contains("root file system was grown"), "{}", report.log);
    has_valid_partition_table(&machine.disks[0], "root")?;

    if container.bootc_image.is_some() {
        println!(
            "active after {:.0} s; the installation printed:\n{}",
            began.elapsed().as_secs_f64(),
            report.log
        );
        machine.console.line(&[&container.bootc_console], OTHER_IMAGE_BOOT_TIMEOUT).await?;
        println!("{}", machine.console.last_words());
        return Ok(());
    }
    machine.console.line(&[&format!("bootc: target-imgref {REGISTRY}/os:9")], BOOT_LIMIT).await?;
    machine.console.line(&[&format!("bootc: authorized-keys {OWNERS_KEY}")], BOOT_LIMIT).await?;
    let size = machine.console.line(&["bootc: root-mib"], BOOT_LIMIT).await?;
    let root_mib: u64 = size.rsplit(' ').next().unwrap_or_default().parse()?;
    anyhow::ensure!(
        root_mib > DISK_MIB * 9 / 10,
        "the root file system has {root_mib} of {DISK_MIB} MiB"
    );
    says_its_name(machine, HOST_NAME).await
}
