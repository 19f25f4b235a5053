//! Software RAID by mdadm: making arrays of whole disks, and dissolving them.
//!
//! The ramdisk assembles none but those that were made here (its `mdadm.conf`): what a tenant made of the disks is erased
//! with them. A mirror has its superblock at the end, so that firmware finds on each of its disks what it boots from.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::Command;

use bessemer_proto::v1::{RaidArray, RaidReport, WantedArray};

use crate::disk::OpenDisk;
use crate::inventory;
use crate::machine::{FoundDisk, Machine};
use crate::program::ran;
use crate::root_device;
use crate::task::TaskError;

/// By which arrays that were made here are known; the ramdisk's `mdadm.conf` has it too.
const HOME_HOST: &str = "--homehost=bessemer";

/// What has to be empty at the start of a disk, in bytes: partition tables and superblocks are there.
const EMPTY_BYTES: u64 = 1 << 20;

const KIB_IN_GIB: u64 = 1 << 20;

/// A level in Ironic's words and in the kernel's, and how many of `n` disks hold data.
struct Level {
    name: &'static str,
    kernel_name: &'static str,
    data_disks: fn(u64) -> u64,
}

const LEVELS: [Level; 5] = [
    Level { name: "0", kernel_name: "raid0", data_disks: |n| n },
    Level { name: "1", kernel_name: "raid1", data_disks: |_| 1 },
    Level { name: "5", kernel_name: "raid5", data_disks: |n| n - 1 },
    Level { name: "6", kernel_name: "raid6", data_disks: |n| n - 2 },
    Level { name: "1+0", kernel_name: "raid10", data_disks: |n| n / 2 },
];

/// Makes the arrays of disks that are empty. With `resume`, what was begun before is done anew.
pub(crate) fn create(
    machine: &Machine,
    wanted: &[WantedArray],
    resume: bool,
) -> Result<RaidReport, TaskError> {
    if resume {
        // What was begun has nothing in it yet; an array that has was there before.
        own_arrays(machine)?.iter().try_for_each(|array| check_empty(Path::new(&array.device)))?;
        delete(machine, resume)?;
    }
    if let Some(array) = own_arrays(machine)?.first() {
        let reason = "exists already; dissolve it first, by clean step delete_configuration";
        return Err(TaskError::invalid("array", &*array.device, reason));
    }
    let chosen = choose(machine.disks()?, wanted)?;
    chosen.iter().flatten().try_for_each(|found| check_empty(&found.path))?;
    let protected = arrays();
    let numbers =
        (0..).filter(|number| protected.iter().all(|it| it.device != format!("/dev/md{number}")));
    for (number, (array, disks)) in numbers.zip(wanted.iter().zip(&chosen)) {
        make(number, array, disks)?;
    }
    Ok(RaidReport { arrays: arrays() })
}

/// The arrays that the task may touch.
fn own_arrays(machine: &Machine) -> Result<Vec<RaidArray>, TaskError> {
    let allowed = machine.disks()?;
    let is_allowed = |array: &RaidArray| allowed.iter().any(|it| it.disk.name == array.device);
    Ok(arrays().into_iter().filter(is_allowed).collect())
}

fn check_empty(path: &Path) -> Result<(), TaskError> {
    let disk = OpenDisk::open(path)?;
    match disk.first_set_byte(0..EMPTY_BYTES.min(disk.size_bytes()))? {
        Some(_) => Err(TaskError::DiskInUse { disk: disk.name() }),
        None => Ok(()),
    }
}

/// Dissolves the arrays that the task may touch. Their disks are disks again, and hold what the arrays held. With `resume`, also one that an agent
/// before this one had stopped: it is seen no more, but would be there again after the next boot.
pub(crate) fn delete(machine: &Machine, resume: bool) -> Result<RaidReport, TaskError> {
    for RaidArray { device, disks, .. } in own_arrays(machine)? {
        mdadm("stop", &device, Command::new("mdadm").arg("--stop").arg(&device))?;
        let mut forget = Command::new("mdadm");
        mdadm("dissolve", &device, forget.arg("--zero-superblock").args(disks))?;
    }
    let disks = machine.disks()?;
    if resume && !disks.is_empty() {
        let names = disks.iter().map(|found| &found.path);
        let mut forget = Command::new("mdadm");
        mdadm("dissolve", "that was stopped", forget.arg("--zero-superblock").args(names))?;
    }
    Ok(RaidReport { arrays: arrays() })
}

