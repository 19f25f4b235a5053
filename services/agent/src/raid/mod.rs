//! Software RAID by mdadm: creating and deleting arrays. An array has whole disks, unless it shares them with others.
//!
//! A mirror has its superblock at the end, so that firmware can boot from each of its disks.

pub(crate) mod assemble;
pub(crate) mod restore;
pub(crate) mod shared;

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_domain::model::survey::{DiskRules, Fate, RootRequest, Survey, Work, plan};
use bessemer_proto::v1::{RaidArray, RaidReport, WantedArray};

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
    let chosen = choose(free, wanted)?;
    chosen.iter().flatten().try_for_each(|found| check_empty(&found.path))?;
    let protected = arrays();
    let numbers =
        (0..).filter(|number| protected.iter().all(|it| it.device != format!("/dev/md{number}")));
    let levels = wanted.iter().map(level_of).collect::<Result<Vec<_>, _>>()?;
    let mut members: Vec<Vec<PathBuf>> =
        chosen.iter().map(|disks| disks.iter().map(|found| found.path.clone()).collect()).collect();
    let groups: Vec<_> = (0..wanted.len()).map(|index| sharing(wanted, index)).collect();
    for (_, group) in
        groups.iter().enumerate().filter(|(index, group)| group.len() > 1 && group[0] == *index)
    {
        let disks = &chosen[group[0]];
        let sizes: Vec<_> = group
            .iter()
            .map(|index| {
                member_kib(&wanted[*index], levels[*index], disks.len()).map(|kib| kib << 10)
            })
            .collect();
        for (index, partitions) in group.iter().zip(shared::divide(disks, &sizes)?) {
            members[*index] = partitions;
        }
    }
    for (number, index) in numbers.zip(0..wanted.len()) {
        let kib = member_kib(&wanted[index], levels[index], members[index].len());
        make(
            &format!("/dev/md{number}"),
            kib,
            levels[index],
            &members[index],
            groups[index].len() > 1,
        )?;
    }
    Ok(RaidReport { arrays: arrays() })
}

/// The indexes of the arrays that have the same disks as the one at `index`, which is among them.
fn sharing(wanted: &[WantedArray], index: usize) -> Vec<usize> {
    let own = &wanted[index].disks;
    let is_same = |other: &WantedArray| {
        other.disks.len() == own.len() && other.disks.iter().all(|hints| own.contains(hints))
    };
    (0..wanted.len()).filter(|other| is_same(&wanted[*other])).collect()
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

/// The disks of each array: first those that are named, then the rest for the one that names none.
fn choose(mut free: Survey, wanted: &[WantedArray]) -> Result<Vec<Vec<FoundDisk>>, TaskError> {
    let mut chosen: Vec<Vec<FoundDisk>> = Vec::new();
    for (index, array) in wanted.iter().enumerate() {
        let mut disks = chosen.get(sharing(wanted, index)[0]).cloned().unwrap_or_default();
        for asked in array.disks.iter().skip(disks.len()) {
            disks.push(take(&mut free, &asked.hints)?);
        }
        chosen.push(disks);
    }
    for (array, disks) in wanted.iter().zip(&mut chosen) {
        if array.disks.is_empty() {
            *disks = rest(&free);
        }
    }
    Ok(chosen)
}

/// The disks for an array that names none. Sticks, cards and persistent memory count only if there
/// is nothing else.
fn rest(free: &Survey) -> Vec<FoundDisk> {
    let best = free.disks.iter().map(|it| it.bus.rank()).min();
    free.disks.iter().filter(|it| Some(it.bus.rank()) == best).map(survey::found).collect()
}

/// Removes the disk that the hints mean from the `free` ones, to which the task's policy was
/// applied.
fn take(free: &mut Survey, hints: &HashMap<String, String>) -> Result<FoundDisk, TaskError> {
    let mut request = RootRequest::default();
    request.hints = hints.clone().into_iter().collect();
    request.is_own = true;
    let mut rules = DiskRules::default();
    rules.policy.erase_remote_devices = true;
    let planned = plan(free, &rules, &Work::new(Some(request), Fate::Kept)).approved()?;
    let index = planned.root.expect("an approved plan has the root disk that it was asked for");
    Ok(survey::found(&free.disks.remove(index)))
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
    device: &str,
    member_kib: Option<u64>,
    level: &Level,
    members: &[PathBuf],
    is_shared: bool,
) -> Result<(), TaskError> {
    let number = device.trim_start_matches("/dev/md");
    let mut command = Command::new("mdadm");
    command
        .args(["--create", device, "--run", "--homehost", HOME_HOST])
        .arg(format!("--name={number}"))
        .arg(format!("--level={}", level.kernel_name))
        .arg(format!("--metadata={}", if level.name == "1" && !is_shared { "1.0" } else { "1.2" }))
        .arg(format!("--raid-devices={}", members.len()));
    // RAID 0 takes no size; its partitions have the right one.
    if let Some(kib) = member_kib.filter(|_| level.name != "0") {
        command.arg(format!("--size={kib}"));
    }
    mdadm("make", device, command.args(members))?;
    if arrays().iter().any(|it| it.device == device && it.raid_level == level.name) {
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

#[cfg(test)]
mod tests {
    use bessemer_domain::model::node::Disk;
    use bessemer_domain::model::survey::SurveyedDisk;
    use bessemer_proto::v1::DiskHints;

    use super::*;

    fn found(name: &str) -> SurveyedDisk {
        SurveyedDisk::unexamined(Disk {
            name: name.to_owned(),
            size_bytes: 8 << 30,
            ..Disk::default()
        })
    }

    fn wanted(names: &[&str]) -> WantedArray {
        let hints = |name: &&str| HashMap::from([("name".to_owned(), (*name).to_owned())]);
        let disks = names.iter().map(|name| DiskHints { hints: hints(name) }).collect();
        WantedArray { raid_level: "1".to_owned(), size_gib: 0, disks }
    }

    fn chosen(wanted: &[WantedArray]) -> Result<Vec<Vec<String>>, TaskError> {
        let mut free = Survey::default();
        free.disks = ["a", "b", "c", "d", "/dev/mmcblk0"].map(found).to_vec();
        let names = |disks: Vec<FoundDisk>| disks.into_iter().map(|it| it.disk.name).collect();
        Ok(choose(free, wanted)?.into_iter().map(names).collect())
    }

    #[test]
    fn assigns_remaining_disks_to_array_without_hints() {
        let all = chosen(&[wanted(&[]), wanted(&["b", "d"])]).unwrap();
        assert_eq!(all, [["a", "c"], ["b", "d"]]);
    }

    #[test]
    fn assigns_disk_to_only_one_array() {
        let refused = chosen(&[wanted(&["a", "b"]), wanted(&["b", "c"])]).unwrap_err();
        assert_eq!(refused.reason(), "NO_ROOT_DEVICE");
    }
}
