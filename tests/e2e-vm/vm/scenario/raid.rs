//! Software RAID and NVMe secure erase on the ramdisk's kernel. Other tests cannot cover these,
//! because their host may support neither.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use bessemer_proto::v1::{CleanNodeRequest, NodeSpec, RequestedStep, UpdateNodeRequest};
use bessemer_testkit::verb;
use serde_json::json;
use uuid::Uuid;

use super::deploy::{deployed, has_no_partition_table, manageable};
use super::object;
use crate::domain::{Domain, Link};
use crate::site::Site;

/// The image's size. This prefix is identical on both disks.
const IMAGE_BYTES: usize = 40 << 20;

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    let directory = site.cluster.home().join("lab");
    let mut machine = Domain::new("vm3", Link::User, 2, &directory)?.with_nvme(&directory)?;
    encrypt(&machine.disks[1])?;
    machine.nvme.iter().try_for_each(|drive| encrypt(drive))?;
    site.lab.install(&machine)?;
    mirrored(site, &mut machine).await.with_context(|| machine.console.last_words())?;
    with_data_array(site, &mut machine).await.with_context(|| machine.console.last_words())?;
    on_shared_disks(site, &mut machine).await.with_context(|| machine.console.last_words())
}

/// Metal3's layout: a mirror for the system, and a stripe on the rest of the same disks.
async fn on_shared_disks(site: &Site, machine: &mut Domain) -> anyhow::Result<()> {
    for disk in &machine.disks {
        File::options().write(true).open(disk)?.set_len(3 << 30)?;
    }
    let node = &machine.name;
    let disks = json!([{"serial": "SN-vm3-a"}, {"serial": "SN-vm3-b"}]);
    let array = |size, level| json!({"size_gb": size, "raid_level": level, "controller": "software", "physical_disks": disks});
    let config = json!({"logical_disks": [array(json!(1), "1"), array(json!("MAX"), "0")]});
    set_target(site, node, config).await?;
    clean(site, node, &["create_configuration"], &[]).await?;
    let arrays = site.cluster.node(node).await?.status.unwrap_or_default().raid;
    anyhow::ensure!(arrays.len() == 2 && arrays.iter().all(|it| it.disks.len() == 2), "{arrays:?}");

    site.cluster.client.provide_node(verb(node)).await?;
    site.cluster.until_state(node, "available").await?;
    machine.console.forget();
    deployed(site, machine, "shared.example").await
}

async fn set_target(site: &Site, node: &str, config: serde_json::Value) -> anyhow::Result<()> {
    let mut request = UpdateNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: node.to_owned(),
        spec: Some(NodeSpec { target_raid_config: Some(object(config)), ..NodeSpec::default() }),
        ..UpdateNodeRequest::default()
    };
    request.update_mask.get_or_insert_default().paths.push("spec.target_raid_config".to_owned());
    site.cluster.client.update_node(request).await?;
    Ok(())
}

/// A named mirror for data, on two disks that one hint selects. It keeps its name and its role
/// through an erasure, and without the node's target.
async fn with_data_array(site: &Site, machine: &mut Domain) -> anyhow::Result<()> {
    let node = &machine.name;
    let hint = json!({"serial": "<or> SN-vm3-a <or> SN-vm3-b"});
    let mirror = json!({
        "size_gb": "MAX", "raid_level": "1", "controller": "software",
        "physical_disks": [hint, hint], "volume_name": "data", "is_root_volume": false,
    });
    set_target(site, node, json!({"logical_disks": [mirror]})).await?;
    clean(site, node, &["create_configuration"], &[]).await?;
    set_target(site, node, json!({})).await?;
    clean(site, node, &["erase_devices"], &[]).await?;
    let mut command = Command::new("/usr/sbin/blkid");
    let found = command.args(["--probe", "--output=export"]).arg(&machine.disks[0]).output()?;
    let found = String::from_utf8(found.stdout)?;
    anyhow::ensure!(found.contains("LABEL=bessemer:data"), "{found}");
    anyhow::ensure!(found.contains("-be55-e3e202000000"), "no label of a data array: {found}");
    clean(site, node, &["delete_configuration", "erase_devices_metadata"], &[]).await
}