/// The arrays that the kernel runs, in order.
fn arrays() -> Vec<RaidArray> {
    let mut arrays: Vec<_> = inventory::disks()
        .into_iter()
        .filter_map(|found| {
            let name = found.path.file_name()?;
            let sysfs = Path::new("/sys/block").join(name);
            let kernel_name = std::fs::read_to_string(sysfs.join("md/level")).ok()?;
            let level = LEVELS.iter().find(|level| level.kernel_name == kernel_name.trim());
            let mut disks: Vec<_> = std::fs::read_dir(sysfs.join("slaves"))
                .ok()?
                .flatten()
                .map(|disk| format!("/dev/{}", disk.file_name().display()))
                .collect();
            disks.sort();
            Some(RaidArray {
                device: found.disk.name,
                raid_level: level.map_or_else(String::new, |level| level.name.to_owned()),
                size_bytes: found.disk.size_bytes,
                disks,
            })
        })
        .collect();
    arrays.sort_by(|one, other| one.device.cmp(&other.device));
    arrays
}

/// The disks of each array: first those that are named, then the rest for the one that names none.
fn choose(
    mut free: Vec<FoundDisk>,
    wanted: &[WantedArray],
) -> Result<Vec<Vec<FoundDisk>>, TaskError> {
    let mut chosen = Vec::new();
    for array in wanted {
        let mut disks = Vec::new();
        for asked in &array.disks {
            let disk = root_device::choose(&free, &asked.hints)?;
            free.retain(|other| other.path != disk.path);
            disks.push(disk);
        }
        chosen.push(disks);
    }
    for (array, disks) in wanted.iter().zip(&mut chosen) {
        if array.disks.is_empty() {
            disks.append(&mut free);
        }
    }
    Ok(chosen)
}

fn make(number: usize, wanted: &WantedArray, disks: &[FoundDisk]) -> Result<(), TaskError> {
    let WantedArray { raid_level, size_gib, .. } = wanted;
    let level = LEVELS.iter().find(|level| level.name == raid_level);
    let level =
        level.ok_or_else(|| TaskError::invalid("raid_level", raid_level, "is not known"))?;
    let device = format!("/dev/md{number}");
    let mut command = Command::new("mdadm");
    command
        .args(["--create", &device, "--run", HOME_HOST])
        .arg(format!("--name={number}"))
        .arg(format!("--level={}", level.kernel_name))
        .arg(format!("--metadata={}", if level.name == "1" { "1.0" } else { "1.2" }))
        .arg(format!("--raid-devices={}", disks.len()));
    if *size_gib > 0 {
        let data_disks = (level.data_disks)(disks.len() as u64).max(1);
        let of_each_kib = (u64::from(*size_gib) * KIB_IN_GIB).div_ceil(data_disks);
        command.arg(format!("--size={of_each_kib}"));
    }
    let names: Vec<&OsStr> = disks.iter().map(|found| found.path.as_os_str()).collect();
    mdadm("make", &device, command.args(names))
}

fn mdadm(action: &'static str, device: &str, command: &mut Command) -> Result<(), TaskError> {
    ran(command).map_err(|source: io::Error| TaskError::Raid {
        action,
        device: device.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use bessemer_proto::v1::{Disk, DiskHints};

    use super::*;

    fn found(name: &str) -> FoundDisk {
        let disk = Disk { name: name.to_owned(), size_bytes: 8 << 30, ..Disk::default() };
        FoundDisk { path: name.into(), disk }
    }

    fn wanted(names: &[&str]) -> WantedArray {
        let hints = |name: &&str| HashMap::from([("name".to_owned(), (*name).to_owned())]);
        let disks = names.iter().map(|name| DiskHints { hints: hints(name) }).collect();
        WantedArray { raid_level: "1".to_owned(), size_gib: 0, disks }
    }

    fn chosen(wanted: &[WantedArray]) -> Result<Vec<Vec<String>>, TaskError> {
        let free = ["a", "b", "c", "d"].map(found).to_vec();
        let names = |disks: Vec<FoundDisk>| disks.into_iter().map(|it| it.disk.name).collect();
        Ok(choose(free, wanted)?.into_iter().map(names).collect())
    }

    #[test]
    fn an_array_that_names_no_disks_gets_what_the_others_leave() {
        let all = chosen(&[wanted(&[]), wanted(&["b", "d"])]).unwrap();
        assert_eq!(all, [["a", "c"], ["b", "d"]]);
    }

    #[test]
    fn a_disk_is_in_one_array_only() {
        let refused = chosen(&[wanted(&["a", "b"]), wanted(&["b", "c"])]).unwrap_err();
        assert_eq!(refused.reason(), "NO_ROOT_DEVICE");
    }
}
