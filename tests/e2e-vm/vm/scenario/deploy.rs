//! From an empty disk to a system that prints its host name and key on the console, and back to an
//! empty disk.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use bessemer_proto::v1::{
    ConfigDrive, CreateNodeRequest, DeploymentSpec, ImageSpec, NodeSpec, RequestedStep,
};
use bessemer_testkit::{prost_struct, verb};
use prost_types::Struct;
use prost_types::value::Kind;
use serde_json::json;
use uuid::Uuid;

use super::{BOOT_LIMIT, object};
use crate::domain::Domain;
use crate::site::Site;

pub(super) const OWNERS_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJlc3NlbWVyLXRlc3Qta2V5LW5vdC1hLXNlY3JldC0x owner@example";

/// Where partition tables are, at both ends of a disk.
const TABLE_BYTES: usize = 34 * 512;

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    inspected(site, &site.machine).await?;
    available(site, &site.machine).await?;
    site.machine.console.forget();
    let deployment = deployment(site, &site.machine, "first.example");
    let deployment = DeploymentSpec { deploy_steps: vec![inject_file()], ..deployment };
    site.cluster.deploy(&site.machine.name, deployment).await?;
    site.cluster.until_state(&site.machine.name, "active").await?;
    says_its_name(&site.machine, "first.example").await?;
    // The firmware names the entry that it boots; the agent made it of the image's BOOTX64.CSV.
    site.machine.console.line(&["BdsDxe: starting", "\"Deployed system\""], BOOT_LIMIT).await?;
    has_valid_partition_table(&site.machine.disks[0], "ESP")?;
    has_injected_file(&site.machine.disks[0])?;

    let node = &site.machine.name;
    site.cluster.client.undeploy_node(verb(node)).await?;
    site.cluster.until_state(node, "available").await?;
    has_no_partition_table(&site.machine.disks[0])
}

/// Deploys the operating system, and waits until it prints its host name.
pub(super) async fn deployed(site: &Site, machine: &Domain, host_name: &str) -> anyhow::Result<()> {
    site.cluster.deploy(&machine.name, deployment(site, machine, host_name)).await?;
    site.cluster.until_state(&machine.name, "active").await?;
    says_its_name(machine, host_name).await
}

/// Enrols and inspects the machine.
async fn inspected(site: &Site, machine: &Domain) -> anyhow::Result<()> {
    manageable(site, machine, NodeSpec::default()).await?;
    site.cluster.client.inspect_node(verb(&machine.name)).await?;
    let node = site.cluster.until_state(&machine.name, "manageable").await?;
    let inventory = node.status.and_then(|status| status.inventory).unwrap_or_default();
    let disk = inventory.disks.first().map(|disk| disk.serial.as_str());
    anyhow::ensure!(disk == Some("SN-vm1-a"), "{inventory:?}");
    Ok(())
}

/// Makes the machine `available`, enrolling and cleaning it as needed.
pub(super) async fn available(site: &Site, machine: &Domain) -> anyhow::Result<()> {
    match site.cluster.node(&machine.name).await {
        Ok(node) if node.status.as_ref().is_some_and(|it| it.provision_state == "available") => {
            return Ok(());
        }
        Ok(_) => {}
        Err(_) => manageable(site, machine, NodeSpec::default()).await?,
    }
    site.cluster.client.provide_node(verb(&machine.name)).await?;
    site.cluster.until_state(&machine.name, "available").await?;
    Ok(())
}

/// Has an empty machine run each of `in_memory`, then gives it the operating system.
pub(super) async fn in_memory_then_on_disk(
    site: &Site,
    machine: &mut Domain,
    spec: NodeSpec,
    in_memory: Vec<DeploymentSpec>,
    host_name: &str,
) -> anyhow::Result<()> {
    let node = &machine.name;
    manageable(site, machine, NodeSpec { automated_clean: Some(false), ..spec }).await?;
    site.cluster.client.provide_node(verb(node)).await?;
    site.cluster.until_state(node, "available").await?;
    for spec in in_memory {
        site.cluster
            .deploy(node, DeploymentSpec { deploy_interface: "ramdisk".to_owned(), ..spec })
            .await?;
        site.cluster.until_state(node, "active").await?;
        machine.console.line(&["DEPLOYED-SYSTEM", "runs from memory"], BOOT_LIMIT).await?;

        site.cluster.client.undeploy_node(verb(node)).await?;
        site.cluster.until_state(node, "available").await?;
        machine.console.forget();
    }
    deployed(site, machine, host_name).await
}

