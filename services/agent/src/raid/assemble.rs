//! Starts the arrays that were made in the ramdisk, and no others.
//!
//! A tenant's array counts as data on its disks. Starting it would hide the disks from
//! cleaning, and could write to a protected one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_domain::disk::survey::{ArrayLabel, Bus};
use bessemer_image::partition::Extent;
use bessemer_runtime::chain;

use super::{HOME_HOST, mdadm};
use crate::disk::OpenDisk;
use crate::inventory::{self, attribute, entries};
use crate::machine::Machine;
use crate::survey::superblock::{self, Superblock};
use crate::task::TaskError;

/// The device number that mdadm gives first to an array whose name is not a number.
const LAST_NUMBER: u32 = 127;

/// Starts the arrays that have all of their members. The others may be waiting for a late disk.
pub(crate) fn complete_arrays(machine: &Machine) {
    start(machine, false);
}

/// Starts degraded arrays too.
pub(crate) fn all_arrays(machine: &Machine) {
    start(machine, true);
}

pub(super) fn superblock_of(device: &Path) -> Option<Superblock> {
    let disk = OpenDisk::open_read_only(device).ok()?;
    superblock::read(&disk, Extent { offset_bytes: 0, size_bytes: disk.size_bytes() }).ok()?
}

/// Whether an array, or anything else in the kernel, uses a disk or partition.
pub(crate) fn is_held(device: &Path) -> bool {
    inventory::sysfs_of(device).is_some_and(|sysfs| !entries(&sysfs.join("holders")).is_empty())
}

fn start(machine: &Machine, allows_degraded: bool) {
    if machine.is_simulated() {
        return;
    }
    let mut arrays = BTreeMap::<String, (Superblock, Vec<PathBuf>)>::new();
    for medium in machine.media().iter().filter(|it| it.bus != Bus::Md && it.is_usable()) {
        let disk = PathBuf::from(&medium.disk.name);
        for device in inventory::partitions(&disk).into_values().chain([disk.clone()]) {
            if let Some(member) = superblock_of(&device).filter(|it| it.home_host == HOME_HOST) {
                arrays.entry(member.uuid.clone()).or_insert((member, Vec::new())).1.push(device);
            }
        }
    }
    for (array, members) in arrays.into_values() {
        let is_complete = members.len() >= array.slots as usize;
        if (is_complete || allows_degraded) && !members.iter().any(|it| is_held(it)) {
            assemble(&array, &members);
        }
    }
}

/// The members of an array that does not start remain plain disks.
fn assemble(array: &Superblock, members: &[PathBuf]) {
    let is_free =
        |number: &u32| entries(Path::new(&format!("/sys/block/md{number}/slaves"))).is_empty();
    let own = ArrayLabel::of(&array.uuid).map(|it| it.number).or_else(|| array.name.parse().ok());
    let mut numbers = own.into_iter().chain((0..=LAST_NUMBER).rev());
    let device = format!("/dev/md{}", numbers.find(is_free).unwrap_or(LAST_NUMBER));
    let mut command = Command::new("mdadm");
    if let Err(error) =
        mdadm("start", &device, command.args(["--assemble", &device, "--run"]).args(members))
    {
        tracing::warn!(error = chain(&error), "its members are treated as single disks");
        stop(&device).ok();
    }
}

fn stop(device: &str) -> Result<(), TaskError> {
    mdadm("stop", device, Command::new("mdadm").args(["--stop", device]))
}

/// Stops the foreign arrays that a plug-in or a person has started, so that their disks are erased.
pub(crate) fn stop_foreign_arrays(machine: &Machine) -> Result<(), TaskError> {
    let devices =
        if machine.is_simulated() { Vec::new() } else { entries(Path::new("/sys/block")) };
    let device = |sysfs: &Path| Path::new("/dev").join(sysfs.file_name().unwrap_or_default());
    for array in devices.iter().filter(|it| it.join("md").exists()) {
        let members = entries(&array.join("slaves"));
        let is_own =
            |it: &PathBuf| superblock_of(&device(it)).is_some_and(|it| it.home_host == HOME_HOST);
        if !members.is_empty()
            && (!members.iter().any(is_own) || attribute(&array.join("size")) == "0")
        {
            stop(&device(array).to_string_lossy())?;
        }
    }
    Ok(())
}
