//! Software RAID by mdadm: creating and deleting arrays. An array has whole disks, unless it shares them with others.
//!
//! A mirror has its superblock at the end, so that firmware can boot from each of its disks.

pub(crate) mod assemble;
mod members;
pub(crate) mod restore;
pub(crate) mod shared;

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_domain::disk::survey::{ArrayLabel, Fate};
use bessemer_proto::v1::{RaidArray, RaidReport, WantedArray};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::disk::OpenDisk;
use crate::machine::{FoundDisk, Machine};
use crate::program::run_checked;
use crate::task::TaskError;
use crate::{erase, inventory, survey};

/// Identifies arrays created by the agent. Must match the ramdisk's `mdadm.conf`.
const HOME_HOST: &str = "bessemer";

/// The prefix of a disk that must be zero. It covers partition tables and superblocks.
const EMPTY_BYTES: u64 = 1 << 20;

const KIB_IN_GIB: u64 = 1 << 20;

/// A RAID level's names in Ironic and the kernel, and how many of `n` disks hold data.
struct Level {
    name: &'static str,
    kernel_name: &'static str,
    data_disks: fn(u64) -> u64,
}

static LEVELS: [Level; 5] = [
    Level { name: "0", kernel_name: "raid0", data_disks: |n| n },
    Level { name: "1", kernel_name: "raid1", data_disks: |_| 1 },
    Level { name: "5", kernel_name: "raid5", data_disks: |n| n - 1 },
    Level { name: "6", kernel_name: "raid6", data_disks: |n| n - 2 },
    Level { name: "1+0", kernel_name: "raid10", data_disks: |n| n / 2 },
];

/// Creates the arrays from empty disks. With `resume`, arrays of an earlier attempt are recreated.
pub(crate) fn create(
    machine: &Machine,
    wanted: &[WantedArray],
    resume: bool,
) -> Result<RaidReport, TaskError> {
    if resume {
        // Arrays of an earlier attempt are still empty. One with data predates the task.
        own_arrays(machine)?.iter().try_for_each(|array| check_empty(Path::new(&array.device)))?;
        delete(machine, resume)?;
    }
    if let Some(array) = own_arrays(machine)?.first() {
        let reason = "exists already; delete it first with clean step delete_configuration";
        return Err(TaskError::invalid("array", &*array.device, reason));
    }
    let planned = machine.plan(Fate::AtRisk)?;
    let allowed = planned.disks(Fate::AtRisk);
    let mut free = planned.survey;
    free.disks.retain(|it| allowed.iter().any(|found| found.disk.name == it.disk.name));
    let protected = arrays();
    let kept: Vec<_> = protected.iter().filter_map(Identity::of).map(|it| it.name).collect();
    let is_new = |it: &&WantedArray| it.volume_name.is_empty() || !kept.contains(&it.volume_name);
    let wanted: Vec<_> = wanted.iter().filter(is_new).cloned().collect();
    let found =
        |disks: Vec<usize>| disks.into_iter().map(|it| survey::found(&free.disks[it])).collect();
    let chosen: Vec<Vec<FoundDisk>> =
        members::choose(&free, &wanted)?.into_iter().map(found).collect();
    let levels = wanted.iter().map(level_of).collect::<Result<Vec<_>, _>>()?;
    let mut members: Vec<Vec<PathBuf>> =
        chosen.iter().map(|disks| disks.iter().map(|found| found.path.clone()).collect()).collect();
    let sharing =
        |index: usize| (0..wanted.len()).filter(|it| members[*it] == members[index]).collect();
    let groups: Vec<Vec<usize>> = (0..wanted.len()).map(sharing).collect();
    let kib: Vec<_> =
        (0..wanted.len()).map(|it| member_kib(&wanted[it], levels[it], chosen[it].len())).collect();
    if groups.iter().any(|group| group.iter().filter(|it| kib[**it].is_none()).count() > 1) {
        return Err(TaskError::invalid("size_gb", "MAX", "is given twice for the same disks"));
    }
    members.iter().flatten().try_for_each(|path| check_empty(path))?;
    // Only partitions can limit the size of a RAID 0.
    let is_divided =
        |it: usize| groups[it].len() > 1 || (levels[it].name == "0" && kib[it].is_some());
    for first in (0..wanted.len()).filter(|it| is_divided(*it) && groups[*it][0] == *it) {
        let sizes: Vec<_> = groups[first].iter().map(|it| kib[*it].map(|kib| kib << 10)).collect();
        for (index, partitions) in groups[first].iter().zip(shared::divide(&chosen[first], &sizes)?)
        {
            members[*index] = partitions;
        }
    }
    let numbers =
        (0..).filter(|number| protected.iter().all(|it| it.device != format!("/dev/md{number}")));
    for (number, (index, array)) in numbers.zip(wanted.iter().enumerate()) {
        let identity = Identity::new(number, array);
        make(&identity, kib[index], levels[index], &members[index], is_divided(index))?;
    }
    Ok(RaidReport { arrays: arrays() })
}

/// The values that an array keeps in its superblocks, also when an erasure creates it again.
#[derive(Clone, Serialize, Deserialize)]
struct Identity {
    number: u32,
    name: String,
    is_root: Option<bool>,
}