/// Enrols the machine, adding its connection details to `spec`.
pub(super) async fn manageable(
    site: &Site,
    machine: &Domain,
    spec: NodeSpec,
) -> anyhow::Result<()> {
    let (name, driver_info) = (&machine.name, driver_info(site, machine));
    let spec = NodeSpec { driver: "redfish".to_owned(), driver_info: Some(driver_info), ..spec };
    let request = CreateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        id: Uuid::new_v4().to_string(),
        name: name.clone(),
        spec: Some(spec),
        port_addresses: vec![machine.mac_address.clone()],
        has_system: false,
    };
    site.cluster.client.create_node(request).await?;
    site.cluster.client.manage_node(verb(name)).await?;
    site.cluster.until_state(name, "manageable").await?;
    Ok(())
}

pub(super) fn driver_info(site: &Site, machine: &Domain) -> Struct {
    prost_struct([
        ("redfish_address", site.lab.bmc_url().as_str()),
        ("redfish_system_id", format!("/redfish/v1/Systems/{}", machine.uuid).as_str()),
        ("redfish_username", "admin"),
        ("redfish_password", "password"),
        ("deploy_iso", site.iso_url.as_str()),
    ])
}

/// The operating system, with a host name and the owner's key.
pub(super) fn deployment(site: &Site, machine: &Domain, host_name: &str) -> DeploymentSpec {
    let mut meta_data = prost_struct([("hostname", host_name), ("name", &machine.name)]);
    let keys = prost_struct([("owner", OWNERS_KEY)]);
    meta_data.fields.insert("public_keys".to_owned(), nested(keys));
    DeploymentSpec {
        image: Some(ImageSpec {
            source: format!("file://{}", site.image.display()),
            checksum: site.image_digest.clone(),
            ..ImageSpec::default()
        }),
        config_drive: Some(ConfigDrive { meta_data: Some(meta_data), ..ConfigDrive::default() }),
        ..DeploymentSpec::default()
    }
}

fn nested(fields: Struct) -> prost_types::Value {
    prost_types::Value { kind: Some(Kind::StructValue(fields)) }
}

/// Checks that the deployed system runs and has read its config drive.
pub(super) async fn says_its_name(machine: &Domain, host_name: &str) -> anyhow::Result<()> {
    let words = ["DEPLOYED-SYSTEM", &format!("host {host_name} "), &format!("key {OWNERS_KEY}")];
    machine.console.line(&words, BOOT_LIMIT).await?;
    Ok(())
}

/// A step that writes a file to the image's EFI system partition.
fn inject_file() -> RequestedStep {
    let file = json!({"path": "/EFI/rack", "content": "cmFjazE="});
    RequestedStep {
        step: "inject_files".to_owned(),
        args: Some(object(json!({ "files": [file] }))),
        priority: Some(75),
        ..RequestedStep::default()
    }
}

fn has_injected_file(disk: &Path) -> anyhow::Result<()> {
    let mut command = Command::new("mtype");
    // The partition begins at the first MiB.
    command.arg("-i").arg(format!("{}@@1M", disk.display())).arg("::/EFI/rack");
    let output = command.output().context("cannot start mtype; run installs it")?;
    anyhow::ensure!(output.stdout == b"rack1", "{command:?}: {output:?}");
    Ok(())
}

/// The image's GPT reaches to the end of the disk, and has the named partition and the config drive in it.
pub(super) fn has_valid_partition_table(disk: &Path, partition: &str) -> anyhow::Result<()> {
    // Debian's default `PATH` lacks /usr/sbin.
    let output = Command::new("/usr/sbin/sgdisk").args(["--verify", "--print"]).arg(disk).output();
    let output = output.context("cannot start sgdisk; run installs it")?;
    let said = String::from_utf8_lossy(&output.stdout);
    let holds = |words: &str| said.contains(words);
    anyhow::ensure!(holds("No problems found") && holds(partition) && holds("config-2"), "{said}");
    Ok(())
}

pub(super) fn has_no_partition_table(disk: &Path) -> anyhow::Result<()> {
    let file = File::open(disk).with_context(|| format!("cannot open {}", disk.display()))?;
    let end = file.metadata()?.len() - TABLE_BYTES as u64;
    for offset in [0, end] {
        let mut area = [0; TABLE_BYTES];
        file.read_exact_at(&mut area, offset)?;
        let left = area.iter().position(|byte| *byte != 0);
        anyhow::ensure!(left.is_none(), "byte {offset} + {left:?} of the disk is not erased");
    }
    Ok(())
}
