//! Images with the two partition layouts of Windows boot, with the test system as their loader.
//!
//! Windows finds its partitions by the disk's and the partitions' ids, so these must not change.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::Context;
use bessemer_proto::v1::{DeploymentSpec, NodeSpec};
use bessemer_testkit::{deployment_of, digest_of_file};
use serde_json::Value;
use tokio::process::Command;

use super::BOOT_LIMIT;
use super::deploy::{OWNERS_KEY, available, deployment, manageable, says_its_name};
use crate::domain::{Domain, Link};
use crate::ramdisk::{self, build_windows_images};
use crate::site::Site;

const HOST_NAME: &str = "windows.example";

const SECTOR_BYTES: u64 = 512;

/// The offset of an ISO 9660 volume's primary descriptor.
const DESCRIPTOR_OFFSET: u64 = 16 * 2048;

/// An image of `os/build-windows`, and the machine for it.
struct Layout {
    machine: &'static str,
    image: &'static str,
    disk_bytes: u64,
    boot_mode: &'static str,
    /// The label of the UEFI boot entry that must start the system.
    boot_entry: Option<&'static str>,
}

const LAYOUTS: [Layout; 2] = [
    // The image has no fallback loader, so it boots only by the entry that the agent adds.
    Layout {
        machine: "vm8",
        image: "windows-gpt.vhdx",
        disk_bytes: 1 << 30,
        boot_mode: "uefi",
        boot_entry: Some("\"Windows Boot Manager\""),
    },
    // An MBR addresses only 2 TiB, so the config drive cannot be at the end of this disk.
    Layout {
        machine: "vm9",
        image: "windows-mbr.vhd",
        disk_bytes: 3_000_592_982_016,
        boot_mode: "bios",
        boot_entry: None,
    },
];

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    let home = site.cluster.home().to_owned();
    build_windows_images(&home).await?;
    for layout in &LAYOUTS {
        let machine = Domain::new(layout.machine, Link::User, 1, &home.join("lab"))?
            .with_sizes(1024, layout.disk_bytes)?;
        site.lab.install(&machine)?;
        let outcome = deploy_and_check(site, &machine, layout).await;
        outcome.with_context(|| format!("{}\n{}", layout.image, machine.console.last_words()))?;
    }
    Ok(())
}

async fn deploy_and_check(site: &Site, machine: &Domain, layout: &Layout) -> anyhow::Result<()> {
    let (cluster, name) = (&site.cluster, &machine.name);
    let spec = NodeSpec { automated_clean: Some(false), ..NodeSpec::default() };
    manageable(site, machine, spec).await?;
    available(site, machine).await?;

    let path = cluster.home().join(layout.image);
    let image = deployment_of(&path, &digest_of_file(&path)?).image;
    cluster.deploy(name, DeploymentSpec { image, ..deployment(site, machine, HOST_NAME) }).await?;
    let mode = cluster.until_state(name, "active").await?.status.unwrap_or_default().boot_mode;
    anyhow::ensure!(mode == layout.boot_mode, "the boot mode is `{mode}`");
    says_its_name(machine, HOST_NAME).await?;
    if let Some(label) = layout.boot_entry {
        machine.console.line(&["BdsDxe: starting", label], BOOT_LIMIT).await?;
    }

    let original = Table::read(&path.with_extension("raw")).await?;
    let mut deployed = Table::read(&machine.disks[0]).await?;
    let config_drive = deployed.partitions.pop().context("the disk has no partition")?;
    anyhow::ensure!(
        deployed == original,
        "without its last partition, the disk has {deployed:?}, but the image has {original:?}"
    );
    has_readable_config_drive(&machine.disks[0], &config_drive).await
}

/// A partition table as `sfdisk` reports it.
#[derive(Debug, PartialEq, Eq)]
struct Table {
    /// `gpt` or `dos`.
    kind: String,
    disk_id: String,
    /// Each has its start, size and type, and also its id, name, attributes or active flag.
    partitions: Vec<Value>,
}

impl Table {
    async fn read(disk: &Path) -> anyhow::Result<Self> {
        let mut command = Command::new("/usr/sbin/sfdisk");
        command.arg("--json").arg(disk);
        let report: Value = serde_json::from_str(&ramdisk::run(command).await?)?;
        let table = &report["partitiontable"];
        let (Some(kind), Some(disk_id), Some(partitions)) =
            (table["label"].as_str(), table["id"].as_str(), table["partitions"].as_array())
        else {
            anyhow::bail!("{} has an incomplete partition table: {report}", disk.display());
        };
        let mut partitions = partitions.clone();
        for partition in partitions.iter_mut().filter_map(Value::as_object_mut) {
            // It contains the file's path.
            partition.remove("node");
        }
        Ok(Self { kind: kind.to_owned(), disk_id: disk_id.to_owned(), partitions })
    }
}

/// Reads the config drive as Cloudbase-Init does: copies as many bytes of the partition as its
/// ISO 9660 descriptor states, and unpacks them with `bsdtar`.
async fn has_readable_config_drive(disk: &Path, partition: &Value) -> anyhow::Result<()> {
    let start = partition["start"].as_u64().context("the partition has no start")? * SECTOR_BYTES;
    let size = partition["size"].as_u64().context("the partition has no size")? * SECTOR_BYTES;
    let file = File::open(disk)?;
    let mut descriptor = [0_u8; 132];
    file.read_exact_at(&mut descriptor, start + DESCRIPTOR_OFFSET)?;
    anyhow::ensure!(descriptor.starts_with(b"\x01CD001"), "no ISO 9660 volume in {partition}");
    let blocks = u32::from_le_bytes(descriptor[80..84].try_into()?);
    let block_bytes = u16::from_le_bytes(descriptor[128..130].try_into()?);
    let volume_bytes = u64::from(blocks) * u64::from(block_bytes);
    anyhow::ensure!(volume_bytes <= size, "a volume of {volume_bytes} bytes exceeds {partition}");
    let mut volume = vec![0; usize::try_from(volume_bytes)?];
    file.read_exact_at(&mut volume, start)?;
    let iso = disk.with_extension("iso");
    std::fs::write(&iso, volume)?;

    let unpacked = disk.with_extension("config-drive");
    std::fs::create_dir(&unpacked)?;
    let mut command = Command::new("bsdtar");
    command.arg("-xf").arg(&iso).arg("-C").arg(&unpacked);
    ramdisk::run(command).await?;
    let text = std::fs::read_to_string(unpacked.join("openstack/latest/meta_data.json"))
        .context("bsdtar unpacked no meta data")?;
    let meta_data: Value = serde_json::from_str(&text)?;
    anyhow::ensure!(
        meta_data["hostname"] == HOST_NAME && meta_data["public_keys"]["owner"] == OWNERS_KEY,
        "the config drive has the meta data {meta_data}"
    );
    Ok(())
}