async fn mirrored(site: &Site, machine: &mut Domain) -> anyhow::Result<()> {
    let node = &machine.name;
    let disks = json!([{"serial": "SN-vm3-a"}, {"serial": "SN-vm3-b"}]);
    let mirror = json!({"size_gb": "MAX", "raid_level": "1", "physical_disks": disks});
    let spec = NodeSpec {
        target_raid_config: Some(object(json!({ "logical_disks": [mirror] }))),
        // The cloud kernel has no driver for the unused SATA controller.
        properties: Some(object(json!({"ignore_storage_controllers": ["8086:2922"]}))),
        automated_clean: Some(false),
        ..NodeSpec::default()
    };
    manageable(site, machine, spec).await?;

    let make = &["erase_devices_metadata", "create_configuration"];
    clean(site, node, make, &["add_boot_entry", "clean_uefi_nvram", "erase_pstore"]).await?;
    let status = site.cluster.node(node).await?.status.unwrap_or_default();
    let [array] = status.raid.as_slice() else { anyhow::bail!("arrays: {:?}", status.raid) };
    anyhow::ensure!(array.device == "/dev/md0" && array.disks.len() == 2, "{array:?}");
    anyhow::ensure!(signatures(&machine.disks[1])? == ["linux_raid_member"]);

    site.cluster.client.provide_node(verb(node)).await?;
    site.cluster.until_state(node, "available").await?;
    machine.console.forget();
    deployed(site, machine, "fourth.example").await?;
    let written = site.cluster.node(node).await?.status.and_then(|it| it.deployment?.write);
    anyhow::ensure!(written.as_ref().is_some_and(|it| it.device == "/dev/md0"), "{written:?}");
    anyhow::ensure!(start_of(&machine.disks[0])? == start_of(&machine.disks[1])?);

    site.cluster.client.undeploy_node(verb(node)).await?;
    site.cluster.until_state(node, "available").await?;
    site.cluster.client.manage_node(verb(node)).await?;
    clean(site, node, &["delete_configuration", "erase_devices"], &[]).await?;
    for disk in machine.disks.iter().chain(&machine.nvme) {
        has_no_partition_table(disk)?;
        let left = signatures(disk)?;
        anyhow::ensure!(left.is_empty(), "{} still has {left:?}", disk.display());
    }
    let events = site.cluster.events(node).await?;
    let says = |words: &str| {
        events.iter().any(|event| String::from_utf8_lossy(&event.record).contains(words))
    };
    anyhow::ensure!(says("overwrite") && says("nvme format"), "no record of the erasure");
    anyhow::ensure!(says(r#""removed":["Boot00AA"]"#), "the boot entry was not removed");
    Ok(())
}

async fn clean(
    site: &Site,
    node: &str,
    steps: &[&str],
    plugin_steps: &[&str],
) -> anyhow::Result<()> {
    let asked = |step: &&str| RequestedStep { step: (*step).to_owned(), ..Default::default() };
    let request = CleanNodeRequest {
        command_id: Uuid::new_v4().to_string(),
        node: node.to_owned(),
        clean_steps: steps.iter().map(|step| (*step).to_owned()).collect(),
        plugin_steps: plugin_steps.iter().map(asked).collect(),
        ..CleanNodeRequest::default()
    };
    site.cluster.client.clean_node(request).await?;
    site.cluster.until_state(node, "manageable").await?;
    Ok(())
}

/// Encrypts the whole disk, as a tenant might.
fn encrypt(disk: &Path) -> anyhow::Result<()> {
    let mut command = Command::new("/usr/sbin/cryptsetup");
    command.args(["luksFormat", "--type=luks2", "--batch-mode", "--pbkdf=pbkdf2"]);
    command.args(["--pbkdf-force-iterations=1000", "--key-file=/proc/version"]).arg(disk);
    let output = command.output().context("cannot start cryptsetup; run installs it")?;
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{command:?} failed: {said}");
    anyhow::ensure!(signatures(disk)?.contains(&"crypto_LUKS".to_owned()), "it is not encrypted");
    Ok(())
}

/// What `wipefs` recognises on the disk.
fn signatures(disk: &Path) -> anyhow::Result<Vec<String>> {
    let mut command = Command::new("/usr/sbin/wipefs");
    let output = command.args(["--noheadings", "--output=TYPE"]).arg(disk).output()?;
    anyhow::ensure!(output.status.success(), "{command:?} failed: {output:?}");
    let mut found: Vec<_> =
        String::from_utf8(output.stdout)?.split_whitespace().map(str::to_owned).collect();
    found.dedup();
    Ok(found)
}

fn start_of(disk: &Path) -> anyhow::Result<Vec<u8>> {
    let mut start = vec![0; IMAGE_BYTES];
    File::open(disk)?.read_exact(&mut start)?;
    Ok(start)
}