impl Identity {
    fn new(number: u32, wanted: &WantedArray) -> Self {
        let name = Some(wanted.volume_name.clone()).filter(|it| !it.is_empty());
        let name = name.unwrap_or_else(|| number.to_string());
        Self { number, name, is_root: wanted.is_root_volume }
    }

    fn of(array: &RaidArray) -> Option<Self> {
        let member = array.disks.iter().find_map(|it| assemble::superblock_of(Path::new(it)))?;
        let is_root = ArrayLabel::of(&member.uuid).and_then(|it| it.is_root);
        let number = array.device.strip_prefix("/dev/md")?.parse().ok()?;
        Some(Self { number, name: member.name, is_root })
    }
}

/// The arrays that the task may touch.
fn own_arrays(machine: &Machine) -> Result<Vec<RaidArray>, TaskError> {
    let allowed = machine.plan(Fate::Erased)?.disks(Fate::Erased);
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

/// Dissolves the arrays that the task may touch. Their metadata is erased first, or it would show
/// on the disks of a mirror, and in the next array. With `resume`, also one that an agent before
/// this one had stopped: it is seen no more, but would be there again after the next boot.
pub(crate) fn delete(machine: &Machine, resume: bool) -> Result<RaidReport, TaskError> {
    let mut divided = Vec::new();
    for RaidArray { device, disks, .. } in own_arrays(machine)? {
        divided.extend(shared::disks_of(Path::new(&device)));
        erase::erase_metadata_of(Path::new(&device))?;
        mdadm("stop", &device, Command::new("mdadm").arg("--stop").arg(&device))?;
        let mut forget = Command::new("mdadm");
        mdadm("dissolve", &device, forget.arg("--zero-superblock").args(disks))?;
    }
    let disks = machine.disks()?;
    // `disks` excludes those that another array still uses.
    disks
        .iter()
        .filter(|found| divided.contains(&found.path))
        .try_for_each(|found| shared::release(&found.path))?;
    if resume && !disks.is_empty() {
        let names = disks.iter().map(|found| &found.path);
        let mut forget = Command::new("mdadm");
        mdadm("dissolve", "that was stopped", forget.arg("--zero-superblock").args(names))?;
    }
    if let Some(RaidArray { device, .. }) = own_arrays(machine)?.pop() {
        return Err(TaskError::Raid {
            action: "dissolve",
            device,
            source: io::Error::other("it is still active"),
        });
    }
    Ok(RaidReport { arrays: arrays() })
}

/// The arrays that the kernel runs, in order.
pub(crate) fn arrays() -> Vec<RaidArray> {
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
                controller: String::new(),
            })
        })
        .collect();
    arrays.sort_by(|one, other| one.device.cmp(&other.device));
    arrays
}

fn level_of(wanted: &WantedArray) -> Result<&'static Level, TaskError> {
    LEVELS
        .iter()
        .find(|level| level.name == wanted.raid_level)
        .ok_or_else(|| TaskError::invalid("raid_level", &wanted.raid_level, "is not known"))
}

/// The array's data on each of its disks; `None` if it takes all the space.
fn member_kib(wanted: &WantedArray, level: &Level, disks: usize) -> Option<u64> {
    let data_disks = (level.data_disks)((disks as u64).max(2)).max(1);
    (wanted.size_gib > 0).then(|| (u64::from(wanted.size_gib) * KIB_IN_GIB).div_ceil(data_disks))
}

fn make(
    Identity { number, name, is_root }: &Identity,
    member_kib: Option<u64>,
    level: &Level,
    members: &[PathBuf],
    is_shared: bool,
) -> Result<(), TaskError> {
    let device = &format!("/dev/md{number}");
    let (high, low) = Uuid::new_v4().as_u64_pair();
    let mut command = Command::new("mdadm");
    command
        .args(["--create", device, "--run", "--homehost", HOME_HOST])
        .arg(format!("--name={name}"))
        .arg(format!("--uuid={}", ArrayLabel::new(*number, *is_root).to_uuid(high ^ low)))
        .arg(format!("--level={}", level.kernel_name))
        .arg(format!("--metadata={}", if level.name == "1" && !is_shared { "1.0" } else { "1.2" }))
        .arg(format!("--raid-devices={}", members.len()));
    // RAID 0 takes no size; its partitions have the right one.
    if let Some(kib) = member_kib.filter(|_| level.name != "0") {
        command.arg(format!("--size={kib}"));
    }
    mdadm("make", device, command.args(members))?;
    if arrays().iter().any(|it| it.device == *device && it.raid_level == level.name) {
        // Its data begins beyond the part of its members that cleaning erases.
        return erase::erase_metadata_of(Path::new(device));
    }
    let source = io::Error::other("it is not active");
    Err(TaskError::Raid { action: "make", device: device.to_owned(), source })
}

fn mdadm(action: &'static str, device: &str, command: &mut Command) -> Result<(), TaskError> {
    run_checked(command).map_err(|source: io::Error| TaskError::Raid {
        action,
        device: device.to_owned(),
        source,
    })
}
