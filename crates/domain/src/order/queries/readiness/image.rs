//! Checks that a prepared image fits a machine and can boot on it.

use crate::boot::{BootMode, BootRequest, ImageBoot};
use crate::deployment::{DeployInterface, DeploymentSpec};
use crate::disk::DiskHints;
use crate::disk::queries::Destination;
use crate::inspection::{Disk, Inventory};
use crate::model::{Problem, Reason};
use crate::node::Node;

/// Checks an image of `size_bytes` against an inventory of the machine.
///
/// # Errors
/// The first [`Problem`].
pub fn check(
    node: &Node,
    inventory: Option<&Inventory>,
    spec: &DeploymentSpec,
    size_bytes: u64,
    boot: Option<ImageBoot>,
) -> Result<(), Problem> {
    if let Some(disk) = written_disk(node, spec, boot)? {
        check_layout(&spec.on(&node.spec)?, &disk, inventory)?;
        choose_mode(node, node.machine.boot_mode, Some(&disk))?;
    }
    match inventory.and_then(|inventory| inventory.too_small_for(size_bytes)) {
        Some(message) => Err(Problem { reason: Reason::ImageLargerThanDisk, message }),
        None => Ok(()),
    }
}

/// [`check`] for the disks that the image may go to.
///
/// # Errors
/// The first [`Problem`].
pub fn check_for(
    node: &Node,
    destination: &Destination,
    spec: &DeploymentSpec,
    size_bytes: u64,
    boot: Option<ImageBoot>,
) -> Result<(), Problem> {
    match destination {
        Destination::Inventory => check(node, node.inventory.as_deref(), spec, size_bytes, boot),
        Destination::Unknown => check(node, None, spec, size_bytes, boot),
        Destination::Disk(disk) => {
            if let Some(written) = written_disk(node, spec, boot.clone())? {
                written.check_partition_table([&**disk])?;
            }
            check(node, None, spec, size_bytes, boot)?;
            check_size(spec, size_bytes, disk)
        }
    }
}

/// Checks that an image, and the partitions around it, fit the root disk.
///
/// # Errors
/// The [`Problem`] that the agent would report.
pub fn check_size(spec: &DeploymentSpec, image_bytes: u64, disk: &Disk) -> Result<(), Problem> {
    let (place, place_bytes) = match &spec.partitions {
        Some(layout) => {
            let root_bytes = layout.root_bytes(disk.size_bytes).map_err(|needed_bytes| {
                let message = format!(
                    "the requested partitions, with room for the tables and a config drive, need \
                     {needed_bytes} bytes; the root disk is {disk}"
                );
                Problem::new(Reason::PartitionsLargerThanDisk, message)
            })?;
            (format!("the root partition of {root_bytes} bytes on"), root_bytes)
        }
        None => ("the root disk,".to_owned(), disk.size_bytes),
    };
    if image_bytes <= place_bytes {
        return Ok(());
    }
    let message = format!(
        "the image is {image_bytes} bytes, larger than {place} {disk}; choose a smaller image, or \
         another disk with a root_device hint"
    );
    Err(Problem::new(Reason::ImageLargerThanDisk, message))
}

/// How the disk can boot once the image is written. `None` if that is unknown or not to be checked:
/// only `direct` writes an image as it is.
///
/// # Errors
/// If the node's boot settings are invalid.
pub fn written_disk(
    node: &Node,
    spec: &DeploymentSpec,
    image: Option<ImageBoot>,
) -> Result<Option<ImageBoot>, Problem> {
    if spec.detected().deploy_interface != DeployInterface::Direct
        || BootRequest::of(&node.spec)?.skips_check
    {
        return Ok(None);
    }
    Ok(if spec.partitions.is_some() { Some(ImageBoot::of_partition_image()) } else { image })
}

/// Checks the partition table against the disks that the root device hints allow.
///
/// # Errors
/// If there is no table, or its sector size fits none of the disks.
pub fn check_layout(
    spec: &DeploymentSpec,
    disk: &ImageBoot,
    inventory: Option<&Inventory>,
) -> Result<(), Problem> {
    let hints = DiskHints::parse("root_device", &spec.root_device).ok();
    let disks = inventory.into_iter().flat_map(|inventory| &inventory.disks);
    let is_allowed = |disk: &&_| hints.as_ref().is_some_and(|hints| hints.matches(disk));
    disk.check_partition_table(disks.filter(is_allowed))
}

/// The boot mode for a deployment. `None` leaves the machine's mode as it is.
///
/// # Errors
/// If the disk cannot boot in the mode that the node requires.
pub fn choose_mode(
    node: &Node,
    current: Option<BootMode>,
    disk: Option<&ImageBoot>,
) -> Result<Option<BootMode>, Problem> {
    let named = BootRequest::of(&node.spec)?.mode;
    let Some(disk) = disk.filter(|_| !node.spec.is_fake()) else { return Ok(named) };
    Ok(Some(disk.boot_mode(named, current, architecture(node, node.inventory.as_deref()))?))
}

/// `properties.cpu_arch`, else the inventory's architecture, else empty.
#[must_use]
pub fn architecture<'a>(node: &'a Node, inventory: Option<&'a Inventory>) -> &'a str {
    let named = node.spec.properties.get("cpu_arch").and_then(serde_json::Value::as_str);
    named.or_else(|| Some(inventory?.cpu_architecture.as_str())).unwrap_or_default()
}
